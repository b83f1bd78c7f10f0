package importer

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// A Redis tells its replicas commands, and not what these have changed. One command there can be
// more than an entry of the log may have or may cost, such as SUNIONSTORE of large sets, or a
// script that changes a million keys. The master executes it in a scratch store: one that has only
// the keys of the command, and shares their values. What differs there afterwards comes through the
// log in pieces, as keys that are copied do.

// scratchWork is what such a step may cost. A Redis takes about ten seconds for that.
const scratchWork = 100 * store.MaxWork

// streamApplier applies the steps of the stream.
type streamApplier struct{ *Importer }

// apply applies steps, in order and each once, whatever they cost.
func (m streamApplier) apply(ctx context.Context, steps []importStep) error {
	for {
		done, err := m.execute(ctx, steps)
		work, size := isStop(err, resp.ErrWork), isStop(err, resp.ErrEntryTooBig)
		if !work && !size {
			return err
		}
		steps = steps[done:]
		if size && len(steps) > 1 { // any of them may be the one that is too long
			err = m.apply(ctx, steps[:1])
		} else {
			err = m.executeInScratch(ctx, &steps[0])
		}
		if err != nil {
			return err
		}
		steps = steps[1:]
	}
}

// isStop reports whether a step was refused for a reason.
func isStop(err error, why resp.Error) bool {
	stop, ok := errors.AsType[stopError](err)
	return ok && stop.reason == string(why)
}

// copyAgain gives up the place in the stream, so that all keys are copied again. It returns why.
func (m streamApplier) copyAgain(ctx context.Context, why error) error {
	return errors.Join(fmt.Errorf("all keys are copied again: %w", why), m.beginCopy(ctx))
}

// beginCopy notes that the keys are a mixture from now on.
func (m streamApplier) beginCopy(ctx context.Context) error {
	return m.setPhase(ctx, store.ImportFollowing, store.ImportCopying, func(*store.Import) {})
}

// maxTogether is how many keys can change at once.
const maxTogether = 10_000

// executeInScratch applies a step that is too much for the log.
func (m streamApplier) executeInScratch(ctx context.Context, s *importStep) error {
	a, err := m.scratch(s.Effects, m.cfg.Memory.Budget())
	if err != nil {
		return err
	}
	if a == nil {
		return m.copyAgain(ctx, errors.New("one command of the Redis was too much work"))
	}
	if a.names <= maxTogether {
		if err = m.atOnce(ctx, s, a); !isStop(err, resp.ErrWork) && !isStop(err, resp.ErrEntryTooBig) {
			return err
		}
	}
	return m.inParts(ctx, s, a)
}

// gatheredAs is the name of the nth value in a database that is to change together with others.
func gatheredAs(n int) []byte { return fmt.Appendf(nil, "%s:%d", gathered, n) }

// atOnce gathers what a step has changed under other names, and then gives all of it its place. So
// the cluster never has a part of the step. If this node dies, the next master begins with the step
// again.
func (m streamApplier) atOnce(ctx context.Context, s *importStep, a *scratchStore) error {
	now, limit := m.cfg.Store.Import(), m.cfg.Settings.Config().MaxEntryBytes
	c := copier{ctx: ctx, m: m.Importer, offset: now.Offset, db: now.DB}
	last := importStep{Step: psyncclient.Step{Offset: s.Offset, DB: s.DB}, after: s.after}
	count := map[int]int{} // of the names in each database
	err := a.differences(func(r *rdb.Record) error {
		name := gatheredAs(count[r.DB])
		count[r.DB]++
		last.Effects = append(last.Effects, command.Effect{DB: r.DB, Args: [][]byte{[]byte("RENAME"), name, r.Key}})
		return r.Commands(limit, func(args [][]byte) error {
			args[1] = name
			return c.put(r.DB, args)
		})
	}, func(e command.Effect) error {
		last.Effects = append(last.Effects, e)
		return nil
	})
	if err != nil {
		return err
	}
	if err := c.flush(); err != nil {
		return err
	}
	_, err = m.execute(ctx, []importStep{last})
	return err
}

// inParts applies a step that changes too many keys for atOnce. Until it is complete the phase is
// that of a copy: if this node dies meanwhile, the next master copies all keys.
func (m streamApplier) inParts(ctx context.Context, s *importStep, a *scratchStore) error {
	if err := m.beginCopy(ctx); err != nil {
		return err
	}
	limit := m.cfg.Settings.Config().MaxEntryBytes
	c := copier{ctx: ctx, m: m.Importer, offset: m.cfg.Store.Import().Offset}
	err := a.differences(func(r *rdb.Record) error { return c.add(r, limit) }, func(e command.Effect) error { return c.put(e.DB, e.Args) })
	if err != nil {
		return err
	}
	if err := c.flush(); err != nil {
		return err
	}
	return m.setPhase(ctx, store.ImportCopying, store.ImportFollowing, func(now *store.Import) { now.Offset, now.DB = s.Offset, s.DB })
}

