package replicator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Flush returns the effects that delete all keys and function libraries.
func Flush() []command.Effect {
	return []command.Effect{effect(0, "FLUSHALL"), effect(0, "FUNCTION", []byte("FLUSH"))}
}

func effect(db int, name string, args ...[]byte) command.Effect {
	return command.Effect{DB: db, Args: append([][]byte{[]byte(name)}, args...)}
}

// fullSync copies the source's snapshot, which was taken after began (ms of cluster time). Existing
// keys are replaced one by one rather than flushed first, because a standby may be promoted at any
// time. mark is the result of checkHistory.
func (s *session) fullSync(ctx context.Context, link *psyncclient.Link, mark string, began int64) error {
	at := link.Position()
	err := s.update(ctx, func(next *store.Import) error {
		if !link.Changes {
			if s.target.kind == primacy.Holdfast && hasPosition(next.Mark) {
				return haltf("the primary cluster has reverted to an earlier state, and lacks writes that this cluster has")
			}
			next.Mark = mark
		}
		next.Copying, next.Keys = true, 0
		next.ReplicationID, next.Offset, next.DB = at.History, at.Offset, 0
		return nil
	}, s.deleteStaged()...)
	if err != nil {
		return err
	}
	before, c := s.cfg.Store.Ops(), s.newCopier(ctx)
	if err := link.Copy(s.cfg.Memory.Budget(), c.copyRecord); err != nil {
		return err
	}
	if err := c.flush(); err != nil {
		return err
	}
	if !s.hasOmittedKeys(link, before) { // without a position in the mark, the next sync omits nothing
		return cmp.Or(s.update(ctx, func(next *store.Import) error { next.Mark = mark; return nil }), errMissingKeys)
	}
	return c.finish(began, func(k store.Record) bool { return k.Version <= before && !link.Unchanged(k.DB, k.Key) })
}

var errMissingKeys = errors.New("this cluster lacks keys that the incremental sync omitted, so a full sync is required")

// hasOmittedKeys reports whether this cluster has all keys that a sync omitted as unchanged. before
// is the last operation that preceded the sync.
func (r *Replicator) hasOmittedKeys(link *psyncclient.Link, before uint64) bool {
	missing := link.Omitted()
	if missing > 0 {
		_ = r.eachKey(func(k store.Record) error { // the callback never fails
			if k.Version <= before && link.Unchanged(k.DB, k.Key) {
				missing--
			}
			return nil
		})
	}
	return missing == 0
}

// eachKey calls fn with every key of this cluster, including expired keys.
func (r *Replicator) eachKey(fn func(k store.Record) error) error {
	view := r.cfg.Store.Freeze()
	defer view.Release()
	for db := range view.Databases() {
		if err := view.Each(db, fn); err != nil {
			return err
		}
	}
	return nil
}

// stagedKey returns the nth temporary key of a database. A value that takes several steps to write
// is built under such a key and then renamed, so that its previous value stays intact until then.
// The staged keys that exist are always numbered consecutively from 0.
func stagedKey(n int) []byte { return fmt.Appendf(nil, "holdfast:staged:%d", n) }

// deleteStaged returns the effects that delete all staged keys.
func (r *Replicator) deleteStaged() (effects []command.Effect) {
	for db := range r.cfg.Settings.Config().Databases {
		var keys [][]byte
		r.cfg.Store.View(0, db, func(view *store.Reader) {
			for view.Peek(stagedKey(len(keys))) != nil {
				keys = append(keys, stagedKey(len(keys)))
			}
		})
		if len(keys) > 0 {
			effects = append(effects, effect(db, "DEL", keys...))
		}
	}
	return effects
}

// commands calls fn with the commands that recreate a record. If the record cannot be imported, the
// error is a haltError that wraps ErrUnsupported.
func (r *Replicator) commands(rec *rdb.Record, fn func(e command.Effect) error) error {
	cfg := r.cfg.Settings.Config()
	switch {
	case rec.Unsupported != "":
		return unsupported(rec.Unsupported)
	case rec.DB >= cfg.Databases:
		return unsupported("key in a database that this cluster does not have (see databases)")
	}
	err := rec.Commands(cfg.MaxEntryBytes, func(args [][]byte) error { return fn(command.Effect{DB: rec.DB, Args: args}) })
	switch {
	case errors.Is(err, rdb.ErrTooLarge):
		return unsupported("string or element larger than max-entry-bytes")
	case errors.Is(err, rdb.ErrFormat):
		return unsupported("malformed value")
	case errors.Is(err, rdb.ErrStreamName):
		return unsupported(err.Error())
	}
	return err
}

// Limits on the steps of a copier. A step blocks clients for a few milliseconds at most.
const (
	stepEffects = 64
	stepBytes   = 128 << 10
	batchSteps  = 16 // steps that are submitted together
)

// copier batches commands into steps that do not advance the stream position.
type copier struct {
	ctx       context.Context
	session   *session
	libraries librarySet // loaded by finish
	// staleBlocks holds the records that lift this cluster's blocks, except for the blocks that the
	// source has sent. It is nil until the source has sent tombstones.
	staleBlocks map[string]bool

	steps     []psyncclient.Step
	stepSize  int // bytes in the last step
	batchSize int // bytes in all steps
}

