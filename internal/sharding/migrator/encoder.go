package migrator

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Limits on one step, which blocks the target's clients for a few milliseconds.
const (
	stepBytes = 256 << 10
	stepArgs  = 4096
)

// encoder turns keys and writes into steps. Staged keys are hidden, so a step may end anywhere.
type encoder struct {
	store     *store.Store
	send      func(records []byte, effects []string) error
	translate func(c *store.Change)
	key       string // of the change that is being encoded
	err       error  // the first error, after which nothing is sent

	// The pending step.
	records []byte
	effects []string
	size    int // bytes in effects
}

func newEncoder(st *store.Store, send func(records []byte, effects []string) error) *encoder {
	e := &encoder{store: st, send: send}
	e.translate = psyncserver.Translator(e.command)
	return e
}

// snapshot sends the keys and tombstones that a view has in the given slots.
func (e *encoder) snapshot(ctx context.Context, view *store.Frozen, slots slotmap.Set) error {
	if view.Unloaded() {
		return errReplaced
	}
	for record := range view.Sessions().TombstoneRecords(slots) {
		e.reserve(len(record))
		e.records = append(e.records, record...)
	}
	e.err = cmp.Or(e.err, view.EachInSlots(slots, func(rec store.Record) error {
		e.change(&store.Change{Kind: store.SetKey, Key: rec.Key, Value: rec.Value, ExpireTime: rec.ExpireTime})
		return cmp.Or(e.err, ctx.Err())
	}))
	e.flush()
	return e.err
}

// changes sends the writes that j has collected so far.
func (e *encoder) changes(j *journal) error {
	list, err := j.take()
	for i := range list {
		e.change(&list[i])
	}
	e.flush()
	return cmp.Or(err, e.err)
}

func (e *encoder) change(c *store.Change) {
	if e.key = c.Key; c.Kind == store.SetKey && e.valueInParts([]byte(c.Key), c.Value) {
		c.Kind, c.OldExpireTime = store.EditedKey, 0
	}
	e.translate(c)
	if e.records = store.AppendSessionRecords(e.records, e.store, c.Key); c.Kind == store.MovedKey {
		e.records = store.AppendSessionRecords(e.records, e.store, c.Text)
	}
}

// valueInParts writes a value without a TTL, and reports whether it did. It handles the values
// that a standby receives as one command, which might not fit in a log entry.
func (e *encoder) valueInParts(key []byte, v store.Value) bool {
	switch {
	case v.Type() == store.TypeStream:
		rec := rdb.Record{Key: key, Payload: command.DumpPayload(v, 0)}
		e.err = cmp.Or(e.err, rec.Commands(math.MaxInt32, func(args [][]byte) error {
			e.command(string(args[0]), args[1:]...)
			return e.err
		}))
	case v.Type() == store.TypeString && len(v.Bytes()) > stepBytes:
		e.command("DEL", key)
		for part := range slices.Chunk(v.Bytes(), stepBytes) {
			e.command("APPEND", key, part)
		}
	default:
		return false
	}
	return true
}

func (e *encoder) command(name string, args ...[]byte) {
	size := 0
	for _, arg := range args {
		size += len(arg)
	}
	if e.reserve(size); e.err != nil {
		return
	}
	if e.effects, e.size = command.AppendStaged(e.effects, name, args), e.size+size; size > stepBytes {
		if e.flush(); e.err != nil { // the target's max-entry-bytes may be too low
			e.err = fmt.Errorf("cannot copy a value of %d bytes in slot %d: %w", size, slotmap.SlotOf(e.key), e.err)
		}
	}
}

// reserve sends the pending step if it has no room for the given number of bytes.
func (e *encoder) reserve(size int) {
	if e.size+len(e.records)+size > stepBytes || len(e.effects) >= stepArgs {
		e.flush()
	}
}

func (e *encoder) flush() {
	if e.err == nil && len(e.records)+len(e.effects) > 0 {
		e.err = e.send(e.records, e.effects)
	}
	e.records, e.effects, e.size = e.records[:0], e.effects[:0], 0
}
