package cluster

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
	"github.com/holdfast/holdfast/internal/sys/clock"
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
			const election, limit, late = 200 * time.Millisecond, 40, 12
			p := &peer{id: "n2"}
			n, _ := idleNode(t)
			l := n.probes.newLink(p)
			conn := &sink{}
			c := &peerconn.Conn{Conn: conn}
			l.conn.Store(c)
			for i := range 10 * limit {
				l.ping(time.Duration(i+1) * election / 4)
				l.closeIfSilent(limit)
				if responds && l.mu.nonce > late {
					l.handlePingResponse(c, l.mu.nonce-late, &report{election: election})
				}
			}
			if conn.closed == responds {
				t.Errorf("closed: %v", conn.closed)
			}
		})
	}
}

// testLink returns the link from n1 to n2, with a fake clock and a 100 ms election timeout.
func testLink(t *testing.T) (*link, *clock.Fake) {
	t.Helper()
	n, c := idleNode(t)
	return n.roster.peer("n2").link, c
}

// respond feeds r to the link as the response to its last ping.
func respond(t *testing.T, l *link, r *report) {
	t.Helper()
	frame := binary.BigEndian.AppendUint64([]byte{respPing}, l.mu.nonce)
	frame = r.append(frame)
	c := &peerconn.Conn{Conn: scriptedConn{r: bytes.NewReader(frame)}, Remote: peerconn.Hello{Instance: [16]byte{1}}}
	if err := l.read(c); !errors.Is(err, io.EOF) {
		t.Fatalf("response was not consumed: %v", err)
	}
}

// The peer is assumed to read its wall clock halfway through the round trip. Within an election
// timeout, the sample with the shortest round trip is kept. Samples expire after two election
// timeouts.
func TestPeerWallClockSamples(t *testing.T) {
	l, c := testLink(t)
	ping := func(took time.Duration, ahead int64) {
		t.Helper()
		l.ping(c.Boot())
		c.Advance(took / 2)
		r := report{election: 100 * time.Millisecond, wall: 1_000_000 + c.Boot().Milliseconds() + ahead}
		c.Advance(took - took/2)
		respond(t, l, &r)
	}
	want := func(what string, want time.Duration, reported bool) {
		t.Helper()
		got, ok := l.peer.wallClock(c.Boot(), l.probes.host.contactWindow())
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
	l, c := testLink(t)
	var master, fromPeers []int64
	l.probes.host.cfg.Observe.MasterTime = func(ms int64, _ time.Duration) { master = append(master, ms) }
	l.probes.host.cfg.Observe.PeerTime = func(ms int64, _ time.Duration) { fromPeers = append(fromPeers, ms) }
	for i, r := range []report{
		{master: true, clusterTime: 1},
		{master: true, age: time.Second, clusterTime: 2, timeKnown: true},
		{clusterTime: 3, timeKnown: true},
		{clusterTime: 4},
	} {
		r.election = 100 * time.Millisecond
		l.ping(c.Boot() + time.Duration(i+1))
		respond(t, l, &r)
	}
	if !slices.Equal(master, []int64{1}) || !slices.Equal(fromPeers, []int64{3}) {
		t.Errorf("from the master: %v, from peers: %v", master, fromPeers)
	}
}
