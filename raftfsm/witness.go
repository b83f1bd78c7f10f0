package raftfsm

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/store"
)

// author is a command that has changed something within an Update of the state.
type author struct {
	user, cmd string
	to        int // where its events end, and those of the next author begin
}

// witness sees what each Update of the state has changed, and which command has done it. Only a Replay
// has one.
type witness struct {
	tx      *store.Tx // of the present Update
	authors []author
	saw     func(authors []author, events []store.Event)
}

// begin prepares for an Update.
func (w *witness) begin(tx *store.Tx) { w.tx, w.authors = tx, w.authors[:0] }

// ran is called after each command. Those that a script has called come before the script.
func (w *witness) ran(c *command.Call) {
	n := w.tx.Noted()
	for len(w.authors) > 0 && w.authors[len(w.authors)-1].to > n {
		w.authors = w.authors[:len(w.authors)-1] // the script was undone
	}
	if len(w.authors) == 0 && n > 0 || len(w.authors) > 0 && w.authors[len(w.authors)-1].to < n {
		name := c.Spec.FullName()
		if c.Spec.Has(command.FlagInternal) {
			name = Imported
		}
		w.authors = append(w.authors, author{c.User, name, n})
	}
}

// ended is called after the Update with its events.
func (w *witness) ended(events []store.Event) {
	if len(events) > 0 {
		w.saw(w.authors, events)
	}
}
