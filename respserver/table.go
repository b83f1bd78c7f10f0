package respserver

import (
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/command"
)

// entry is a command with the counters that INFO commandstats and the metrics show. CONFIG
// RESETSTAT sets them to 0.
type entry struct {
	spec    *command.Spec
	name    string // as COMMAND shows it: "get", "client|list"
	lookups lookupKind
	selects bool // it is SELECT: a transaction must know the database before EXEC
	commits bool // it is EXEC: a refusal ends the transaction
	prompt  bool // it is CLIENT CACHING: it need not wait for the commands before it
	touches bool // it is TOUCH: it counts as use of a key in any case
	cluster bool // it is for clients of Redis Cluster only
	index   int  // in table.sorted, and in each tally
	layout  layout

	refusals []refusal // that concern the command

	failed, rejected atomic.Int64 // the other counts are in tallies
}

// lookupKind is how the reply of a command shows which keys were found.
type lookupKind uint8

const (
	lookupNone lookupKind = iota // not at all
	lookupOne                    // null is a miss
	lookupMany                   // one element per key, null for a miss
)

// table finds commands with their counters.
type table struct {
	*command.Table
	entries map[*command.Spec]*entry
	sorted  []*entry
}

func newTable(specs *command.Table) *table {
	t := &table{Table: specs, entries: make(map[*command.Spec]*entry)}
	for s := range specs.Each() {
		name := s.FullName()
		e := &entry{
			spec: s, name: name, lookups: lookupKindOf(s), selects: name == selectName, commits: name == execName, prompt: name == cachingName,
			touches: name == touchName, cluster: s.Group == clusterGroup, index: len(t.sorted), layout: layoutOf(s), refusals: refusalsOf(s),
		}
		t.entries[s] = e
		t.sorted = append(t.sorted, e)
	}
	return t
}

// lookupKindOf derives the kind from the key specification: only commands that return the value of
// a key show whether it was found.
func lookupKindOf(s *command.Spec) lookupKind {
	if s.Do.Route != command.RouteRead || len(s.Keys) != 1 || s.Keys[0].Flags&command.KeyAccess == 0 {
		return lookupNone
	}
	if s.Keys[0].Last == 0 {
		return lookupOne
	}
	return lookupMany
}

func (e *entry) reset() {
	e.failed.Store(0)
	e.rejected.Store(0)
}
