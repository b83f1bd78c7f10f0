package importer

import (
	"context"
	"errors"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/store"
)

// emptying are the commands that remove what a copy replaces.
func emptying() []command.Effect {
	return []command.Effect{{Args: [][]byte{[]byte("FLUSHALL")}}, {Args: [][]byte{[]byte("FUNCTION"), []byte("FLUSH")}}}
}

// copy takes over all keys, as they were at some moment after began (ms of cluster time). Those of
// an earlier copy stay until the new one is complete: a standby may be needed at any moment.
func (m *Importer) copy(ctx context.Context, link *psyncclient.Link, began int64) error {
	complete := m.complete.Swap(0)
	err := m.change(ctx, func(now *store.Import) error {
		switch {
		case now.Phase == store.ImportFenced:
			return errors.New("all keys are sent again, so the cut-over must end first")
		case !now.IsFollowing():
			return errImportEnded
		}
		if now.CompleteUntil != 0 { // otherwise this node remembers another import
			now.CompleteUntil = max(now.CompleteUntil, complete)
		}
		if !link.Changes { // from now on the keys are a mixture
			now.Standby.Mark = ""
		}
		now.Phase, now.Keys = store.ImportCopying, 0
		now.ReplicationID, now.Offset, now.DB = link.Position().History, link.Position().Offset, 0
		return nil
	})
	if err != nil {
		return err
	}
	var before uint64 // the youngest version of an earlier copy
	m.cfg.Store.View(0, 0, func(r *store.Reader) { before = r.System().Ops })
	c := copier{ctx: ctx, m: m, offset: link.Position().Offset}
	libraries := librarySet{}
	limit := m.cfg.Settings.Config().MaxEntryBytes
	if err := link.Copy(limit, func(r *rdb.Record) error {
		if r.Library != nil {
			return libraries.add(r.Library)
		}
		c.keys++
		return c.add(r, limit)
	}); err != nil {
		return err
	}
	if err := c.flush(); err != nil {
		return err
	}
	if err := m.load(ctx, &libraries, c.offset); err != nil {
		return err
	}
	if err := c.deleteStale(before, link); err != nil {
		return err
	}
	return m.setPhase(ctx, store.ImportCopying, store.ImportFollowing, func(now *store.Import) { now.CompleteUntil = began })
}

// copier gathers the keys of a copy into steps.
type copier struct {
	ctx    context.Context
	m      *Importer
	offset int64 // of the copy
	db     int   // that is selected there
	keys   int64 // so far; the caller counts them
	steps  []importStep
	size   int // of the last step, in bytes
	total  int // of all steps
}

// Limits of a copy. A step holds up clients for some milliseconds at most.
const (
	stepEffects = 64
	stepBytes   = 128 << 10
	copySteps   = 16 // that are submitted together, unless there is a long value
)

func (c *copier) add(r *rdb.Record, limit int64) error {
	if r.Unsupported != "" {
		return stopError{"the Redis has a key that cannot be taken: " + r.Unsupported}
	}
	var first [][]byte
	n := 0
	err := r.Commands(limit, func(args [][]byte) error {
		switch n++; n {
		case 1:
			first = args
			return nil
		case 2:
			first[1] = gathered
			if err := c.put(r.DB, first); err != nil {
				return err
			}
		}
		args[1] = gathered
		return c.put(r.DB, args)
	})
	switch {
	case err != nil:
		return err
	case n == 1:
		return c.put(r.DB, first)
	}
	return c.put(r.DB, [][]byte{[]byte("RENAME"), gathered, r.Key})
}

// gathered is the key of a large collection until all of it is copied. So the one of an earlier
// copy stays whole until then.
var gathered = []byte("holdfast:gathered")

// put adds a command to the steps. When there are enough of them, they are executed.
func (c *copier) put(db int, args [][]byte) error {
	size := 0
	for _, a := range args {
		size += len(a)
	}
	last := len(c.steps) - 1
	if last < 0 || len(c.steps[last].Effects) == stepEffects || c.size+size > stepBytes {
		if len(c.steps) == copySteps || c.total+size > copySteps*stepBytes {
			if err := c.flush(); err != nil {
				return err
			}
		}
		c.steps, c.size = append(c.steps, importStep{Step: psyncclient.Step{Offset: c.offset, DB: c.db}, after: c.offset}), 0
		last = len(c.steps) - 1
	}
	s := &c.steps[last]
	s.Effects, s.keys = append(s.Effects, command.Effect{DB: db, Args: args}), c.keys
	c.size += size
	c.total += size
	return nil
}

func (c *copier) flush() error {
	_, err := c.m.execute(c.ctx, c.steps)
	c.steps, c.total = nil, 0
	return err
}
