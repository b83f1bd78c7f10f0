package raftfsm

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"runtime"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Errors for intact snapshots that must not be restored.
var (
	// ErrForeign means that the snapshot belongs to another cluster.
	ErrForeign = errors.New("raftfsm: snapshot belongs to another cluster")
	// ErrStale means that the snapshot is older than the current state.
	ErrStale = errors.New("raftfsm: snapshot is older than the current state")
)

// Snapshot captures the current state in O(1) time so that it can be written out later.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	if f.halted != nil {
		return nil, f.halted
	}
	frozen := f.cfg.Store.Freeze()
	sys := frozen.System()
	return &snapshot{
		frozen: frozen,
		log:    f.cfg.Log,
		head: snapshotHeader{
			clusterID: sys.ClusterID,
			index:     f.applied.index.Load(),
			term:      f.term,
			level:     levelOf(&sys),
			clock:     sys.Timestamp,
			databases: f.databases(),
		},
	}, nil
}

type snapshot struct {
	frozen *store.Frozen
	head   snapshotHeader
	log    *slog.Logger
}

// Persist writes the state to sink and closes it.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	n, err := writeSnapshot(sink, s.head, s.frozen)
	if err != nil {
		return errors.Join(fmt.Errorf("writing snapshot: %w", err), sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("closing snapshot: %w", err)
	}
	s.log.Info("snapshot written", "index", s.head.index, "term", s.head.term, "bytes", n)
	return nil
}

// Release releases the frozen view.
func (s *snapshot) Release() { s.frozen.Release() }

// Restore replaces the current state with the snapshot in r, which is verified first: a corrupt or
// stale snapshot is rejected and changes nothing. A snapshot from a newer release stops the node.
//
// If r can be reopened, as snapshot files can, the current keys are dropped between verifying and
// loading, so that memory never holds two datasets. An error after that point stops the node.
func (f *FSM) Restore(r io.ReadCloser) error {
	if f.halted != nil {
		return errors.Join(f.halted, r.Close())
	}
	defer f.startPhase(0)

	h, built, err := f.load(r)
	if err = errors.Join(err, r.Close()); err != nil {
		if built != nil {
			built.Close()
		}
		err = fmt.Errorf("restoring snapshot: %w", err)
		if errors.Is(err, ErrNewerSnapshot) || f.cfg.Store.Unloaded() {
			return f.halt(err) // otherwise Raft would continue with the old state
		}
		return err
	}
	f.cfg.Store.Replace(built)
	if f.cfg.Waits != nil {
		f.cfg.Waits.Lost()
	}
	f.term = h.term
	sys := f.system()
	f.timestamp = sys.Timestamp
	f.level.Store(levelOf(&sys))
	f.time.applied(f.timestamp)
	f.reportSettings(&sys)
	if f.cfg.Sink != nil {
		f.cfg.Sink.Applied(Update{Index: h.index, Term: h.term, SystemChanged: true, Restored: true})
	}
	f.restored.Store(h.index)
	f.applied.advance(h.index)
	f.cfg.Log.Info("snapshot restored", "index", h.index, "term", h.term)
	return nil
}

type reopener interface {
	Reopen() (io.ReadCloser, error)
}

// load builds a store from a snapshot and calls Config.Restoring once the snapshot is verified. On
// error, it may return a partial store, which the caller must close.
func (f *FSM) load(r io.ReadCloser) (snapshotHeader, *store.Store, error) {
	source := r
	if w, ok := r.(raft.ReadCloserWrapper); ok {
		source = w.WrappedReadCloser()
	}
	var size int64
	if sized, ok := source.(interface{ Size() int64 }); ok {
		size = sized.Size()
	}

	file, twoPasses := source.(reopener)
	twoPasses = twoPasses && f.cfg.Store.Used() > 0
	h, built, err := f.rebuild(f.metered(r, size), twoPasses)
	if err != nil {
		return h, built, err
	}
	if f.cfg.Restoring != nil {
		f.cfg.Restoring()
	}
	if !twoPasses {
		return h, built, nil
	}
	again, err := file.Reopen()
	if err != nil {
		return h, nil, err
	}
	defer again.Close()
	f.cfg.Log.Info("snapshot verified; discarding the current keys before loading it", "index", h.index)
	f.unload()
	return f.rebuild(f.metered(again, size), false)
}

