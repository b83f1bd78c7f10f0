//go:build !race

package primacy_test

import (
	"errors"
	"slices"

	"github.com/holdfast/holdfast/store/primacy"
)

// This file holds the operator commands of the import model.

// polled applies the poll that precedes a command. The round's actions may all have failed.
func (w *importWorld) polled(i side) primacy.Source {
	source := w.observe(i)
	w.report(i, source)
	return source
}

func (w importWorld) follow(i side, to importMoves) {
	c, source := &w.importers[i], w.polled(i)
	what := "import start"
	e := primacy.Follow{
		Peer: redisPeer, Epoch: source.Epoch, Writable: !source.Fenced, Discard: c.unused,
		Paired: source.Holder == primacy.HeldBySelf, Taken: source.Holder == primacy.HeldByOther,
	}
	_, err := step(&w.importers[i].State, e)
	if errors.Is(err, primacy.ErrUnreplicated) {
		what, e.Discard, c.hasWrite, c.liable = "import start --discard", true, false, false
		_, err = step(&w.importers[i].State, e)
	}
	if err == nil {
		c.unused, c.doubt = false, settled
		to(move{remote, i.String(), what}, w)
	}
}

func (w importWorld) cutover(i side, to importMoves) {
	try := func(w importWorld, label move, e primacy.Promote) {
		_, err := step(&w.importers[i].State, e)
		if errors.Is(err, primacy.ErrLoss) {
			label.what, e.AcceptLoss = label.what+" --accept-loss", true
			_, err = step(&w.importers[i].State, e)
			w.force(i)
		}
		if err == nil {
			to(label, w)
		}
	}
	try(w, move{local, i.String(), "(Redis is unreachable) import cutover"}, primacy.Promote{})
	try(w, move{fault, i.String(), "(access is denied) import cutover"}, primacy.Promote{Reach: primacy.Denied, AcceptLoss: true})
	open := !w.polled(i).Fenced
	for _, halted := range []bool{false, true} {
		try(w, move{remote, i.String(), "import cutover"}, primacy.Promote{Reach: primacy.Reached, Paired: open, Active: open, Halted: halted})
	}
}

// rollback excludes the case that the other cluster has missed this cluster's entire cutover while
// it was the primary or had actions pending. Reverse erases the record that tells their fences
// apart.
func (w importWorld) rollback(i side, to importMoves) {
	if other := &w.importers[1-i]; other.round.active() || other.Phase == primacy.Primary || other.Phase == primacy.Releasing {
		return
	}
	if next := w; w.importers[i].Phase == primacy.Standalone && w.importers[i].doubt == settled {
		next.reverse(i, false)
		to(move{remote, "Redis", "is made a replica by hand"}, next)
	}
	e := primacy.Rollback{Peer: redisPeer, Source: w.polled(i)}
	if actions, _ := step(&w.importers[i].State, e); !slices.Contains(actions, primacy.Reverse) {
		return
	}
	w.reverse(i, false)
	to(move{fault, i.String(), "import rollback is interrupted"}, w)
	w.reverse(i, true)
	e.CaughtUp = true
	w.acknowledge(i, func(_ move, w importWorld) {
		step(&w.importers[i].State, e)
		to(move{fault, i.String(), "import rollback, with the write acknowledged after Reverse"}, w)
	})
	step(&w.importers[i].State, e)
	to(move{remote, i.String(), "import rollback"}, w)
}

func (w importWorld) localCommands(i side, to importMoves) {
	name := i.String()
	if w := w; accepts(&w.importers[i].State, primacy.Stop{}) {
		w.importers[i].hasWrite = false
		to(move{local, name, "import abort"}, w)
	}
	if w := w; accepts(&w.importers[i].State, primacy.Dissolve{}) {
		to(move{local, name, "import finish"}, w)
	}
	if w := w; accepts(&w.importers[i].State, primacy.Fence{}) {
		to(move{local, name, "standby fence"}, w)
	}
	switch {
	case accepts(&w.importers[i].State, primacy.Unfence{}):
		to(move{local, name, "standby unfence"}, w)
	case accepts(&w.importers[i].State, primacy.Unfence{AcceptLoss: true}):
		w.force(i)
		to(move{local, name, "standby unfence --accept-loss"}, w)
	}
}
