package cluster

import (
	"io"
	"log/slog"
	"net"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/testkit"
)

// Two cluster IDs conflict only if both are set and they differ, because a bootstrapping node may
// not have an ID yet.
func TestClustersAreCompared(t *testing.T) {
	for _, c := range []struct {
		own, other, kind string
		want             peerconn.Verdict
	}{
		{"C", "C", kindRaft, peerconn.Accepted},
		{"C", "D", kindRaft, peerconn.WrongCluster},
		{"C", "D", kindBootstrap, peerconn.WrongCluster},
		{"C", "", kindProbe, peerconn.NoCluster},
		{"", "C", kindProbe, peerconn.NoCluster},
		{"", "", kindRaft, peerconn.NoCluster},
		{"C", "", kindBootstrap, peerconn.Accepted},
		{"", "C", kindBootstrap, peerconn.Accepted},
		{"", "", kindBootstrap, peerconn.Accepted},
		{"C", "", kindMember, peerconn.Accepted},
		{"", "C", kindMember, peerconn.NoCluster},
		{"C", "D", kindMember, peerconn.WrongCluster},
	} {
		if got := checkClusters(c.own, c.other, c.kind); got != c.want {
			t.Errorf("%q and %q for %s: %v, want %v", c.own, c.other, c.kind, got, c.want)
		}
	}
}

// scriptedConn reads from r and discards writes.
type scriptedConn struct {
	net.Conn
	r io.Reader
}

func (s scriptedConn) Read(b []byte) (int, error)  { return s.r.Read(b) }
func (s scriptedConn) Write(b []byte) (int, error) { return len(b), nil }
func (s scriptedConn) Close() error                { return nil }

// testStore opens a new data directory with the given identity and the secret "s".
func testStore(tb testing.TB, id datadir.Identity) *datadir.Dir {
	tb.Helper()
	opts := datadir.Options{
		Dir: testkit.MemoryDir(tb), NodeID: "n1", LogStore: LogStoreWAL, Secret: "s", Logger: slog.New(slog.DiscardHandler),
		Space: datadir.SpaceConfig{Volume: func() (datadir.Volume, error) { return datadir.Volume{}, nil }},
	}
	d, err := datadir.Open(&opts, &raftlog.Config{Fail: func(error) {}}, nil)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = d.Close() })
	if err := d.Update(func(stored *datadir.Identity) { *stored = id }); err != nil {
		tb.Fatal(err)
	}
	return d
}
