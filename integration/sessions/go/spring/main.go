// Spring is a test application that sends the same commands as Spring Session. The real library
// needs a JVM and is not installed for the tests. Each session is a hash, and each user's sessions
// are indexed in a set.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/integration/sessions/go/pages"
)

const (
	cookie    = "SESSION"
	namespace = "spring:session:"
	index     = namespace + "index:org.springframework.session.FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME:"
	attribute = "sessionAttr:visitor" // hash field that holds the application's data
)

func hash(id string) string    { return namespace + "sessions:" + id }
func expires(id string) string { return namespace + "sessions:expires:" + id }

type session struct {
	client *redis.Client
	ctx    context.Context
	writer http.ResponseWriter
	id     string
}

func (s *session) Load() (v pages.Visitor, err error) {
	fields, err := s.client.HGetAll(s.ctx, hash(s.id)).Result()
	if err != nil || len(fields) == 0 {
		return v, err
	}
	return v, json.Unmarshal([]byte(fields[attribute]), &v)
}

// Begin creates an anonymous session and then logs the user in, which changes the session ID.
func (s *session) Begin(v pages.Visitor) error {
	s.id = rand.Text()
	created := strconv.FormatInt(time.Now().UnixMilli(), 10)
	lifetime := strconv.Itoa(int(pages.Settings.Lifetime.Seconds()))
	if err := s.store("creationTime", created, "maxInactiveInterval", lifetime); err != nil {
		return err
	}
	if err := s.changeID(); err != nil {
		return err
	}
	if err := s.Save(v); err != nil {
		return err
	}
	http.SetCookie(s.writer, &http.Cookie{Name: cookie, Value: s.id, Path: "/", HttpOnly: true})
	return s.client.SAdd(s.ctx, index+v.User, s.id).Err()
}

// changeID renames the session's keys. An anonymous session has no "expires" key yet, so that
// rename fails. Spring Session recognizes this case by the error message, and any other message
// makes the login fail.
func (s *session) changeID() error {
	old := s.id
	s.id = rand.Text()
	if err := s.client.Rename(s.ctx, hash(old), hash(s.id)).Err(); err != nil {
		return err
	}
	err := s.client.Rename(s.ctx, expires(old), expires(s.id)).Err()
	if err != nil && strings.HasPrefix(err.Error(), "ERR no such key") {
		return nil
	}
	return err
}

func (s *session) Save(v pages.Visitor) error {
	value, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := s.store(attribute, string(value)); err != nil {
		return err
	}
	// The "expires" key has an empty value. It exists because Spring Session listens for its
	// expiration event.
	if err := s.client.Append(s.ctx, expires(s.id), "").Err(); err != nil {
		return err
	}
	return s.client.PExpireAt(s.ctx, expires(s.id), expireTime()).Err()
}

// store writes session fields and renews the TTL.
func (s *session) store(fields ...string) error {
	fields = append(fields, "lastAccessedTime", strconv.FormatInt(time.Now().UnixMilli(), 10))
	if err := s.client.HMSet(s.ctx, hash(s.id), fields).Err(); err != nil {
		return err
	}
	return s.client.PExpireAt(s.ctx, hash(s.id), expireTime()).Err()
}

func expireTime() time.Time { return time.Now().Add(pages.Settings.Lifetime) }

func (s *session) End() error {
	v, err := s.Load()
	if err != nil {
		return err
	}
	if err := s.client.SRem(s.ctx, index+v.User, s.id).Err(); err != nil {
		return err
	}
	return s.client.Del(s.ctx, hash(s.id), expires(s.id)).Err()
}

// endAll deletes all sessions of the current user.
func (s *session) endAll() error {
	v, err := s.Load()
	if err != nil {
		return err
	}
	ids, err := s.client.SMembers(s.ctx, index+v.User).Result()
	if err != nil {
		return err
	}
	for _, id := range ids {
		other := *s
		other.id = id
		if err := other.End(); err != nil {
			return err
		}
	}
	return nil
}

func main() {
	client := pages.Client()
	open := func(w http.ResponseWriter, r *http.Request) *session {
		s := &session{client: client, ctx: r.Context(), writer: w}
		if c, err := r.Cookie(cookie); err == nil {
			s.id = c.Value
		}
		return s
	}
	mux := http.NewServeMux()
	mux.Handle("/", pages.Handler(func(w http.ResponseWriter, r *http.Request) pages.Session { return open(w, r) }))
	mux.HandleFunc("/everywhere", func(w http.ResponseWriter, r *http.Request) {
		if err := open(w, r).endAll(); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_, _ = w.Write([]byte("{}"))
	})
	pages.Serve(mux)
}