// scratchStore is a store with the keys of some effects.
type scratchStore struct {
	*store.Store
	names    int              // of keys in the effects, also of those that did not exist
	keys     []store.Record   // as they were before, each once
	before   uint64           // the youngest version of these
	messages []command.Effect // to subscribers
}

// scratch executes effects in a scratch store. It returns nil if that needs other keys than those
// that the effects name, is too much work even there, or makes more than limit bytes.
func (m streamApplier) scratch(effects []command.Effect, limit int64) (*scratchStore, error) {
	databases := m.cfg.Settings.Config().Databases
	a, taken := &scratchStore{Store: store.New(databases)}, map[keyName]bool{}
	for i := range effects {
		e := &effects[i]
		spec, err := m.cfg.Table.Lookup(e.Args)
		switch {
		case err != nil: // the log has not come to it: see command.Effect
			return nil, stopError{resp.ImportUnknown.With(string(e.Args[0])).Error()}
		case e.DB >= databases:
			return nil, stopError{string(resp.ErrDBIndex)}
		case spec.Publishes():
			a.messages = append(a.messages, *e)
		case !spec.Do.Logged():
		case !spec.NamesAllKeys(e.Args):
			return nil, nil //nolint:nilnil // see above
		default:
			a.take(m.cfg.Store, spec, e, taken)
		}
	}
	a.names = len(taken)
	var sys store.System
	m.cfg.Store.View(0, 0, func(r *store.Reader) { sys = r.System() }) // others wait for it, so it is short
	a.fill(sys, m.cfg.Store.Import())
	before, left := a.Used(), int64(scratchWork)
	for i := range effects {
		switch err := m.runInScratch(a, &effects[i], &left); {
		case err == resp.ErrWork, err == "" && a.Used()-before > limit: // a short command can make a long value
			return nil, nil //nolint:nilnil // see above
		case err != "":
			return nil, stopError{string(err)}
		}
	}
	return a, nil
}

// runInScratch executes one effect. left is what all may still cost. The error is "" if there is
// none.
func (m streamApplier) runInScratch(a *scratchStore, e *command.Effect, left *int64) resp.Error {
	args := command.ImportStep(a.Import().Version, command.Progress{}, *e)
	step := command.Call{Spec: m.cfg.Table.ByName(string(args[0])), Args: args}
	var reply resp.Value
	a.Update(m.cfg.Log.Now(), 0, func(tx *store.Tx) {
		tx.Spend(-*left)
		reply = step.Write(tx, command.NopObserver{})
		*left = tx.Left() - store.MaxWork
	})
	if !reply.IsError() {
		return ""
	}
	return resp.Error(reply.Bytes())
}

// keyName is a key in a database.
type keyName struct {
	db  int
	key string
}

// take notes the current keys of an effect, except those that were taken before.
func (a *scratchStore) take(from *store.Store, spec *command.Spec, e *command.Effect, taken map[keyName]bool) {
	const never = 0 // an instant at which no key has expired: the Redis may have prolonged it
	for _, at := range spec.KeysOf(nil, e.Args) {
		name := keyName{e.DB, string(e.Args[at.Pos])}
		if taken[name] {
			continue
		}
		taken[name] = true
		from.View(never, e.DB, func(r *store.Reader) {
			if e := r.Peek(e.Args[at.Pos]); e != nil {
				a.keys = append(a.keys, store.Record{DB: r.DB(), Key: e.Key(), Value: e.Value(), ExpireTime: e.ExpireTime()})
			}
		})
	}
}

// fill gives the store the keys, and the state on which commands depend.
func (a *scratchStore) fill(sys store.System, now *store.Import) {
	a.Update(0, 0, func(tx *store.Tx) {
		tx.ChangeSystem(func(s *store.System) { s.Settings, s.Level, s.HashSeed = sys.Settings, sys.Level, sys.HashSeed })
		tx.SetImport(now)
		for i := range a.keys {
			k := &a.keys[i]
			tx.BeginNested(k.DB)
			tx.Set([]byte(k.Key), k.Value, k.ExpireTime)
		}
		a.before = tx.System().Ops
	})
}

// differences calls changed with the keys that the effects have changed, and do with what else is
// to be done. It ends with the first error.
func (a *scratchStore) differences(changed func(r *rdb.Record) error, do func(e command.Effect) error) error {
	for i := range a.keys {
		k := &a.keys[i]
		gone := false
		a.View(0, k.DB, func(r *store.Reader) { gone = r.Peek([]byte(k.Key)) == nil })
		if gone {
			if err := do(command.Effect{DB: k.DB, Args: [][]byte{[]byte("DEL"), []byte(k.Key)}}); err != nil {
				return err
			}
		}
	}
	view := a.Freeze()
	defer view.Release()
	for db := range view.Databases() {
		err := view.Each(db, func(k store.Record) error {
			if k.Version <= a.before {
				return nil
			}
			return changed(&rdb.Record{DB: db, Key: []byte(k.Key), ExpireTime: k.ExpireTime, Payload: command.DumpPayload(k.Value, 0)})
		})
		if err != nil {
			return err
		}
	}
	for _, e := range a.messages { // who gets one may read the keys
		if err := do(e); err != nil {
			return err
		}
	}
	return nil
}
