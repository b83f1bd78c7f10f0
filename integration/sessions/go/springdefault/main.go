// Springdefault is a test application that sends the same commands as Spring Session's default
// repository, RedisSessionRepository. The real library is not installed for the tests.
//
// The argument is a file with the output of java/SecurityContext.java. Only that attribute is
// Java-serialized here, because a policy reads no other.
package main

import (
	"context"
	"errors"
	"log"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"time"

	"github.com/google/uuid"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/integration/sessions/go/pages"
)

const (
	cookie          = "SESSION"
	prefix          = "spring:session:sessions:"
	securityContext = "sessionAttr:SPRING_SECURITY_CONTEXT"
	visits          = "sessionAttr:visits"
)

// username matches the last string in a serialized security context, which is the user's name.
var username = regexp.MustCompile(`t\x00[\x01-\x09](\d+)$`)

type session struct {
	client   *redis.Client
	ctx      context.Context
	writer   http.ResponseWriter
	recorded []byte
	id       string
	loaded   bool
	slow     bool // requests WORK between the existence check and the write
}

func (s *session) Load() (v pages.Visitor, err error) {
	fields, err := s.client.HGetAll(s.ctx, prefix+s.id).Result()
	if err != nil || len(fields) == 0 {
		return v, err
	}
	if fields["creationTime"] == "" {
		return v, errors.New("the session has no creationTime")
	}
	s.loaded = true
	if name := username.FindStringSubmatch(fields[securityContext]); name != nil {
		v.User = name[1]
	}
	v.Visits, _ = strconv.Atoi(fields[visits]) // absent until the first visit
	return v, nil
}

// Begin creates the session of the login form unless there is one, renames it, and then adds the
// security context.
func (s *session) Begin(v pages.Visitor) error {
	err := s.mustExist()
	if err != nil && !s.loaded {
		s.id = uuid.NewString()
		err = s.write("creationTime", time.Now().UnixMilli(), "maxInactiveInterval", pages.Settings.Lifetime.Seconds())
	}
	if err != nil {
		return err
	}
	old := s.id
	s.id = uuid.NewString()
	if err := s.client.Rename(s.ctx, prefix+old, prefix+s.id).Err(); err != nil {
		return err
	}
	http.SetCookie(s.writer, &http.Cookie{Name: cookie, Value: s.id, Path: "/", HttpOnly: true})
	name := append([]byte{'t', 0, byte(len(v.User))}, v.User...)
	return s.write(securityContext, username.ReplaceAllLiteral(s.recorded, name))
}

func (s *session) Save(v pages.Visitor) error {
	if err := s.mustExist(); err != nil {
		return err
	}
	if s.slow {
		if err := pages.Work(s.ctx); err != nil {
			return err
		}
	}
	return s.write(visits, v.Visits)
}

func (s *session) mustExist() error {
	n, err := s.client.Exists(s.ctx, prefix+s.id).Result()
	if err == nil && n == 0 {
		return errors.New("the session was invalidated")
	}
	return err
}

// write stores only the changed fields, and renews the TTL.
func (s *session) write(changed ...any) error {
	now := time.Now()
	if err := s.client.HMSet(s.ctx, prefix+s.id, append(changed, "lastAccessedTime", now.UnixMilli())...).Err(); err != nil {
		return err
	}
	return s.client.PExpireAt(s.ctx, prefix+s.id, now.Add(pages.Settings.Lifetime)).Err()
}

func (s *session) End() error { return s.client.Del(s.ctx, prefix+s.id).Err() }

func main() {
	recorded, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	client := pages.Client()
	pages.Serve(pages.Handler(func(w http.ResponseWriter, r *http.Request) pages.Session {
		s := &session{client: client, ctx: r.Context(), writer: w, recorded: recorded, slow: r.URL.Path == "/slow"}
		if s.slow {
			r.URL.Path = "/visit" // Save does the waiting
		}
		if c, err := r.Cookie(cookie); err == nil {
			s.id = c.Value
		}
		return s
	}))
}
