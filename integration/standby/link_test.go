package standby_test

import (
	"net"
	"regexp"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// link is a TCP proxy for the connections that other clusters open to a cluster. Cutting it leaves
// the cluster's own outgoing connections and its applications unaffected.
type link struct {
	t       *testing.T
	running sync.WaitGroup

	mu      sync.Mutex
	down    bool
	trigger *regexp.Regexp // see cutAfter
	conns   []net.Conn
}

func newLink(t *testing.T) *link {
	t.Helper()
	l := &link{t: t}
	t.Cleanup(func() {
		l.cut()
		l.running.Wait()
	})
	return l
}

// forward accepts connections at one address and forwards them to another.
func (l *link) forward(from, to string) {
	l.t.Helper()
	listener, err := new(net.ListenConfig).Listen(l.t.Context(), "tcp", from)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { _ = listener.Close() })
	l.running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			l.connect(client, to)
		}
	})
}

func (l *link) connect(client net.Conn, to string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.down {
		if server, err := new(net.Dialer).DialContext(l.t.Context(), "tcp", to); err == nil {
			l.conns = append(l.conns, client, server)
			l.running.Go(func() { l.copy(server, client) })
			l.running.Go(func() { l.copy(client, server) })
			return
		}
	}
	_ = client.Close()
}

func (l *link) copy(dst, src net.Conn) {
	buf := make([]byte, 64<<10)
	for {
		n, err := src.Read(buf)
		if err == nil {
			_, err = dst.Write(l.filter(buf[:n]))
		}
		if err != nil {
			_ = dst.Close()
			return
		}
	}
}

// filter returns the part of data that gets through.
func (l *link) filter(data []byte) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		return nil
	}
	if l.trigger != nil {
		if match := l.trigger.FindIndex(data); match != nil {
			l.down, l.trigger = true, nil
			return data[:match[1]]
		}
	}
	return data
}

// cut closes all connections and refuses new ones.
func (l *link) cut() { l.reset(true) }

// heal closes all connections, which may have lost data, and accepts new ones.
func (l *link) heal() { l.reset(false) }

func (l *link) reset(down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		_ = c.Close()
	}
	l.down, l.conns = down, nil
}

// cutAfter delivers data up to the end of the first match of pattern in either direction, and then
// silently drops everything. The match must be part of a single small write.
func (l *link) cutAfter(pattern string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trigger = regexp.MustCompile(pattern)
}

// waitCut waits until the pattern passed to cutAfter has matched.
func (l *link) waitCut() {
	l.t.Helper()
	eventually(l.t, "the link is cut", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		return testkit.Check(l.down, "no data has matched %v", l.trigger)
	})
}
