// Package adminhttp serves the status page at /, the documentation under /docs/, Prometheus metrics
// at /metrics, and the health checks /healthz, /readyz, /readable and /leader. It obtains all data
// through the functions in Config.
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

	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/security/certs"
)

// Check is a health check. It returns nil on success, or an error that is sent as the response
// body. It must be safe for concurrent use and return promptly when ctx is done.
type Check func(ctx context.Context) error

// Config configures a Server. All fields except TLS, Password and Audit are required.
type Config struct {
	Metrics prometheus.Gatherer
	// Status and History return the JSON for the status page and its charts. They must be safe for
	// concurrent use and return promptly when ctx is done.
	Status, History func(ctx context.Context) []byte
	// TLS is nil for plain HTTP. Handler ignores it.
	TLS *TLS
	// Password returns the password for all paths except the health checks, or "" for none, and an
	// old one that is still accepted, or "". It must be safe for concurrent use.
	Password func() (current, old string)
	// Ready checks that the node is ready, so that another node may be stopped.
	Ready Check
	// Readable checks that the node is ready and its cluster serves reads.
	Readable Check
	// Leader checks that the node is confirmed as master.
	Leader Check
	Log    *slog.Logger
	Audit  *audit.Trail // receives failed logins
}

// TLS configures HTTPS. Its functions must be safe for concurrent use.
type TLS struct {
	// Config is called for each connection, so that certificates can be rotated. The configuration
	// it returns must accept clients that present no certificate.
	Config func() *tls.Config
	// Private reports whether all paths except the health checks require a client certificate.
	Private func() bool
}

const (
	checkTimeout    = 2 * time.Second // a health check that takes longer fails
	readTimeout     = 5 * time.Second
	writeTimeout    = 30 * time.Second // sized for /metrics, the largest response
	idleTimeout     = 90 * time.Second // longer than a typical scrape interval
	shutdownTimeout = 2 * time.Second
	maxHeaderBytes  = 16 << 10
	maxScrapes      = 4 // concurrent /metrics requests; additional ones get status 503
)

// checks lists the health check paths, which never require credentials.
var checks = []string{"/healthz", "/readyz", "/readable", "/leader"}

// Handler returns the handler for all paths. Health checks respond to GET and HEAD with status 200
// on success, or with status 503 and the reason on failure.
func Handler(cfg Config) http.Handler {
	mux := http.NewServeMux()
	handlePages(mux, cfg)
	mux.Handle("GET /metrics", promhttp.HandlerFor(cfg.Metrics, promhttp.HandlerOpts{
		ErrorLog:            gatherLog{cfg.Log},
		ErrorHandling:       promhttp.ContinueOnError,
		MaxRequestsInFlight: maxScrapes,
	}))
	mux.Handle("GET /healthz", checkHandler(func(context.Context) error { return nil }))
	mux.Handle("GET /readyz", checkHandler(cfg.Ready))
	mux.Handle("GET /readable", checkHandler(cfg.Readable))
	mux.Handle("GET /leader", checkHandler(cfg.Leader))
	return requirePassword(mux, cfg.Password, cfg.Audit)
}

// requireCertificate rejects clients without a certificate whenever the private function returns
// true. The health checks are exempt.
func requireCertificate(pages http.Handler, private func() bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !slices.Contains(checks, r.URL.Path) && private() && len(r.TLS.PeerCertificates) == 0 {
			http.Error(w, "a client certificate is required", http.StatusForbidden)
			return
		}
		pages.ServeHTTP(w, r)
	})
}

func checkHandler(check Check) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), checkTimeout)
		defer cancel()
		status, text := http.StatusOK, "ok"
		if err := check(ctx); err != nil {
			status, text = http.StatusServiceUnavailable, err.Error()
		}
		setHeaders(w, "text/plain; charset=utf-8")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, text+"\n") // fails only if the client disconnected
	})
}

func setHeaders(w http.ResponseWriter, contentType string) {
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
}

type gatherLog struct{ log *slog.Logger }

func (g gatherLog) Println(v ...any) {
	for _, item := range v {
		if err, ok := item.(error); ok {
			g.log.Warn("failed to gather some metrics", "err", err)
		}
	}
}

// Server is the admin HTTP server.
type Server struct {
	pages http.Handler
	http  *http.Server
	tls   *TLS
	conns connLimiter
	// handshakes is separate from the queue of the client ports, so that health checks never wait
	// behind reconnecting clients.
	handshakes *certs.HandshakeQueue
}

// New returns a Server. Call Run to serve connections.
func New(cfg Config) *Server {
	pages := Handler(cfg)
	s := &Server{pages: pages, tls: cfg.TLS, handshakes: certs.NewHandshakeQueue(1)}
	if s.tls != nil {
		pages = requireCertificate(pages, s.tls.Private)
	}
	s.http = &http.Server{
		Handler:        pages,
		ReadTimeout:    readTimeout,
		WriteTimeout:   writeTimeout,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
		ConnState: func(c net.Conn, state http.ConnState) {
			if state != http.StateActive {
				return
			}
			if secure, ok := c.(*tls.Conn); ok {
				queued := secure.NetConn().(*certs.QueuedConn)
				queued.EndHandshake()
				c = queued.NetConn()
			}
			s.conns.touch(c.(*trackedConn))
		},
	}
	return s
}

// Handler returns the pages without the check for client certificates, like the Handler function.
func (s *Server) Handler() http.Handler { return s.pages }

func (s *Server) listener(l net.Listener) net.Listener {
	l = listener{l, &s.conns}
	if s.tls == nil {
		return l
	}
	return tls.NewListener(queuedListener{l, s.handshakes}, &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.tls.Config(), nil },
	})
}

// queuedListener returns connections whose TLS handshakes wait in a queue.
type queuedListener struct {
	net.Listener
	queue *certs.HandshakeQueue
}

func (l queuedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.queue.Wrap(conn), nil
}

// Run serves l until ctx is done, then closes l, waits up to two seconds for in-flight requests,
// and returns nil. It may be called concurrently for several listeners with the same ctx.
func (s *Server) Run(ctx context.Context, l net.Listener) error {
	served := make(chan error, 1)
	go func() { served <- s.http.Serve(s.listener(l)) }()
	select {
	case err := <-served:
		if ctx.Err() == nil {
			return err
		}
		served <- err // a concurrent Run call for another listener has shut the server down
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
