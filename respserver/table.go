package respserver

import (
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// entry is a command's spec, with precomputed properties and counters.
type entry struct {
	spec        *command.Spec
	name        string // full name, such as "get" or "client|list"
	lookups     lookupKind
	isSelect    bool // SELECT switches the transaction's database as soon as the command is queued
	isExec      bool // rejecting EXEC discards the transaction
	isCaching   bool // CLIENT CACHING need not wait for earlier commands
	isTouch     bool // TOUCH updates access statistics even with NO-TOUCH
	clusterOnly bool // available only to Redis Cluster clients
	managesPeer bool // a subcommand of IMPORT or STANDBY
	index       int  // position in table.sorted and in statShard.calls
	layout      argLayout

	prechecks []precheck

	failed, rejected atomic.Int64 // the other counters are in the stat shards
}

// lookupKind describes how keyspace hits and misses are derived from a command's reply.
type lookupKind uint8

const (
	lookupNone lookupKind = iota // not counted
	lookupOne                    // the reply is null for a miss
	lookupMany                   // one element per key, null for a miss
)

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
			spec: s, name: name, lookups: lookupKindOf(s), isSelect: name == selectName, isExec: name == execName, isCaching: name == cachingName,
			isTouch: name == touchName, clusterOnly: s.Group == clusterGroup, index: len(t.sorted), layout: parseLayout(s), prechecks: prechecksFor(s),
			managesPeer: managesPeer(s),
		}
		t.entries[s] = e
		t.sorted = append(t.sorted, e)
	}
	return t
}

// lookupKindOf derives a command's lookupKind from its key spec. Only commands that return a key's
// value reveal whether the key was found.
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

type handler = func(command.Conn, [][]byte) resp.Value

const (
	flagsAnytime = command.FlagLoading | command.FlagStale
	flagsAdmin   = command.FlagAdmin | command.FlagNoScript | flagsAnytime
)

const dependsOnSubcommand = "Depends on subcommand." // complexity of container commands

func serverSpec(name string, arity int, flags command.Flags, since string, do handler) *command.Spec {
	return &command.Spec{
		Name: name, Arity: arity, Flags: flags, Since: since, Group: "server", Complexity: "O(1)", Do: command.Locally(do),
	}
}

func connectionSpec(name string, arity int, flags command.Flags, since string, do handler) *command.Spec {
	s := serverSpec(name, arity, flags, since, do)
	s.Group = "connection"
	return s
}

func withDocs(s *command.Spec, syntax, summary string) *command.Spec {
	s.Syntax, s.Summary = syntax, summary
	return s
}
