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

// BreakLog makes appends to a node's log fail with err. Called before Run.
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

// EmptyLog removes the log in the directory of a node that does not run, as the installation of a
// snapshot does.
func EmptyLog(dir string) error { return CutLog(dir, math.MaxUint64) }

// CutLog removes the entries up to last from the log of a node that does not run.
func CutLog(dir string, last uint64) error {
	disk, err := raftlog.OpenStore(LogStoreWAL, filepath.Join(dir, "raft"), 32<<20, nil, loglimit.Raft(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	first, err := disk.FirstIndex()
	end, bad := disk.LastIndex()
	return errors.Join(err, bad, disk.DeleteRange(first, min(last, end)), disk.Close())
}

// HeartbeatsStopped reports whether this node would send no heartbeat now.
func (n *Node) HeartbeatsStopped() bool { return n.roster.diskHangs() }

// RaftAddress is what raft's configuration says of a node.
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

// Members are the nodes of the latest configuration.
func (n *Node) Members() []Member { return n.roster.members() }

// Seeking reports whether the node's directory says that it wants a vote.
func (n *Node) Seeking() bool { return n.store.Identity().Seeking }

// Formed reports whether raft was ever started on this node.
func (n *Node) Formed() bool { return n.raftNode() != nil }

// PreVote reports whether the transport lets raft ask for pre-votes.
func PreVote() bool {
	_, ok := any(&transport{}).(raft.WithPreVote)
	return ok
}

// Disturbable reports whether this build reads the control file of faults.
func Disturbable() bool { return reflect.TypeFor[hooks]().NumField() > 0 }

// MayVote says why the node must not vote for a candidate now.
func (n *Node) MayVote(term uint64, candidate string) error {
	return n.pledge.mayVote(vote{term, candidate})
}

// Abstains is for how long after its start the node votes for nobody.
func (n *Node) Abstains() time.Duration {
	n.pledge.mu.Lock()
	defer n.pledge.mu.Unlock()
	return n.pledge.mu.first
}

// HandOver has raft hand over the leadership.
func (n *Node) HandOver(id string) error {
	return n.raftNode().LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)).Error()
}

// OrderToStand sends the order to stand for election alone, as it may arrive after a
// delay.
func (n *Node) OrderToStand(id string) error {
	t := newTransport(n)
	err := t.NetworkTransport.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id),
		&raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}, &raft.TimeoutNowResponse{})
	return errors.Join(err, t.Close())
}

// Repeat sends another node once more the entries behind an index, as a leader does that has got no answer. It
// reports whether they were accepted.
func (n *Node) Repeat(id string, prev uint64) (accepted bool, err error) {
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

// Silent is for how long raft has heard from no leader.
func (n *Node) Silent() time.Duration { return clock.Since(n.raftNode().LastContact()) }

// Secrets are those that the node accepts, the one that it proves to others first.
func (n *Node) Secrets() (list []string) {
	for _, s := range n.store.Secrets.Current().Secrets {
		list = append(list, string(s))
	}
	return list
}

// HalfOpen begins a handshake with the node at an address, as a node that asks about membership. finish
// ends it and asks; its error says that there was no answer.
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
			_, err = c.Request(context.Background(), time.Second, []byte{askMember})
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
	return peerconn.Hello{From: "stranger", ElectionTimeout: time.Second}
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

// BeginSecret takes the first step of a change of the secret, and sends it to some members only.
func (n *Node) BeginSecret(ctx context.Context, secret string, to ...string) error {
	err := n.change.begin(ctx, []byte(secret))
	for _, id := range to {
		err = errors.Join(err, n.change.send(ctx, id))
	}
	return err
}

// StepSecret takes the next step, and sends it to some members only.
func (n *Node) StepSecret(ctx context.Context, to ...string) error {
	err := n.change.step(ctx)
	for _, id := range to {
		err = errors.Join(err, n.change.send(ctx, id))
	}
	return err
}
