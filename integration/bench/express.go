//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// expressDir returns the directory of the Express application.
func expressDir() string { return filepath.Join(testkit.Root(), "integration", "clients", "node") }

// expressSite is a real application that uses express-session, connect-redis and ioredis.
type expressSite struct {
	url     string
	client  *http.Client
	cookies []string // by user
}

// newExpressSite runs the application on the master at addr until h is closed, and logs the users
// in. The application's dependencies must be installed.
func newExpressSite(h *host, addr string, users int) *expressSite {
	port := testkit.Ports(h)
	args := []string{filepath.Join(expressDir(), "bench.js"), "--server", addr, "--port", fmt.Sprint(port)}
	app := testkit.NewProcess(h, testkit.Command{Name: "express", Path: "node", Args: args, Dir: h.TempDir()})
	app.Start()
	testkit.Eventually(h, stallTimeout, "the application starts", func() error {
		return testkit.Check(app.LogContains("listening"), "not listening")
	})

	s := &expressSite{
		url:     "http://" + testkit.Loopback(port),
		client:  &http.Client{Timeout: stallTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: poolSize}},
		cookies: make([]string, users),
	}
	h.Cleanup(s.client.CloseIdleConnections)

	const workers = 32
	var logins sync.WaitGroup
	errs := make([]error, workers)
	for w := range workers {
		logins.Go(func() {
			for user := w; user < users && errs[w] == nil; user += workers {
				errs[w] = s.login(user)
			}
		})
	}
	logins.Wait()
	h.must(errors.Join(errs...))
	return s
}

// login creates a user's session. It also views a page, which warms up the JavaScript compiler.
func (s *expressSite) login(user int) error {
	header, err := s.request(user, http.MethodPost, fmt.Sprint("/login?user=", user))
	if err != nil {
		return err
	}
	s.cookies[user], _, _ = strings.Cut(header.Get("Set-Cookie"), ";")

	_, _, err = s.view(user, false)
	return err
}

func (s *expressSite) key(user int) string {
	signed := strings.TrimPrefix(s.cookies[user], "connect.sid=s%3A")
	id, _, _ := strings.Cut(signed, ".")
	return sessionPrefix + id
}

func (s *expressSite) view(user int, change bool) (read, write time.Duration, err error) {
	if change {
		_, err = s.request(user, http.MethodPost, "/change")
	} else {
		_, err = s.request(user, http.MethodGet, "/")
	}
	return 0, 0, err
}

// request returns the header of a response once the whole body has arrived. express-session holds
// back only the last byte until the session has been written.
func (s *expressSite) request(user int, method, path string) (http.Header, error) {
	request, err := http.NewRequestWithContext(context.Background(), method, s.url+path, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Cookie", s.cookies[user])

	response, err := s.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %s: %s", method, path, response.Status)
	}

	_, err = io.Copy(io.Discard, response.Body)
	return response.Header, err
}
