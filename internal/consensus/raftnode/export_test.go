package raftnode

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"path/filepath"
	"reflect"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/loglimit"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// BreakLog makes each log append call err first and fail if the result is not nil. It must be
// called before Run.
func (n *Node) BreakLog(err func() error) {
	disk := n.store.Disk.(*hookedStore)
	disk.Store = failingStore{disk.Store, err}
}

type failingStore struct {
	raftlog.Store
	err func() error
}

func (s failingStore) StoreLogs(entries []*raft.Log) error {
	if err := s.err(); err != nil {
		return err
	}
	return s.Store.StoreLogs(entries)
}

// EmptyLog deletes the log of a stopped node, as installing a snapshot does.
func EmptyLog(dir string) error { return TruncateLog(dir, math.MaxUint64) }

// TruncateLog deletes the entries up to the given index from a stopped node's log.
func TruncateLog(dir string, last uint64) error {
	disk, err := logstore.Driver{}.Open(LogStoreWAL, filepath.Join(dir, "raft"), 32<<20, loglimit.Raft(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	first, err := disk.FirstIndex()
	end, bad := disk.LastIndex()
	return errors.Join(err, bad, disk.DeleteRange(first, min(last, end)), disk.Close())
}

// RaftAddress returns a node's address in the Raft configuration.
func (n *Node) RaftAddress(id string) string {
	f := n.host.Raft().GetConfiguration()
	if f.Error() != nil {
		return ""
	}
	for _, s := range f.Configuration().Servers {
		if string(s.ID) == id {
			return string(s.Address)
		}
	}
	return ""
}

func (n *Node) Members() []roster.Member { return n.roster.Members() }

// DialListedPeer dials a node from Config.Peers even if it is no longer in the roster, like a dial
// that was in progress when the roster changed.
func (n *Node) DialListedPeer(ctx context.Context, id string) error {
	stale := roster.New(n.host, n.store, n.cfg.Peers)
	stale.OnConfiguration(1, raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id)}}})
	c, err := n.net.Dial(ctx, stale.Peer(id), peernet.KindProbe)
	if err != nil {
		return err
	}
	return c.Close()
}

// StopCause returns the error that is stopping the node, or nil.
func (n *Node) StopCause() error { return n.host.Cause() }

func (n *Node) RaftStarted() bool { return n.host.Raft() != nil }

// FaultsEnabled reports whether this build supports fault injection.
func FaultsEnabled() bool { return reflect.TypeFor[host.Hooks]().NumField() > 0 }

// MayVote returns an error if the lease promise forbids the vote.
func (n *Node) MayVote(term uint64, candidate string) error {
	return n.promise.MayVote(term, candidate)
}

// HandOver performs a plain Raft leadership transfer.
func (n *Node) HandOver(id string) error {
	return n.host.Raft().LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)).Error()
}

// SendTimeoutNow sends a bare TimeoutNow request, as if it had been delayed.
func (n *Node) SendTimeoutNow(id string) error {
	return n.trans.NetworkTransport.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id),
		&raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}, &raft.TimeoutNowResponse{})
}

// Resend resends the entries after prev, as a leader does after a lost response. It reports whether
// they were accepted.
func (n *Node) Resend(id string, prev uint64) (accepted bool, err error) {
	self := []byte(n.cfg.NodeID)
	a := raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self}, Term: n.host.Raft().CurrentTerm(),
	}
	for i := prev; i <= n.host.Raft().LastIndex(); i++ {
		e := new(raft.Log)
		if err := n.store.Logs.GetLog(i, e); err != nil {
			return false, err
		}
		a.Entries = append(a.Entries, e)
	}
	a.PrevLogEntry, a.PrevLogTerm, a.Entries = prev, a.Entries[0].Term, a.Entries[1:]
	var resp raft.AppendEntriesResponse
	err = n.trans.NetworkTransport.AppendEntries(raft.ServerID(id), raft.ServerAddress(id), &a, &resp)
	return resp.Success, err
}

// SinceContact returns the time since Raft last heard from a leader.
func (n *Node) SinceContact() time.Duration { return clock.Since(n.host.Raft().LastContact()) }

// Secrets returns the accepted secrets, starting with the one used for dialing.
func (n *Node) Secrets() (list []string) {
	for _, s := range n.store.Secrets.Current().Secrets {
		list = append(list, string(s))
	}
	return list
}

// HalfOpen starts a membership connection on conn and pauses in the middle of the handshake. The
// returned function completes the handshake and sends a request; it fails if there is no response.
func HalfOpen(conn net.Conn, id, secret string) (finish func() error, err error) {
	paused := &pausedConn{Conn: conn, paused: make(chan struct{}), resume: make(chan struct{})}
	endpoint := peerconn.New(peerconn.Config{
		Node: outsider{secret: secret}, Log: loglimit.New(slog.New(slog.DiscardHandler)),
		Dial: func(context.Context, string, string) (net.Conn, error) { return paused, nil },
	})
	done := make(chan error, 1)
	go func() {
		c, err := endpoint.Dial(context.Background(), peerconn.Target{ID: id, Kind: peernet.KindMember})
		if err == nil {
			_, err = c.Request(context.Background(), time.Second, []byte{'M'}) // asks whether the sender is a member
		}
		done <- err
	}()
	select {
	case <-paused.paused:
		return func() error { close(paused.resume); return <-done }, nil
	case err := <-done:
		return nil, err
	}
}

// outsider is a dialer that has the secret but is not a member.
type outsider struct {
	peerconn.Node
	secret string
}

func (o outsider) Keys() [][]byte { return [][]byte{peerconn.DeriveKey(o.secret)} }
func (outsider) Hello() peerconn.Hello {
	return peerconn.Hello{From: "outsider", ElectionTimeout: time.Second}
}

// pausedConn blocks its second write, the dialer's proof, until resume is closed.
type pausedConn struct {
	net.Conn
	writes         int
	paused, resume chan struct{}
}

func (c *pausedConn) Write(b []byte) (int, error) {
	if c.writes++; c.writes == 2 {
		close(c.paused)
		<-c.resume
	}
	return c.Conn.Write(b)
}

// Keyring returns the node's secrets.
func (n *Node) Keyring() *datadir.Keyring { return n.store.Secrets }

// ReleaseLease starts a handover whose TimeoutNow request is delayed.
func (n *Node) ReleaseLease(id string) error { return n.lease.Release(n.roster.Peer(id)) }
