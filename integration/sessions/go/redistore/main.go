// Redistore is a test application that uses Gorilla sessions with boj/redistore, which does not
// support Sentinel.
package main

import (
	"log"
	"net/http"
	"strconv"

	"github.com/boj/redistore"
	"github.com/gorilla/sessions"

	"github.com/holdfast/holdfast/integration/sessions/go/pages"
)

type session struct {
	store   *redistore.RediStore
	writer  http.ResponseWriter
	request *http.Request
}

// open returns the request's session, which the store caches for the duration of the request.
func (s session) open() (*sessions.Session, error) { return s.store.Get(s.request, "session") }

func (s session) Load() (pages.Visitor, error) {
	open, err := s.open()
	if err != nil {
		return pages.Visitor{}, err
	}
	user, _ := open.Values["user"].(string)
	visits, _ := open.Values["visits"].(int)
	return pages.Visitor{User: user, Visits: visits}, nil
}

func (s session) Begin(v pages.Visitor) error { return s.Save(v) }

func (s session) Save(v pages.Visitor) error {
	open, err := s.open()
	if err != nil {
		return err
	}
	open.Values["user"], open.Values["visits"] = v.User, v.Visits
	return open.Save(s.request, s.writer)
}

func (s session) End() error {
	open, err := s.open()
	if err != nil {
		return err
	}
	open.Options.MaxAge = -1
	return open.Save(s.request, s.writer)
}

func main() {
	const idle = 4 // maximum idle connections
	store, err := redistore.NewRediStoreWithDB(idle, "tcp", pages.Settings.Redis, "", "", strconv.Itoa(pages.Settings.Database), []byte("only for this test"))
	if err != nil {
		log.Fatal(err)
	}
	store.SetMaxAge(int(pages.Settings.Lifetime.Seconds()))
	pages.Serve(pages.Handler(func(w http.ResponseWriter, r *http.Request) pages.Session { return session{store, w, r} }))
}
