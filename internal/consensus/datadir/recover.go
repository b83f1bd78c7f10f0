package datadir

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Recovery is the state in a data directory from which a cluster can begin again that has lost its
// majority.
type Recovery struct {
	Cluster     string // its id, with the incarnation
	Index, Term uint64 // of the last entry
	Members     []Peer // of its latest configuration
	// Had is the last entry that the directory has held, as far as it says. If that is behind Index, a
	// snapshot is damaged, and the entries between the two are lost.
	Had uint64

	voters []Peer
}

// Consent is what Recover takes as consent: the id of the cluster. If the directory has lost entries
// the last one that is left belongs to it, so that nobody gives them up without knowing.
func (r *Recovery) Consent() string {
	if r.Had > r.Index {
		return fmt.Sprintf("%s@%d", r.Cluster, r.Index)
	}
	return r.Cluster
}

// ErrNoConsent is why Recover has changed nothing: accept was not Recovery.Consent.
var ErrNoConsent = errors.New("nothing was changed")

// Recover makes the node in a directory, which no process uses, a cluster of its own. From then on
// it is the only member, and the cluster's id has a new incarnation, so that no node of the old
// cluster can connect, vote or acknowledge. Entries that others have acknowledged and the directory
// lacks are lost; entries that it has are kept, even if they were never acknowledged. All this is
// done only if accept is the Consent of what it finds. Otherwise the error is ErrNoConsent, and Recover
// returns that.
//
// Everything that the node will need is read first, the snapshot by the state machine. Then one
// write of the identity decides. Before it nothing is changed. If Recover is interrupted after it,
// the next call or the next start of the node completes the work.
func Recover(cfg *Options, accept string) (found Recovery, err error) {
	s := newDir(cfg)
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := s.take(); err != nil {
		return Recovery{}, err
	}
	defer func() { // root repairs what another user will run
		err = errors.Join(err, durable.SameOwner(cfg.Dir, filepath.Join(cfg.Dir, lockFile)))
	}()
	id := s.identity.Load()
	if id.Stage != StageFormed {
		return Recovery{}, fmt.Errorf("%s holds no node of a cluster", cfg.Dir)
	}
	if err := s.checkFiles(); err != nil {
		return Recovery{}, err
	}
	log := &raftlog.Config{Check: cfg.CheckEntry, Fail: func(error) {}} // errors are returned too
	if err := s.openFiles(log, nil); err != nil {
		return Recovery{}, err
	}
	if err := s.checkState(); err != nil {
		return Recovery{}, err
	}
	if id.Begun > 0 {
		return s.incarnation(), s.completeRecovery()
	}
	if found, err = s.present(); err != nil || accept != found.Consent() {
		return found, errors.Join(err, ErrNoConsent)
	}
	return s.beginAgain(&found)
}

// present reads the latest snapshot that can be restored and the log behind it. It returns where they
// end and who the members are.
func (s *Dir) present() (Recovery, error) {
	r := Recovery{Cluster: s.identity.Load().ClusterID}
	list, err := s.Snapshots.List()
	if err != nil {
		return r, fmt.Errorf("snapshots: %w", err)
	}
	damaged := false // the newest one is
	if len(list) > 0 {
		begin, err := s.restorable(list)
		if err != nil {
			return r, err
		}
		r.Index, r.Term, r.Had = begin.Index, begin.Term, list[0].Index
		r.setMembers(begin.Configuration)
		damaged = begin != list[0]
		if old, err := s.Logs.Outdated(begin); err != nil || old {
			return r, err
		}
	}
	last, err := s.Logs.LastIndex()
	if err != nil {
		return r, fmt.Errorf("log: %w", err)
	}
	for i := r.Index + 1; i <= last; i++ {
		var e raft.Log
		err := s.Logs.GetLog(i, &e)
		if damaged && errors.Is(err, raft.ErrLogNotFound) { // the log begins behind the damaged snapshot
			r.Had = last
			return r, nil
		}
		if err != nil {
			return r, err
		}
		r.Index, r.Term = e.Index, e.Term
		if e.Type == raft.LogConfiguration {
			r.setMembers(raft.DecodeConfiguration(e.Data))
		}
	}
	return r, nil
}

// restorable is the snapshot of a list with which raft will begin: the newest one that the state
// machine can restore.
func (s *Dir) restorable(list []*raft.SnapshotMeta) (*raft.SnapshotMeta, error) {
	var err error
	for _, m := range list {
		bad := s.restore(m.ID)
		if bad == nil {
			return m, nil
		}
		err = errors.Join(err, bad)
	}
	return nil, err
}

// beginAgain decides that the node is a cluster of its own, and makes it one.
func (s *Dir) beginAgain(found *Recovery) (Recovery, error) {
	var drawn [8]byte
	rand.Read(drawn[:])
	err := s.Update(func(id *Identity) {
		id.ClusterID = BaseID(found.Cluster) + incarnationMark + hex.EncodeToString(drawn[:])
		id.Joined, id.Begun = found.Index+1, max(s.Stable.Term(), found.Term)+1
		id.Seeking, id.Together = false, false
		id.Peers, id.Former = []Peer{s.cfg.ownPeer()}, slices.DeleteFunc(slices.Clone(found.voters), func(p Peer) bool { return p.ID == id.NodeID })
	})
	if err != nil {
		return *found, err
	}
	return s.incarnation(), s.completeRecovery()
}

func (r *Recovery) setMembers(c raft.Configuration) {
	r.Members, r.voters = nil, nil
	byID := func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) }
	for _, s := range slices.SortedFunc(slices.Values(c.Servers), byID) {
		p := Peer{string(s.ID), string(s.Address)}
		r.Members = append(r.Members, p)
		if s.Suffrage == raft.Voter {
			r.voters = append(r.voters, p)
		}
	}
}

// incarnation is the cluster that the identity says has begun.
func (s *Dir) incarnation() Recovery {
	id := s.identity.Load()
	return Recovery{Cluster: id.ClusterID, Index: id.Joined, Term: id.Begun, Members: []Peer{{id.NodeID, id.Peers[0].Addr}}}
}

// completeRecovery removes what the cluster that the identity says has begun does not continue, and
// writes its term and its first entry, if they are missing. After a crash it can be repeated.
func (s *Dir) completeRecovery() error {
	id := s.identity.Load()
	if id.Begun == 0 {
		return nil
	}
	if err := s.Snapshots.RemoveFrom(id.Joined); err != nil { // they are damaged
		return fmt.Errorf("snapshots: %w", err)
	}
	if err := s.Stable.SetTerm(id.Begun); err != nil {
		return err
	}
	only := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id.NodeID), Address: raft.ServerAddress(id.Peers[0].Addr)}}}
	err := s.Logs.Continue(&raft.Log{Index: id.Joined, Term: id.Begun, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(only)})
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	return s.Update(func(id *Identity) { id.Begun = 0 })
}

// incarnationMark stands between the id with which a cluster was formed and the incarnation that
// recovery has added to it.
const incarnationMark = "."

// BaseID is a cluster's id without the incarnation, as it was when the cluster was formed.
func BaseID(cluster string) string {
	base, _, _ := strings.Cut(cluster, incarnationMark)
	return base
}
