package notify

import (
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/store"
)

// Invalidator reports key changes from the log to a tracking table. Only its Watching method is
// safe for concurrent use.
type Invalidator struct {
	table   *tracking.Table
	pending []tracking.Change // reused buffer
}

// NewInvalidator returns an Invalidator for table.
func NewInvalidator(table *tracking.Table) *Invalidator { return &Invalidator{table: table} }

// Watching reports whether any client has tracking enabled. It costs a single atomic load.
func (w *Invalidator) Watching() bool { return w.table.Watching() }

// Changed is called with a log unit's events after the unit is applied but before its reply is
// sent. origin is the ID of the local client that submitted the unit, or 0.
func (w *Invalidator) Changed(origin int64, events []store.Event) {
	flushed := false
	for i := range events {
		switch e := &events[i]; e.Class {
		case store.ClassFlushed:
			if !flushed {
				w.send()
				w.table.Flushed()
			}
			flushed = true
			continue
		case store.ClassMessage, store.ClassShardMessage:
			continue
		default:
			change := tracking.Change{Key: e.Key, Origin: origin}
			// A client cannot foresee these removals, even if its own command triggered them.
			if e.Class == store.ClassExpired || e.Class == store.ClassEvicted || e.ByPolicy {
				change.Origin = 0
			}
			w.pending = append(w.pending, change)
		}
		flushed = false
	}
	w.send()
}

const maxRetainedChanges = 1024

func (w *Invalidator) send() {
	if len(w.pending) > 0 {
		w.table.Changed(w.pending)
	}
	clear(w.pending)
	if w.pending = w.pending[:0]; cap(w.pending) > maxRetainedChanges {
		w.pending = nil
	}
}
