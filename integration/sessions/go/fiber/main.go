// Fiber is a test application that uses gofiber sessions with Redis storage.
package main

import (
	"log"
	"time"

	"github.com/gofiber/fiber/v2"
	"github.com/gofiber/fiber/v2/middleware/session"
	"github.com/gofiber/storage/redis/v3"
	goredis "github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/integration/sessions/go/pages"
)

type visit struct{ *session.Session }

func (s visit) Load() (pages.Visitor, error) {
	user, _ := s.Get("user").(string)
	visits, _ := s.Get("visits").(int)
	return pages.Visitor{User: user, Visits: visits}, nil
}

func (s visit) Begin(v pages.Visitor) error {
	if err := s.Regenerate(); err != nil {
		return err
	}
	return s.Save(v)
}

func (s visit) Save(v pages.Visitor) error {
	s.Set("user", v.User)
	s.Set("visits", v.Visits)
	return s.Session.Save()
}

func (s visit) End() error { return s.Destroy() }

// storage returns a Redis Cluster storage if cluster nodes are configured, and a Sentinel-based one
// otherwise.
func storage() *redis.Storage {
	if nodes := pages.Settings.Cluster; len(nodes) > 0 {
		return redis.NewFromConnection(goredis.NewClusterClient(&goredis.ClusterOptions{
			// By default, the client reloads the topology only once a minute.
			Addrs: nodes, ClusterStateReloadInterval: time.Second,
		}))
	}
	return redis.New(redis.Config{
		Addrs: pages.Settings.Sentinels, MasterName: pages.Settings.MasterName, Database: pages.Settings.Database,
	})
}

func main() {
	store := session.New(session.Config{Expiration: pages.Settings.Lifetime, Storage: storage()})
	app := fiber.New(fiber.Config{DisableStartupMessage: true})
	app.All("/*", func(c *fiber.Ctx) error {
		s, err := store.Get(c)
		if err != nil {
			return err
		}
		status, body := pages.Respond(c.Path(), c.Query("user"), visit{s})
		return c.Status(status).JSON(body)
	})
	log.Fatal(app.Listen(pages.Settings.Addr))
}