func (s *session) newCopier(ctx context.Context) *copier { return &copier{ctx: ctx, session: s} }

// copyRecord copies a library, tombstones, a key or one part of a key from the source.
func (c *copier) copyRecord(r *rdb.Record) error {
	if r.Tombstones != nil {
		return c.copyTombstones(r.Tombstones)
	}
	if r.Library != nil {
		return c.libraries.add(r.Library)
	}
	if !r.Continued {
		c.session.keys++
	}
	return c.copyKey(r)
}

// copyTombstones merges a batch of the source's tombstones and blocks into this cluster's.
func (c *copier) copyTombstones(records []byte) error {
	if c.staleBlocks == nil {
		c.staleBlocks = c.session.blocks()
	}
	for lift := range store.LiftingRecords(records) {
		delete(c.staleBlocks, lift)
	}

	if len(records) == 0 {
		return nil
	}
	c.beginStep(effect(0, command.SessionsEffect, records))
	if len(c.steps) < batchSteps {
		return nil
	}
	return c.flush()
}

// blocks returns the set of records that would lift this cluster's blocks.
func (r *Replicator) blocks() map[string]bool {
	view := r.cfg.Store.Freeze()
	defer view.Release()

	lifts := map[string]bool{}
	for record := range view.Sessions().TombstoneRecords(slotmap.Set{}) {
		for lift := range store.LiftingRecords(record) {
			lifts[lift] = true
		}
	}
	return lifts
}

// copyKey writes a key, or one part of a key. The key changes atomically with its last part.
func (c *copier) copyKey(r *rdb.Record) error {
	staged := r.Continued || r.More
	var pending command.Effect // held back, because a value that needs only one command is not staged
	write := func() error {
		if staged {
			pending.Args[1] = stagedKey(0)
		}
		return c.add(pending)
	}
	err := c.session.commands(r, func(e command.Effect) (err error) {
		if pending.Args != nil {
			staged = true
			err = write()
		}
		pending = e
		return err
	})
	if err != nil {
		return err
	}
	if err := write(); err != nil || !staged || r.More {
		return err
	}
	return c.add(effect(r.DB, "RENAME", stagedKey(0), r.Key))
}

// add appends an effect to the batch, after committing the batch if it is full.
func (c *copier) add(e command.Effect) error {
	size := 0
	for _, arg := range e.Args {
		size += len(arg)
	}
	if n := len(c.steps); n == 0 || len(c.steps[n-1].Effects) == stepEffects || c.stepSize+size > stepBytes {
		if n >= batchSteps || c.batchSize+size > batchSteps*stepBytes {
			if err := c.flush(); err != nil {
				return err
			}
		}
		c.beginStep()
	}
	last := &c.steps[len(c.steps)-1]
	last.Effects = append(last.Effects, e)
	c.stepSize += size
	c.batchSize += size
	return nil
}

// beginStep appends a step with the given effects to the batch.
func (c *copier) beginStep(effects ...command.Effect) {
	at := c.session.cfg.Store.Import()
	c.steps, c.stepSize = append(c.steps, psyncclient.Step{Effects: effects, Offset: at.Offset, DB: at.DB}), 0
}

func (c *copier) flush() error {
	_, err := c.session.commit(c.ctx, c.steps...)
	c.steps, c.batchSize = nil, 0
	return err
}

// finish completes a copy of the source that began at the given cluster time (ms), once its keys
// have been flushed. It replaces the libraries, removes the stale blocks and keys, and updates the
// record.
func (c *copier) finish(began int64, stale func(k store.Record) bool) error {
	if err := c.loadLibraries(); err != nil {
		return err
	}
	for _, lift := range slices.Sorted(maps.Keys(c.staleBlocks)) {
		if err := c.add(effect(0, command.SessionsEffect, []byte(lift))); err != nil {
			return err
		}
	}
	err := c.session.eachKey(func(k store.Record) error {
		c.session.progress.Add(1)
		if !stale(k) {
			return c.ctx.Err()
		}
		return c.add(effect(k.DB, "DEL", []byte(k.Key)))
	})
	if err != nil {
		return err
	}
	if err := c.flush(); err != nil {
		return err
	}
	return c.session.update(c.ctx, func(next *store.Import) error {
		next.Copying, next.Keys, next.CompleteUntil = false, c.session.keys, max(next.CompleteUntil, began)
		return nil
	})
}

// loadLibraries replaces the cluster's libraries if they differ from the source's. It does so
// atomically unless that exceeds the work limit, which takes about 2 MiB of source code.
func (c *copier) loadLibraries() error {
	current := map[string]bool{}
	c.session.cfg.Log.View(0, func(r *store.Reader) {
		for _, code := range r.Scripts().All(store.ScriptLibrary) {
			current[code] = true
		}
	})
	effects, same := []command.Effect{effect(0, "FUNCTION", []byte("FLUSH"))}, len(current) == len(c.libraries.codes)
	for _, code := range c.libraries.codes {
		effects, same = append(effects, effect(0, "FUNCTION", []byte("LOAD"), []byte("REPLACE"), code)), same && current[string(code)]
	}
	if same {
		return nil
	}
	c.beginStep(effects...)
	if err := c.flush(); !resp.IsTooLarge(err) {
		return err
	}
	for _, e := range effects {
		c.beginStep(e)
	}
	return c.flush()
}

