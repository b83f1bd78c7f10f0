// Scs is a test application that uses alexedwards/scs sessions with the go-redis store.
package main

import (
	"net/http"

	"github.com/alexedwards/scs/goredisstore"
	"github.com/alexedwards/scs/v2"

	"github.com/holdfast/holdfast/integration/sessions/go/pages"
)

// session is a request's session. The middleware loads it before the handler runs and saves it
// before the response is sent.
type session struct {
	*scs.SessionManager
	*http.Request
}

func (s session) Load() (pages.Visitor, error) {
	return pages.Visitor{User: s.GetString(s.Context(), "user"), Visits: s.GetInt(s.Context(), "visits")}, nil
}

func (s session) Begin(v pages.Visitor) error {
	if err := s.RenewToken(s.Context()); err != nil {
		return err
	}
	return s.Save(v)
}

func (s session) Save(v pages.Visitor) error {
	s.Put(s.Context(), "user", v.User)
	s.Put(s.Context(), "visits", v.Visits)
	return nil
}

func (s session) End() error { return s.Destroy(s.Context()) }

func main() {
	manager := scs.New()
	manager.Store = goredisstore.New(pages.Client())
	manager.Lifetime = pages.Settings.Lifetime
	pages.Serve(manager.LoadAndSave(pages.Handler(func(_ http.ResponseWriter, r *http.Request) pages.Session {
		return session{manager, r}
	})))
}
