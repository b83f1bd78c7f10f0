package raftfsm_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

type discardJournal struct{}

func (discardJournal) Changed([]store.Change) {}
func (discardJournal) Lost()                  {}

// churn returns commands that leave a value for the given command group at key. The value grows and
// then shrinks, so that its layout differs from that of a restored copy.
func churn(rnd *rand.Rand, group, key string) (commands [][]string) {
	n, pad := []int{10, 70, 140, 200, 600}[rnd.IntN(5)], strings.Repeat("x", []int{0, 0, 30, 300}[rnd.IntN(4)])
	keep := []int{1, 10, 50, 100}[rnd.IntN(4)]
	grow, shrink := [][]string{{"del", key}}, [][]string(nil)
	for at, i := range rnd.Perm(n) {
		name, id := fmt.Sprint(i, pad), fmt.Sprint(at+1, "-0")
		pair := map[string][2][]string{
			"hash":       {{"hset", key, name, name}, {"hdel", key, name}},
			"list":       {{"rpush", key, name}, {"lrem", key, "1", name}},
			"set":        {{"sadd", key, name}, {"srem", key, name}},
			"sorted-set": {{"zadd", key, fmt.Sprint(i), name}, {"zrem", key, name}},
			"stream":     {{"xadd", key, id, "f", name}, {"xdel", key, id}},
			"string":     {{"append", key, name}, {"setrange", key, fmt.Sprint(i), "y"}},
		}[group]
		if pair[0] == nil {
			return churn(rnd, []string{"hash", "list", "set", "sorted-set", "stream", "string"}[rnd.IntN(6)], key)
		}
		if grow = append(grow, pair[0]); rnd.IntN(100) >= keep {
			shrink = append(shrink, pair[1])
		}
	}
	return append(grow, shrink...)
}

// charges runs commands as one transaction and returns the work and memory charged after each.
func charges(st *store.Store, table *command.Table, commands ...[]string) (list [][5]int64) {
	st.Update(wall, 1, func(tx *store.Tx) {
		tx.Begin(0)
		for _, words := range commands {
			var c command.Call
			for _, w := range words {
				c.Args = append(c.Args, []byte(w))
			}
			var err error
			if c.Spec, err = table.Lookup(c.Args); err == nil && c.Spec.Do.Route != command.RouteLocal {
				c.WriteQueued(tx, command.NopObserver{})
			}
			list = append(list, [5]int64{tx.Work(), tx.Reserved(), tx.Memory.Allocated(), tx.HeldBytes(), tx.Memory.Replies()})
		}
	})
	return list
}

// A transaction is charged the same work and memory on a node that has a journal and a frozen view
// as on one that has just restored a snapshot. Otherwise only one of them might roll it back (P6).
func TestChargesAreTheSameOnAllNodes(t *testing.T) {
	table, rounds := dataTable(t), 1000
	if testing.Short() {
		rounds = 100
	}
	old, restored := newFSMWithTable(t, table), newFSMWithTable(t, table)
	old.apply(1, raftfsm.EstablishEntry(wall, "c1", settings))
	old.store.StartJournal(discardJournal{}, func() {}).Release()
	d := dice.New(1).All()
	for round := range rounds {
		commands := d.Commands(4)
		if round%4 == 0 {
			commands = d.StreamCommands(8)
			charges(old.store, table, []string{"flushall"})
		}
		for _, words := range commands {
			if spec := table.ByName(strings.ToLower(words[0])); spec != nil && len(words) > 1 && d.IntN(3) == 0 {
				charges(old.store, table, churn(d.Rand, spec.Group, words[1])...)
				commands = append(commands, []string{"dump", words[1]})
			}
		}
		if err := restored.restore(old.snapshot()); err != nil {
			t.Fatal(err)
		}
		view := old.store.Freeze()
		want, got := charges(old.store, table, commands...), charges(restored.store, table, commands...)
		view.Release()
		if !slices.Equal(got, want) {
			t.Fatalf("%.40q was charged %v, but %v after a restore", commands, want, got)
		}
	}
}
