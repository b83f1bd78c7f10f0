package probe

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit/idlenode"
)

// sink is a connection that discards writes and never responds.
type sink struct {
	net.Conn
	closed bool
}

func (s *sink) Write(b []byte) (int, error) { return len(b), nil }
func (s *sink) Close() error                { s.closed = true; return nil }

// P3: a connection whose pings go unanswered is closed so that it can be redialed. A connection
// that gets responses stays open, even if they are late.
func TestSilentProbeConnectionIsClosed(t *testing.T) {
	for name, responds := range map[string]bool{"silent": false, "late": true} {
		t.Run(name, func(t *testing.T) {
			const limit, late = 40, 12
			s, now := newTestLink(t)
			l, conn := linkTo(s.peer), &sink{}
			l.conn.Store(&peerconn.Conn{Conn: conn})
			for range 10 * limit {
				now.Advance(idlenode.Election / 4)
				s.Ping(s.peer)
				l.closeIfSilent(limit)
				if responds && l.mu.nonce > late {
					s.handleReport(s.peer, &roster.Report{}, l.mu.nonce-late, &s.events)
				}
			}
			if conn.closed == responds {
				t.Errorf("closed: %v", conn.closed)
			}
		})
	}
}

// testLink is the link from n1 to n2, with a fake clock.
type testLink struct {
	*Prober
	peer   *roster.Peer
	events Events
}

func newTestLink(t *testing.T) (*testLink, *clock.Fake) {
	t.Helper()
	n := idlenode.New(t)
	return &testLink{New(n.Host, n.Roster, n.Net), n.Roster.Peer("n2"), Events{Stable: func() bool { return true }}}, n.Clock
}

// respond feeds r to the link as the response to its last ping.
func respond(t *testing.T, l *testLink, r *roster.Report) {
	t.Helper()
	frame := binary.BigEndian.AppendUint64([]byte{respPing}, linkTo(l.peer).mu.nonce)
	frame = appendReport(frame, r)
	c := &peerconn.Conn{Conn: scriptedConn{r: bytes.NewReader(frame)}, Remote: peerconn.Hello{Instance: [16]byte{1}}}
	if err := l.read(l.peer, c, &l.events); !errors.Is(err, io.EOF) {
		t.Fatalf("response was not consumed: %v", err)
	}
}

// The peer is assumed to read its wall clock halfway through the round trip. Within an election
// timeout, the sample with the shortest round trip is kept. Samples expire after two election
// timeouts.
func TestPeerWallClockSamples(t *testing.T) {
	l, c := newTestLink(t)
	ping := func(took time.Duration, ahead int64) {
		t.Helper()
		l.Ping(l.peer)
		c.Advance(took / 2)
		r := roster.Report{Election: 100 * time.Millisecond, Wall: 1_000_000 + c.Boot().Milliseconds() + ahead}
		c.Advance(took - took/2)
		respond(t, l, &r)
	}
	want := func(what string, want time.Duration, reported bool) {
		t.Helper()
		got, ok := linkTo(l.peer).wallClock(c.Boot(), l.host.ContactWindow())
		if ok != reported || ok && got != 1_000_000*time.Millisecond+want {
			t.Errorf("%s: offset %v, reported %v", what, got-1_000_000*time.Millisecond, ok)
		}
	}
	want("nothing yet", 0, false)
	ping(40*time.Millisecond, 0)
	want("first sample", 0, true)
	ping(4*time.Millisecond, 3_600_000)
	want("quicker", time.Hour, true)
	ping(50*time.Millisecond, 5000)
	want("slower", time.Hour, true)
	c.Advance(60 * time.Millisecond)
	ping(50*time.Millisecond, 7000)
	want("faster sample has aged out", 7*time.Second, true)
	ping(100*time.Millisecond, 9000)
	want("too slow to be accurate", 7*time.Second, true)
	c.Advance(60 * time.Millisecond)
	want("silence", 0, false)
}

// Cluster time is accepted from a recently confirmed master, and from other nodes only if they
// report it as reliable.
func TestClusterTimeSources(t *testing.T) {
	l, _ := newTestLink(t)
	var master, fromPeers []int64
	l.events.MasterTime = func(ms int64, _ time.Duration) { master = append(master, ms) }
	l.events.PeerTime = func(ms int64, _ time.Duration) { fromPeers = append(fromPeers, ms) }
	for _, r := range []roster.Report{
		{Master: true, ClusterTime: 1},
		{Master: true, Age: time.Second, ClusterTime: 2, TimeKnown: true},
		{ClusterTime: 3, TimeKnown: true},
		{ClusterTime: 4},
	} {
		r.Election = 100 * time.Millisecond
		l.Ping(l.peer)
		respond(t, l, &r)
	}
	if !slices.Equal(master, []int64{1}) || !slices.Equal(fromPeers, []int64{3}) {
		t.Errorf("from the master: %v, from peers: %v", master, fromPeers)
	}
}

// scriptedConn reads from r and discards writes.
type scriptedConn struct {
	net.Conn
	r io.Reader
}

func (s scriptedConn) Read(b []byte) (int, error) { return s.r.Read(b) }

func (s scriptedConn) Write(b []byte) (int, error) { return len(b), nil }

func (s scriptedConn) Close() error { return nil }

// A ping response carries the lease promise: the peer's election timeout, which is how long it
// promises not to vote, and the process that makes the promise.
func TestPingsCarryLeasePromises(t *testing.T) {
	l, _ := newTestLink(t)
	for _, election := range []time.Duration{100 * time.Millisecond, 250 * time.Millisecond} {
		l.Ping(l.peer)
		respond(t, l, &roster.Report{Election: election})
		if got, _ := l.peer.LastReport(); got.Election != election || got.Instance != [16]byte{1} {
			t.Errorf("%v: got %+v", election, got)
		}
	}
}
