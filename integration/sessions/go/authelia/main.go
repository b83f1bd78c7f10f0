// Authelia is a test application that uses fasthttp/session, the session library of Authelia, and
// calls it in the same order as Authelia does. It does not encrypt the values.
package main

import (
	"encoding/json"
	"log"

	"github.com/fasthttp/session/v2"
	"github.com/fasthttp/session/v2/providers/redis"
	"github.com/valyala/fasthttp"

	"github.com/holdfast/holdfast/integration/sessions/go/pages"
)

type visit struct {
	manager *session.Session
	request *fasthttp.RequestCtx
}

func (s visit) Load() (v pages.Visitor, err error) {
	store, err := s.manager.Get(s.request)
	if err != nil {
		return v, err
	}
	if data, ok := store.Get("visitor").([]byte); ok {
		err = json.Unmarshal(data, &v)
	}
	return v, err
}

// Begin first writes an empty session under the old ID, even if that session has ended.
func (s visit) Begin(v pages.Visitor) error {
	if err := s.Save(pages.Visitor{}); err != nil {
		return err
	}
	if err := s.manager.Regenerate(s.request); err != nil {
		return err
	}
	return s.Save(v)
}

func (s visit) Save(v pages.Visitor) error {
	store, err := s.manager.Get(s.request)
	if err != nil {
		return err
	}
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	store.Set("visitor", data)
	return s.manager.Save(s.request, store)
}

func (s visit) End() error { return s.manager.Destroy(s.request) }

func main() {
	provider, err := redis.NewFailover(redis.FailoverConfig{
		KeyPrefix: "authelia-session", DB: pages.Settings.Database,
		MasterName: pages.Settings.MasterName, SentinelAddrs: pages.Settings.Sentinels,
	})
	if err != nil {
		log.Fatal(err)
	}
	config := session.NewDefaultConfig()
	config.Expiration, config.Secure = pages.Settings.Lifetime, false
	manager := session.New(config)
	if err := manager.SetProvider(provider); err != nil {
		log.Fatal(err)
	}
	log.Fatal(fasthttp.ListenAndServe(pages.Settings.Addr, func(c *fasthttp.RequestCtx) {
		status, body := pages.Respond(string(c.Path()), string(c.QueryArgs().Peek("user")), visit{manager, c})
		c.SetStatusCode(status)
		if err := json.NewEncoder(c).Encode(body); err != nil {
			log.Print(err)
		}
	}))
}