const (
	// maxVerifiedValue is the size, in bytes, of the largest collection that is built in memory
	// just to verify a snapshot. If the snapshot has a larger collection, its digest is not checked
	// until it is loaded.
	maxVerifiedValue = 16 << 20
	// unpinTimeout limits how long unload waits for frozen views of the old keys to be released. A
	// snapshot that is still being written holds such a view.
	unpinTimeout = 30 * time.Second
	unpinPoll    = 10 * time.Millisecond
)

// unload drops the keys and waits until their memory has been freed.
func (f *FSM) unload() {
	poll := time.NewTicker(unpinPoll)
	defer poll.Stop()
	giveUpAt := clock.Mono() + unpinTimeout
	for f.cfg.Store.Unload(); f.cfg.Store.ReleaseDropped(); <-poll.C {
		if clock.Mono() > giveUpAt {
			f.cfg.Log.Warn("loading the snapshot will use extra memory because the old keys are still in use")
			break
		}
	}
	runtime.GC()
}

// rebuild reads a snapshot into a new store. If verifyOnly is set, keys are checked but not stored.
func (f *FSM) rebuild(r io.Reader, verifyOnly bool) (snapshotHeader, *store.Store, error) {
	var head snapshotHeader
	var built *store.Store
	load, skipped := (*store.Store).LoadRecord, false
	var oversized func()
	if verifyOnly {
		load, oversized = (*store.Store).DigestRecord, func() { skipped = true }
	}
	err := readSnapshot(r, visitor{
		oversized: oversized,
		lookup:    f.cfg.Lookup,
		head: func(h snapshotHeader) error {
			head = h
			return f.admit(h)
		},
		system: func(sys store.System) error {
			if sys.ClusterID != head.clusterID {
				return fmt.Errorf("%w: cluster IDs in header and system state differ", ErrBadSnapshot)
			}
			if head.level > firstLevel {
				sys.Level = int(head.level) // readHeader has rejected levels above Level
			}
			built = store.New(head.databases)
			built.LoadSystem(sys)
			return nil
		},
		shared: func(list iter.Seq2[store.SharedID, store.Shared]) error {
			if err := built.LoadShared(list); err != nil {
				return fmt.Errorf("%w: %w", ErrBadSnapshot, err)
			}
			return nil
		},
		tables: func(take func(n int) ([]byte, error)) error { return built.LoadSessionTables(take) },
		scripts: func(list []store.Script) error {
			if err := built.LoadScripts(list); err != nil {
				return fmt.Errorf("%w: %w", ErrBadSnapshot, err)
			}
			return nil
		},
		dbMeta: func(db int, s store.DBMeta) error {
			built.LoadDBMeta(db, s)
			return nil
		},
		waiter: func(id store.WaitID, c *command.Call, since uint64) error {
			w := c.Waiter(id)
			w.Since = since
			built.LoadWaiter(w)
			return nil
		},
		key: func(rec store.Record) error {
			load(built, rec)
			return nil
		},
		trailer: func(digest uint64) error {
			if !skipped && built.Digest() != digest {
				return fmt.Errorf("%w: digest mismatch", ErrBadSnapshot)
			}
			return nil
		},
	})
	return head, built, err
}

// admit returns an error if the snapshot must not replace the current state.
func (f *FSM) admit(h snapshotHeader) error {
	local := f.system().ClusterID
	if local == "" && f.cfg.ClusterID != nil {
		local = f.cfg.ClusterID()
	}
	if local != "" && h.clusterID != "" && local != h.clusterID {
		return fmt.Errorf("%w: snapshot cluster ID %q, local cluster ID %q", ErrForeign, h.clusterID, local)
	}
	if h.index < f.applied.index.Load() {
		return fmt.Errorf("%w: snapshot index %d, applied index %d", ErrStale, h.index, f.applied.index.Load())
	}
	return nil
}
