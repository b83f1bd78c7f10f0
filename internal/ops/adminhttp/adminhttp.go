// Package adminhttp serves HTTP: a page for people at /, /metrics for monitoring, and /healthz,
// /readyz and /leader for load balancers. It does not know the cluster: functions give the answers.
package adminhttp

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Check answers one question about the node. It returns nil for yes, and the reason otherwise,
// which the page shows. It is safe for concurrent use and returns soon after ctx is done.
type Check func(ctx context.Context) error

// Config is what a Server is built from. All fields but TLS are required.
type Config struct {
	Metrics prometheus.Gatherer
	// Status is the JSON that the page shows. It is safe for concurrent use and returns soon after ctx
	// is done.
	Status func(ctx context.Context) []byte
	// TLS is how the port uses TLS, nil for HTTP without it. Handler ignores it.
	TLS *TLS
	// Ready checks that the node can serve clients.
	Ready Check
	// Leader checks that the node is confirmed as master.
	Leader Check
	Log    *slog.Logger
}

// TLS secures the connections of a Server. Its functions are safe for concurrent use.
type TLS struct {
	// Config is asked for each connection, so that certificates can be replaced. It must let clients
	// come without a certificate.
	Config func() *tls.Config
	// Private reports whether the pages that say more than yes or no are only for clients with a
	// certificate.
	Private func() bool
}

const (
	checkTimeout    = 2 * time.Second  // a check that takes longer counts as failed
	readTimeout     = 5 * time.Second  // for a whole request
	writeTimeout    = 30 * time.Second // for a reply; the metrics are the longest
	idleTimeout     = 90 * time.Second // longer than the time between two scrapes
	shutdownTimeout = 2 * time.Second
	maxHeaderBytes  = 16 << 10
	maxScrapes      = 4 // metrics requests served at once; more are refused with 503
)

// checks are the paths that say yes or no, which everybody may ask.
var checks = []string{"/healthz", "/readyz", "/leader"}

// Handler serves all pages. The checks answer GET and HEAD with 200, or with 503 and the reason.
func Handler(cfg Config) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", page)
	mux.HandleFunc("GET /status.json", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), checkTimeout)
		defer cancel()
		head(w, "application/json")
		_, _ = w.Write(cfg.Status(ctx)) // it fails if the client has gone
	})
	mux.Handle("GET /metrics", promhttp.HandlerFor(cfg.Metrics, promhttp.HandlerOpts{
		ErrorLog:            gatherLog{cfg.Log},
		ErrorHandling:       promhttp.ContinueOnError,
		MaxRequestsInFlight: maxScrapes,
	}))
	mux.Handle("GET /healthz", answer(func(context.Context) error { return nil }))
	mux.Handle("GET /readyz", answer(cfg.Ready))
	mux.Handle("GET /leader", answer(cfg.Leader))
	return mux
}

// certified serves all but the checks to clients with a certificate only, while private is true.
func certified(pages http.Handler, private func() bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !slices.Contains(checks, r.URL.Path) && private() && len(r.TLS.PeerCertificates) == 0 {
			http.Error(w, "a client certificate is needed", http.StatusForbidden)
			return
		}
		pages.ServeHTTP(w, r)
	})
}

// answer serves the result of a check.
func answer(check Check) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), checkTimeout)
		defer cancel()
		status, text := http.StatusOK, "ok"
		if err := check(ctx); err != nil {
			status, text = http.StatusServiceUnavailable, err.Error()
		}
		head(w, "text/plain; charset=utf-8")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, text+"\n") // it fails if the client has gone
	})
}

// head sets the headers that all answers have.
func head(w http.ResponseWriter, contentType string) {
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
}

// gatherLog logs the errors of promhttp.
type gatherLog struct{ log *slog.Logger }

func (g gatherLog) Println(v ...any) {
	for _, item := range v {
		if err, ok := item.(error); ok {
			g.log.Warn("cannot gather all metrics", "err", err)
		}
	}
}

// Server serves a Config over HTTP.
type Server struct {
	http   *http.Server
	tls    *TLS
	places places
}

// New returns a server that does nothing until Run.
func New(cfg Config) *Server {
	s := &Server{tls: cfg.TLS}
	pages := Handler(cfg)
	if s.tls != nil {
		pages = certified(pages, s.tls.Private)
	}
	s.http = &http.Server{
		Handler:        pages,
		ReadTimeout:    readTimeout,
		WriteTimeout:   writeTimeout,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
		ConnState: func(c net.Conn, state http.ConnState) {
			if secure, ok := c.(*tls.Conn); ok {
				c = secure.NetConn()
			}
			if state == http.StateActive {
				s.places.renew(c.(*placed))
			}
		},
	}
	return s
}

// listener gives the connections of l their places, and TLS if the server uses it.
func (s *Server) listener(l net.Listener) net.Listener {
	l = listener{l, &s.places}
	if s.tls == nil {
		return l
	}
	return tls.NewListener(l, &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.tls.Config(), nil },
	})
}

// Run serves connections of l until ctx is done. Then it closes l, and waits for requests that are
// being answered, for two seconds at most. It returns nil if ctx ended it. It may be called for
// several listeners at once, with the same ctx.
func (s *Server) Run(ctx context.Context, l net.Listener) error {
	served := make(chan error, 1)
	go func() { served <- s.http.Serve(s.listener(l)) }()
	select {
	case err := <-served:
		if ctx.Err() == nil {
			return err
		}
		served <- err // the call for another listener has shut the server down
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	err := s.http.Shutdown(grace)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.http.Close()
	}
	if stopped := <-served; !errors.Is(stopped, http.ErrServerClosed) {
		err = errors.Join(err, stopped)
	}
	return err
}
