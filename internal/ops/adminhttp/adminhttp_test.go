package adminhttp_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast/holdfast/internal/ops/adminhttp"
)

// config returns the configuration of a healthy master with one metric.
func config() adminhttp.Config {
	metrics := prometheus.NewRegistry()
	up := prometheus.NewGauge(prometheus.GaugeOpts{Name: "redis_up", Help: "Whether the server is up."})
	up.Set(1)
	metrics.MustRegister(up)
	yes := func(context.Context) error { return nil }
	status := func(context.Context) []byte { return []byte(`{"verdict":{}}`) }
	return adminhttp.Config{Metrics: metrics, Status: status, History: status, Ready: yes, Leader: yes, Log: slog.New(slog.DiscardHandler)}
}

func get(cfg adminhttp.Config, method, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	adminhttp.Handler(cfg).ServeHTTP(w, httptest.NewRequest(method, path, http.NoBody))
	return w
}

// A failed check returns 503 with the reason and does not affect the other checks.
func TestChecksAnswerByStatus(t *testing.T) {
	loading, replica := errors.New("loading"), errors.New("the master is n2")
	tests := []struct {
		name          string
		ready, leader error
		want          map[string]string
	}{
		{"a master", nil, nil, map[string]string{"/healthz": "200 ok", "/readyz": "200 ok", "/leader": "200 ok"}},
		{"a replica", nil, replica, map[string]string{"/healthz": "200 ok", "/readyz": "200 ok", "/leader": "503 the master is n2"}},
		{"loading", loading, replica, map[string]string{"/healthz": "200 ok", "/readyz": "503 loading", "/leader": "503 the master is n2"}},
	}
	for _, tt := range tests {
		cfg := config()
		cfg.Ready = func(context.Context) error { return tt.ready }
		cfg.Leader = func(context.Context) error { return tt.leader }
		for path, want := range tt.want {
			w := get(cfg, http.MethodGet, path)
			status, text, _ := strings.Cut(want, " ")
			if w.Code != map[string]int{"200": 200, "503": 503}[status] || w.Body.String() != text+"\n" {
				t.Errorf("%s, %s: %d %q, want %s", tt.name, path, w.Code, w.Body, want)
			}
			if w.Header().Get("Cache-Control") != "no-store" {
				t.Errorf("%s, %s: may be cached", tt.name, path)
			}
		}
	}
}

// A check that hangs fails after two seconds.
func TestStuckCheckFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config()
		cfg.Leader = func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}
		if w := get(cfg, http.MethodGet, "/leader"); w.Code != http.StatusServiceUnavailable {
			t.Errorf("status %d, want 503", w.Code)
		}
	})
}

// Unknown paths and unsupported methods are rejected.
func TestNothingElseIsServed(t *testing.T) {
	tests := []struct {
		method, path string
		want         int
	}{
		{http.MethodHead, "/leader", http.StatusOK},
		{http.MethodPost, "/leader", http.StatusMethodNotAllowed},
		{http.MethodPut, "/metrics", http.StatusMethodNotAllowed},
		{http.MethodGet, "/status", http.StatusNotFound},
		{http.MethodGet, "/leader/x", http.StatusNotFound},
		{http.MethodGet, "/debug/pprof/", http.StatusNotFound},
	}
	for _, tt := range tests {
		if w := get(config(), tt.method, tt.path); w.Code != tt.want {
			t.Errorf("%s %s: %d, want %d", tt.method, tt.path, w.Code, tt.want)
		}
	}
}

// If one collector fails, the error is logged and the remaining metrics are still served.
func TestMetricsSurviveAFailingCollector(t *testing.T) {
	var log strings.Builder
	cfg := config()
	cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	// Gathering the same metric twice is an error.
	cfg.Metrics = prometheus.Gatherers{cfg.Metrics, config().Metrics}
	w := get(cfg, http.MethodGet, "/metrics")
	if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "redis_up 1") {
		t.Errorf("%d %q, want redis_up", w.Code, w.Body)
	}
	if !strings.Contains(log.String(), "was collected before") {
		t.Errorf("logged %q, want the error", log.String())
	}
}

