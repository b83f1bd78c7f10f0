package raftfsm

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/store"
)

// author is a command that produced events within a store update.
type author struct {
	user, cmd string
	to        int // index just past the command's last event
}

// changeTracker attributes the events of each store update to commands. Only Replay uses it.
type changeTracker struct {
	tx      *store.Tx // the current update
	authors []author
	report  func(authors []author, events []store.Event)
}

func (w *changeTracker) begin(tx *store.Tx) { w.tx, w.authors = tx, w.authors[:0] }

// ran is called after each command. Commands run by a script are reported before the script itself.
func (w *changeTracker) ran(c *command.Call) {
	n := w.tx.EventCount()
	for len(w.authors) > 0 && w.authors[len(w.authors)-1].to > n {
		w.authors = w.authors[:len(w.authors)-1] // the script was rolled back
	}
	if len(w.authors) == 0 && n > 0 || len(w.authors) > 0 && w.authors[len(w.authors)-1].to < n {
		name := c.Spec.FullName()
		if c.Spec.Has(command.FlagInternal) {
			name = Imported
		}
		w.authors = append(w.authors, author{c.User, name, n})
	}
}

func (w *changeTracker) end(events []store.Event) {
	if len(events) > 0 {
		w.report(w.authors, events)
	}
}