// librarySet collects the source's function libraries.
type librarySet struct {
	codes [][]byte
	size  int // bytes of source code
}

// add adds a library unless it is an epoch library. It fails if the libraries exceed the size
// limit.
func (s *librarySet) add(code []byte) error {
	if IsEpochLibrary(code) {
		return nil
	}
	if s.size += len(code); s.size > store.MaxScriptBytes {
		return unsupported("function library beyond the total size limit")
	}
	s.codes = append(s.codes, code)
	return nil
}

// EpochLibraryPrefix begins the names of the function libraries in which a Redis server records the
// epoch. These libraries are never imported.
const EpochLibraryPrefix = "holdfast_epoch_"

// IsEpochLibrary reports whether code is the source code of an epoch library.
func IsEpochLibrary(code []byte) bool {
	shebang, _, _ := bytes.Cut(code, []byte("\n"))
	return bytes.Contains(shebang, []byte(" name="+EpochLibraryPrefix))
}

// withoutEpoch changes effects in place so that they do not affect epoch libraries.
func withoutEpoch(effects []command.Effect) []command.Effect {
	return slices.DeleteFunc(effects, func(e command.Effect) bool {
		if len(e.Args) < 3 || !bytes.EqualFold(e.Args[0], []byte("FUNCTION")) {
			return false
		}
		switch strings.ToUpper(string(e.Args[1])) {
		case "LOAD":
			return IsEpochLibrary(e.Args[len(e.Args)-1])
		case "DELETE":
			return bytes.HasPrefix(e.Args[2], []byte(EpochLibraryPrefix))
		case "RESTORE":
			// An unreadable payload is passed on, so that FUNCTION RESTORE reports the problem.
			if codes, err := rdb.ReadFunctions(e.Args[2], store.MaxScriptBytes); err == nil {
				e.Args[2] = rdb.Functions(slices.DeleteFunc(codes, func(code string) bool { return IsEpochLibrary([]byte(code)) }))
			}
		}
		return false
	})
}

// ErrUnsupported is wrapped by the error of Survey if the peer has data that cannot be imported.
var ErrUnsupported = errors.New("the source has unsupported data")

func unsupported(what string) error { return haltf("%w: %s", ErrUnsupported, what) }

// Survey reads all data of a Redis peer without importing it, and returns an error that lists
// whatever is unsupported. If the peer's kind is Redis and the peer refuses PSYNC, the error wraps
// psyncclient.ErrRefused.
func (r *Replicator) Survey(ctx context.Context, peer primacy.Peer) error {
	const maxReasons = 30 // module names come from the source, so their number is unbounded
	var libraries librarySet
	counts, counted := map[string]int{}, false
	err := r.readAll(ctx, peer, func(rec *rdb.Record) error {
		if counted && rec.Continued { // an earlier part of the key was unsupported
			return nil
		}
		err := r.check(rec, &libraries)
		if counted = errors.Is(err, ErrUnsupported); !counted {
			return err
		}
		reason := truncate(strings.TrimPrefix(err.Error(), ErrUnsupported.Error()+": "))
		if counts[reason] == 0 && len(counts) >= maxReasons-1 {
			reason = "other"
		}
		counts[reason]++
		return nil
	})
	if err != nil || len(counts) == 0 {
		return err
	}
	var list []string
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		list = append(list, fmt.Sprintf("%d × %s", counts[reason], reason))
	}
	return unsupported(strings.Join(list, ", "))
}

// readAll calls fn with the libraries and keys of a Redis peer.
func (r *Replicator) readAll(ctx context.Context, peer primacy.Peer, fn func(rec *rdb.Record) error) error {
	if !peer.Kind.Streams() {
		return r.scanSource(ctx, peer.Kind, peer.Addr, nil, fn)
	}

	c, err := r.cfg.Server(peer.Addr).Connect(ctx)
	if err != nil {
		return err
	}
	link, err := psyncclient.Follow(ctx, c, psyncclient.Position{}, r.cfg.Memory.Budget())
	if err != nil {
		return err
	}
	defer link.Close()
	return link.Copy(r.cfg.Memory.Budget(), fn)
}

// check returns an error if a record cannot be imported. It adds a library to libraries.
func (r *Replicator) check(rec *rdb.Record, libraries *librarySet) error {
	if rec.Tombstones != nil {
		return nil
	}
	if rec.Library == nil {
		return r.commands(rec, func(command.Effect) error { return nil })
	}
	scratch := r.newScratch(nil)
	defer scratch.Close()
	if err := r.execute(scratch, withoutEpoch([]command.Effect{effect(0, "FUNCTION", []byte("LOAD"), rec.Library)})); err != nil {
		return unsupported("function library that fails to load: " + err.Error())
	}
	return libraries.add(rec.Library)
}
