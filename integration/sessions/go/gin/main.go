// Gin is a test application that uses gin-contrib sessions with the Redis store. That store wraps
// boj/redistore, which does not support Sentinel.
package main

import (
	"log"
	"strconv"

	"github.com/gin-contrib/sessions"
	"github.com/gin-contrib/sessions/redis"
	"github.com/gin-gonic/gin"

	"github.com/holdfast/holdfast/integration/sessions/go/pages"
)

type session struct{ sessions.Session }

func (s session) Load() (pages.Visitor, error) {
	user, _ := s.Get("user").(string)
	visits, _ := s.Get("visits").(int)
	return pages.Visitor{User: user, Visits: visits}, nil
}

func (s session) Begin(v pages.Visitor) error {
	s.Clear()
	return s.Save(v)
}

func (s session) Save(v pages.Visitor) error {
	s.Set("user", v.User)
	s.Set("visits", v.Visits)
	return s.Session.Save()
}

func (s session) End() error {
	s.Options(sessions.Options{MaxAge: -1})
	return s.Session.Save()
}

func main() {
	const idle = 4 // maximum idle connections
	store, err := redis.NewStoreWithDB(idle, "tcp", pages.Settings.Redis, "", "", strconv.Itoa(pages.Settings.Database), []byte("only for this test"))
	if err != nil {
		log.Fatal(err)
	}
	store.Options(sessions.Options{Path: "/", MaxAge: int(pages.Settings.Lifetime.Seconds())})
	gin.SetMode(gin.ReleaseMode)
	app := gin.New()
	app.Use(sessions.Sessions("session", store))
	app.NoRoute(func(c *gin.Context) {
		c.JSON(pages.Respond(c.Request.URL.Path, c.Query("user"), session{sessions.Default(c)}))
	})
	log.Fatal(app.Run(pages.Settings.Addr))
}
