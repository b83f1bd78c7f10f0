package replicator

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// Redis replicates commands rather than their results. A single step can therefore exceed the size
// or work limit of a log entry; examples are SUNIONSTORE of large sets and a script that changes a
// million keys. The master executes such a step in a scratch store, which holds only the step's
// keys and shares their values. It then stages the changed keys and renames them in one step. If
// even that is impossible, it starts a full sync.

const (
	// scratchWork is the work limit in a scratch store. Redis needs about ten seconds for that
	// much.
	scratchWork = 10_000 * store.WorkPerMilli
	// maxStagedKeys and stagedKeyBytes limit the number of staged keys, so that one log entry can
	// always delete them.
	maxStagedKeys  = 100_000
	stagedKeyBytes = 64
)

var errTooExpensive = errors.New("a command or transaction from the source is too expensive to execute")

// apply applies steps in order and exactly once each, whatever their cost.
func (s *session) apply(ctx context.Context, steps []psyncclient.Step) error {
	for {
		applied, err := s.commit(ctx, steps...)
		if !resp.IsTooLarge(err) {
			return err
		}
		steps = steps[applied:]
		if errors.Is(err, resp.ErrEntryTooBig) && len(steps) > 1 { // any step may be the oversized one
			err = s.apply(ctx, steps[:1])
		} else {
			err = s.applyOversized(ctx, steps[0])
		}
		if err != nil {
			return err
		}
		steps = steps[1:]
	}
}

// requireFullSync gives up the stream position and returns an error that explains why.
func (s *session) requireFullSync(ctx context.Context, cause error) error {
	err := s.update(ctx, func(next *store.Import) error { next.Copying = true; return nil }, s.deleteStaged()...)
	return errors.Join(fmt.Errorf("a full sync is required: %w", cause), err)
}

// applyOversized applies a step that exceeds the limits of a log entry.
func (s *session) applyOversized(ctx context.Context, step psyncclient.Step) error {
	written, rest, err := s.executeInScratch(step.Effects)
	if err == nil {
		step.Effects = rest
		err = s.applyStaged(ctx, written, step)
	}
	if errors.Is(err, errTooExpensive) || resp.IsTooLarge(err) {
		return s.requireFullSync(ctx, errTooExpensive)
	}
	return err
}

// applyStaged writes the values to staged keys and then renames them all as part of the final step.
// If it is interrupted, the original step has had no effect, and the next session repeats it.
func (s *session) applyStaged(ctx context.Context, written []store.Record, final psyncclient.Step) error {
	if int64(len(written)) > min(maxStagedKeys, s.cfg.Settings.Config().MaxEntryBytes/stagedKeyBytes) {
		return errTooExpensive
	}
	c := s.newCopier(ctx)
	var renames []command.Effect
	staged := map[int]int{} // number of staged keys by database
	for _, k := range written {
		key := stagedKey(staged[k.DB])
		staged[k.DB]++
		renames = append(renames, effect(k.DB, "RENAME", key, []byte(k.Key)))
		if err := s.commands(serialize(k, key), c.add); err != nil {
			return err
		}
	}
	if err := c.flush(); err != nil {
		return err
	}
	final.Effects = append(renames, final.Effects...)
	_, err := s.commit(ctx, final)
	return err
}

// serialize returns a record that stores k's value and expire time under the given key.
func serialize(k store.Record, key []byte) *rdb.Record {
	return &rdb.Record{DB: k.DB, Key: key, ExpireTime: k.ExpireTime, Payload: command.DumpPayload(k.Value, 0)}
}

type dbKey struct {
	db  int
	key string
}

// peek returns a key's record and size in bytes, or zero values if the key does not exist. Expired
// keys are included, because the source may extend their TTLs.
func peek(data *store.Store, name dbKey) (k store.Record, size int64) {
	data.View(0, name.db, func(r *store.Reader) {
		if e := r.Peek([]byte(name.key)); e != nil {
			k, size = store.Record{DB: name.db, Key: e.Key(), Value: e.Value(), ExpireTime: e.ExpireTime(), Version: e.Version()}, e.Size()
		}
	})
	return k, size
}