// On cancellation, Run lets in-flight requests finish and closes the listener.
func TestRunFinishesRequestsAtShutdown(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	asked := make(chan struct{})
	stopping := make(chan struct{})
	cfg := config()
	cfg.Ready = func(context.Context) error {
		close(asked)
		<-stopping
		return nil
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- adminhttp.New(cfg).Run(ctx, l) }()

	replied := make(chan string, 1)
	go func() {
		r, err := http.Get("http://" + l.Addr().String() + "/readyz")
		if err != nil {
			replied <- err.Error()
			return
		}
		defer r.Body.Close()
		text, _ := io.ReadAll(r.Body)
		replied <- r.Status + " " + string(text)
	}()
	<-asked
	cancel()
	close(stopping)
	if got := <-replied; got != "200 OK ok\n" {
		t.Errorf("the in-flight request returned %q", got)
	}
	if err := <-done; err != nil {
		t.Errorf("Run: %v", err)
	}
	if c, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String()); err == nil {
		c.Close()
		t.Error("still listening")
	}
}

// Run returns the error of a failed listener.
func TestRunReturnsListenerError(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	if err := adminhttp.New(config()).Run(t.Context(), l); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Run: %v, want %v", err, net.ErrClosed)
	}
}

// serve runs a server on a loopback port until the test ends.
func serve(t *testing.T, wrap func(net.Listener) net.Listener) (addr string) {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- adminhttp.New(config()).Run(ctx, wrap(l)) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

func dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// healthy requests /healthz and reports whether it succeeded.
func healthy(conn net.Conn) bool {
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	_, _ = io.WriteString(conn, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
	answer := make([]byte, 64<<10)
	n, err := conn.Read(answer)
	return err == nil && strings.HasPrefix(string(answer[:n]), "HTTP/1.1 200")
}

// isOpen reports whether a read from conn would block. A read with a short deadline cannot tell,
// because the deadline may pass before the read starts.
func isOpen(conn net.Conn) bool {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { _, err = syscall.Read(int(fd), make([]byte, 1)) })
	}
	return errors.Is(err, syscall.EAGAIN)
}

// remoteConn is a connection that appears to come from another host.
type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

// mixedListener makes each connection appear local or remote, depending on the next value received
// from its channel.
type mixedListener struct {
	net.Listener
	own chan bool
}

func (c mixedListener) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if <-c.own {
		return conn, nil
	}
	return remoteConn{conn}, nil
}

// P7: idle connections use a bounded number of file descriptors and cannot lock out other clients.
// The least recently active one is evicted, and remote connections never evict local ones.
func TestIdleConnectionsAreEvicted(t *testing.T) {
	const limit, tries = 256, 600
	c := mixedListener{own: make(chan bool, tries+2)}
	addr := serve(t, func(l net.Listener) net.Listener {
		c.Listener = l
		return c
	})
	c.own <- true
	own := dial(t, addr)
	if !healthy(own) {
		t.Fatal("the first connection is not served")
	}
	c.own <- false
	scraper := dial(t, addr)
	var all []net.Conn
	for i := range tries {
		c.own <- false
		all = append(all, dial(t, addr))
		// Once the newest connection is served, all earlier ones have been accepted.
		if i%100 == 0 && (!healthy(all[i]) || !healthy(scraper)) {
			t.Fatal("an active connection was evicted")
		}
	}
	if !healthy(all[tries-1]) || !healthy(own) || !healthy(scraper) {
		t.Error("the newest, the local or the active connection was evicted")
	}
	open := 0
	for _, conn := range all {
		if isOpen(conn) {
			open++
		}
	}
	if open == 0 || open > limit {
		t.Errorf("%d of %d idle connections are open, want at most %d", open, tries, limit)
	}
}
