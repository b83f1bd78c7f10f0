// Package pages provides the settings and session pages shared by the test applications in this
// module. Both are documented in integration/sessions/application_test.go.
package pages

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Settings holds the configuration read from the environment.
var Settings = struct {
	Addr       string        // listen address
	Lifetime   time.Duration // TTL of an idle session
	Database   int
	Sentinels  []string
	MasterName string
	Redis      string   // address for libraries without Sentinel support
	Cluster    []string // node addresses; set only to test a Redis Cluster client
}{
	Addr:       "127.0.0.1:" + os.Getenv("PORT"),
	Lifetime:   time.Duration(number("LIFETIME")) * time.Second,
	Database:   number("DB"),
	Sentinels:  addresses("SENTINELS"),
	MasterName: os.Getenv("MASTER_NAME"),
	Redis:      os.Getenv("REDIS_ADDR"),
	Cluster:    addresses("CLUSTER"),
}

// addresses returns the comma-separated addresses in the named environment variable.
func addresses(name string) []string {
	return strings.FieldsFunc(os.Getenv(name), func(r rune) bool { return r == ',' })
}

func number(name string) int {
	n, err := strconv.Atoi(os.Getenv(name))
	if err != nil {
		log.Fatalf("%s is not a number: %v", name, err)
	}
	return n
}

// Client returns a go-redis client that discovers the master through Sentinel.
func Client() *redis.Client {
	return redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: Settings.MasterName, SentinelAddrs: Settings.Sentinels, DB: Settings.Database,
	})
}

// Visitor is the data stored in a session.
type Visitor struct {
	User   string // empty if not logged in
	Visits int
}

// Session is the session of one request.
type Session interface {
	Load() (Visitor, error)
	Begin(v Visitor) error // replaces the session with a new one
	Save(v Visitor) error
	End() error
}

// Respond returns the status and body of the page at path.
func Respond(path, user string, s Session) (status int, body any) {
	v, err := visit(path, user, s)
	switch {
	case err != nil:
		return http.StatusInternalServerError, err.Error()
	case v.User == "":
		return http.StatusUnauthorized, v
	}
	return http.StatusOK, v
}

func visit(path, user string, s Session) (Visitor, error) {
	v, err := Visitor{User: user}, error(nil)
	if !strings.HasSuffix(path, "login") {
		v, err = s.Load()
	}
	if err == nil && v.User != "" && strings.HasPrefix(path, "/slow") {
		err = Work(context.Background())
	}
	if err != nil || v.User == "" {
		return v, err
	}
	switch path {
	case "/login", "/slow-login", "/slow-renew":
		err = s.Begin(v)
	case "/visit", "/slow":
		v.Visits++
		err = s.Save(v)
	case "/logout":
		err = s.End()
	}
	return v, err
}

// Handler returns a handler that serves the session pages, calling open for each request's session.
func Handler(open func(w http.ResponseWriter, r *http.Request) Session) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := open(w, r)
		status, body := Respond(r.URL.Path, r.URL.Query().Get("user"), s)
		w.WriteHeader(status)
		if err := json.NewEncoder(w).Encode(body); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	})
}

// Work runs the critical section or slow operation by fetching the URL in $WORK.
func Work(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, os.Getenv("WORK"), nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("work request failed: %s", resp.Status)
	}
	return nil
}

// Serve serves HTTP requests with h until the process is killed.
func Serve(h http.Handler) {
	log.Fatal(http.ListenAndServe(Settings.Addr, h))
}