// executeInScratch executes effects in a scratch store. It returns the keys that they wrote, and
// the rest of their result: deletions, followed by messages. It returns errTooExpensive if the
// effects access keys that they do not name, or exceed scratchWork or the memory budget.
func (r *Replicator) executeInScratch(effects []command.Effect) (written []store.Record, rest []command.Effect, err error) {
	names, messages, err := r.analyze(effects)
	if err != nil {
		return nil, nil, err
	}
	scratch := r.newScratch(names)
	defer scratch.Close()
	loaded := scratch.Ops()
	if err := r.execute(scratch, effects); err != nil {
		return nil, nil, err
	}
	for name := range names {
		switch k, size := peek(scratch, name); {
		case size == 0:
			rest = append(rest, effect(name.db, "DEL", []byte(name.key)))
		case !k.ChangedSince(loaded):
		case size > r.cfg.Memory.Budget(): // each value is serialized whole
			return nil, nil, errTooExpensive
		default:
			written = append(written, k)
		}
	}
	return written, append(rest, messages...), nil // a subscriber may read the keys
}

// analyze returns the keys that effects name and the messages that they publish.
func (r *Replicator) analyze(effects []command.Effect) (names map[dbKey]bool, messages []command.Effect, err error) {
	names = map[dbKey]bool{}
	for _, e := range effects {
		switch spec, err := r.cfg.Table.Lookup(e.Args); {
		case e.IsShardState():
			return nil, nil, errTooExpensive
		case err != nil:
			return nil, nil, haltError{resp.ImportUnknown.With(string(e.Args[0]))}
		case e.DB >= r.cfg.Settings.Config().Databases:
			return nil, nil, haltError{resp.ErrDBIndex}
		case spec.Publishes():
			messages = append(messages, e)
		case !spec.Do.Logged():
		case !spec.NamesAllKeys(e.Args):
			return nil, nil, errTooExpensive
		default:
			for _, at := range spec.KeysOf(nil, e.Args) {
				names[dbKey{e.DB, string(e.Args[at.Pos])}] = true
			}
		}
	}
	return names, messages, nil
}

// newScratch returns a store with the named keys and the system state on which commands depend.
func (r *Replicator) newScratch(names map[dbKey]bool) *store.Store {
	var sys store.System
	r.cfg.Store.View(0, 0, func(view *store.Reader) { sys = view.System() })
	syncing := &primacy.State{Phase: primacy.Syncing}
	if sys.Primacy != nil { // nil while a source is being checked
		syncing.Peer = sys.Primacy.Peer
	}
	scratch := store.New(r.cfg.Settings.Config().Databases)
	scratch.Update(0, 0, func(tx *store.Tx) {
		tx.ChangeSystem(func(own *store.System) {
			own.Settings, own.Level, own.HashSeed = sys.Settings, sys.Level, sys.HashSeed
		})
		tx.SetPrimacy(syncing)
		tx.SetImport(&store.Import{})
		for name := range names {
			if k, size := peek(r.cfg.Store, name); size > 0 {
				tx.BeginNested(k.DB)
				tx.Set([]byte(k.Key), k.Value, k.ExpireTime)
			}
		}
	})
	return scratch
}

// execute applies effects to a scratch store.
func (r *Replicator) execute(scratch *store.Store, effects []command.Effect) error {
	limit, work := scratch.Used()+r.cfg.Memory.Budget(), int64(scratchWork)
	for _, e := range effects {
		args := command.ImportStep(scratch.Import().Version, command.Progress{}, e)
		call := command.Call{Spec: r.cfg.Table.ByName(string(args[0])), Args: args}
		var reply resp.Value
		scratch.Update(r.cfg.Log.Now(), 0, func(tx *store.Tx) {
			tx.Extend(work - tx.Left())
			reply = call.Write(tx, command.NopObserver{})
			work -= tx.Work()
		})
		switch {
		case reply.IsError() && !resp.IsTooLarge(resp.Error(reply.Bytes())):
			return haltError{resp.Error(reply.Bytes())}
		case reply.IsError(), work < 0, scratch.Used() > limit: // a short command can create a large value
			return errTooExpensive
		}
	}
	return nil
}
