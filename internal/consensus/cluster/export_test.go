package cluster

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

	"github.com/holdfast/holdfast/internal/consensus/loglimit"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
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
	disk, err := raftlog.OpenStore(LogStoreWAL, filepath.Join(dir, "raft"), 32<<20, nil, loglimit.Raft(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	first, err := disk.FirstIndex()
	end, bad := disk.LastIndex()
	return errors.Join(err, bad, disk.DeleteRange(first, min(last, end)), disk.Close())
}

// HeartbeatsStopped reports whether this node is withholding heartbeats.
func (n *Node) HeartbeatsStopped() bool { return n.roster.diskHangs() }

// RaftAddress returns a node's address in the Raft configuration.
func (n *Node) RaftAddress(id string) string {
	f := n.raftNode().GetConfiguration()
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

func (n *Node) Members() []Member { return n.roster.members() }

// DialListedPeer dials a node from Config.Peers even if it is no longer in the roster, like a dial
// that was in progress when the roster changed.
func (n *Node) DialListedPeer(ctx context.Context, id string) error {
	c, err := n.net.dial(ctx, n.roster.newPeer(Member{ID: id}, 0), kindProbe)
	if err != nil {
		return err
	}
	return c.Close()
}

// StopCause returns the error that is stopping the node, or nil.
func (n *Node) StopCause() error { return n.net.host.cause() }

func (n *Node) RaftStarted() bool { return n.raftNode() != nil }

// PreVote reports whether the transport supports pre-votes.
func PreVote() bool {
	_, ok := any(&transport{}).(raft.WithPreVote)
	return ok
}

// FaultsEnabled reports whether this build supports fault injection.
func FaultsEnabled() bool { return reflect.TypeFor[hooks]().NumField() > 0 }

// MayVote returns an error if the lease promise forbids the vote.
func (n *Node) MayVote(term uint64, candidate string) error {
	return n.promise.mayVote(vote{term, candidate})
}

// StartupPromise returns how long after startup the node refuses to vote.
func (n *Node) StartupPromise() time.Duration {
	n.promise.mu.Lock()
	defer n.promise.mu.Unlock()
	return n.promise.mu.startup
}

// HandOver performs a plain Raft leadership transfer.
func (n *Node) HandOver(id string) error {
	return n.raftNode().LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)).Error()
}

// SendTimeoutNow sends a bare TimeoutNow request, as if it had been delayed.
func (n *Node) SendTimeoutNow(id string) error {
	t := newTransport(n)
	err := t.NetworkTransport.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id),
		&raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}, &raft.TimeoutNowResponse{})
	return errors.Join(err, t.Close())
}

// Resend resends the entries after prev, as a leader does after a lost response. It reports whether
// they were accepted.
func (n *Node) Resend(id string, prev uint64) (accepted bool, err error) {
	self := []byte(n.cfg.NodeID)
	a := raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self}, Term: n.raftNode().CurrentTerm(),
	}
	for i := prev; i <= n.raftNode().LastIndex(); i++ {
		e := new(raft.Log)
		if err := n.store.Logs.GetLog(i, e); err != nil {
			return false, err
		}
		a.Entries = append(a.Entries, e)
	}
	a.PrevLogEntry, a.PrevLogTerm, a.Entries = prev, a.Entries[0].Term, a.Entries[1:]
	t, resp := newTransport(n), raft.AppendEntriesResponse{}
	err = t.NetworkTransport.AppendEntries(raft.ServerID(id), raft.ServerAddress(id), &a, &resp)
	return resp.Success, errors.Join(err, t.Close())
}

// SinceContact returns the time since Raft last heard from a leader.
func (n *Node) SinceContact() time.Duration { return clock.Since(n.raftNode().LastContact()) }

// Secrets returns the accepted secrets, starting with the one used for dialing.
func (n *Node) Secrets() (list []string) {
	for _, s := range n.store.Secrets.Current().Secrets {
		list = append(list, string(s))
	}
	return list
}

// HalfOpen starts a membership connection to addr and pauses in the middle of the handshake. The
// returned function completes the handshake and sends a request; it fails if there is no response.
func HalfOpen(addr, id, secret string) (finish func() error, err error) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	paused := &pausedConn{Conn: conn, paused: make(chan struct{}), resume: make(chan struct{})}
	endpoint := peerconn.New(peerconn.Config{
		Node: outsider{secret: secret}, Log: loglimit.New(slog.New(slog.DiscardHandler)),
		Dial: func(context.Context, string, string) (net.Conn, error) { return paused, nil },
	})
	done := make(chan error, 1)
	go func() {
		c, err := endpoint.Dial(context.Background(), peerconn.Target{Addr: addr, ID: id, Kind: kindMember})
		if err == nil {
			_, err = c.Request(context.Background(), time.Second, []byte{reqCheckMember})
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

// StartRotation takes the first step of a secret rotation and sends it only to the given members.
func (n *Node) StartRotation(ctx context.Context, secret string, to ...string) error {
	err := n.rotation.start(ctx, []byte(secret))
	for _, id := range to {
		err = errors.Join(err, n.rotation.send(ctx, id))
	}
	return err
}

// StepRotation takes the next step of the secret rotation and sends the new set only to the given
// members.
func (n *Node) StepRotation(ctx context.Context, to ...string) error {
	err := n.rotation.step(ctx)
	for _, id := range to {
		err = errors.Join(err, n.rotation.send(ctx, id))
	}
	return err
}
