package command_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/extreme"
	"github.com/holdfast/holdfast/store"
)

// The cost audit runs every command that uses the store with huge arguments, values and
// collections. It then compares the command's resource usage with the work charged. With -short it
// checks only allocated bytes; otherwise it also checks CPU time. Lua builtins are audited in
// package script. Connection and server commands are audited in package node, and the entries that
// a node proposes itself in package raftfsm.
//
// A command's cost can depend on names that it does not mention, so some fixtures consist of
// nothing but the longest names of each kind: keys, fields, members, groups, consumers, functions.

const (
	auditMany     = 500  // number of copies of a repeatable argument; Lua's unpack allows 8,000
	auditElements = 5000 // number of elements in a huge collection
	// A call is repeated within a transaction or script until it has been charged auditWork, so
	// that a small omission adds up to more than the audit's tolerance.
	auditWork              = 50_000
	minRepeats, maxRepeats = 2, 200
	// Restoring the fixtures leaves the CPU caches cold. Even on an idle machine, a trivial script
	// then takes as long as 100,000 units of work.
	coldCacheWork = 200_000

	auditLibrary = "#!lua name=audit\nredis.register_function{function_name='f', callback=function(k, a) return a end, flags={'no-writes'}}"
	auditScript  = "return ARGV"
)

// auditHuge returns the size in bytes of a huge argument, value or element. Measuring CPU time
// needs larger inputs than measuring allocations.
func auditHuge() int {
	if testing.Short() {
		return 128 << 10
	}
	return 900 << 10
}

// P7: no command uses much more memory or CPU time than it is charged for, whether it runs alone,
// in a transaction or in a script.
func TestCostAudit(t *testing.T) {
	a := newAudit(t)
	for spec := range a.table.Each() {
		if route := spec.Do.Route; route != 0 && route != command.RouteLocal {
			t.Run(spec.FullName(), func(t *testing.T) { a.command(t, spec) })
		}
	}
}

type audit struct {
	*memory
	testkit.Auditor
	generator extreme.Generator
	fixtures  map[string]store.Value // initial value of each key
	failures  int                    // of the current command
	db        int                    // database in which commands run
	system    store.System
}

// fixtureKeys returns the keys to run a command on. They depend on the command's group.
func (a *audit) fixtureKeys(spec *command.Spec) []string {
	keys := []string{"missing"}
	if !spec.HasKeys() || spec.Group == "scripting" {
		return keys
	}
	groups := map[string][]string{
		"generic": {"string", "list", "set", "hash", "sorted-set", "stream"}, "server": {"string", "hash"}, "bitmap": {"string"},
	}[spec.Group]
	for key := range a.fixtures {
		if group, _, _ := strings.Cut(key, ":"); group == spec.Group || slices.Contains(groups, group) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// auditReference is the command whose CPU time per unit of work others are compared with.
var auditReference = []string{"EVAL", "local s = 0 for i = 1, 1e5 do s = s + i % 7 end", "0"}

func newAudit(t *testing.T) *audit {
	t.Helper()
	a := &audit{memory: newPolicyMemory(t), generator: extreme.Generator{Huge: auditHuge(), Many: auditMany}}
	a.setScriptLimits(100, 0)
	a.load(t)
	huge := a.generator.HugeString()
	var payloads []string
	for _, key := range []string{"string:small", "string:huge", "list:many", "hash:many", "set:many", "sorted-set:many", "stream:many"} {
		payloads = append(payloads, string(a.do(t, "DUMP", key).Bytes()))
	}
	a.generator.Values = map[string][]string{
		"start": {"0"}, "stop": {"-1"}, "end": {"-1"}, "cursor": {"0"}, "offset": {"0"}, "index": {"0", "-1"},
		"min": {"-inf"}, "max": {"+inf"}, "radius": {"10000"},
		"width": {"10000"}, "height": {"10000"}, "encoding": {"u8"}, "operation": {"AND", "OR", "NOT", "ONE", "DIFF"},
		"pattern": {"*", "#", "string:*", "hash:small->*"}, "type": {"string"}, "ttl": {"0"},
		"serialized-value": payloads,
		"name":             {"audit"}, "prefix": {"session:"}, "path": {"@json"},
		"script": {auditScript, strings.Repeat("a=a+a ", auditHuge()/6)}, "sha1": {script.SHA1(auditScript)},
		"function": {"f"}, "library-name": {"audit"}, "rule": {"on", "~" + huge, ">" + huge},
		"function-code": {auditLibrary, auditLibrary + strings.Repeat(" local function f() a=a+a end", 100) + "--" + huge},
	}
	a.Auditor = testkit.NewAuditor(!testing.Short(), func() (testkit.Cost, int64) {
		cost, work, _ := a.execute(auditReference, 1)
		return cost, work
	})
	a.FixedWork = coldCacheWork
	return a
}

// numbered repeats argv n times, replacing %d with the repetition number.
func numbered(n int, argv ...string) (list []string) {
	for i := range n {
		for _, w := range argv {
			list = append(list, strings.ReplaceAll(w, "%d", strconv.Itoa(i)))
		}
	}
	return list
}

func (a *audit) do(t *testing.T, args ...string) resp.Value {
	t.Helper()
	reply := a.run("audit", byteArgs(args))
	if reply.IsError() {
		t.Fatalf("%s: %s", abbreviated(args), reply.Bytes())
	}
	return reply
}

// load creates the fixtures for each type: a small value, one with huge elements, one with a single
// huge element, one with many elements, and the largest one that reads must copy. Each key name is
// prefixed with the name of a command group.
func (a *audit) load(t *testing.T) {
	t.Helper()
	huge, copied := a.generator.HugeString(), strings.Repeat("1", store.MaxCopied-20)
	for group, add := range map[string][]string{
		"list": {"RPUSH", "%d"}, "set": {"SADD", "%d"}, "hash": {"HSET", "%d", "%d"},
		"sorted-set": {"ZADD", "1", "%d"}, "geo": {"GEOADD", "1.%d", "1.%d", "%d"}, "hyperloglog": {"PFADD", "%d"},
	} {
		fill := func(key string, argv []string) { a.do(t, append([]string{add[0], group + key}, argv...)...) }
		hugeElement := func(suffix string) []string {
			return append(numbered(1, add[1:len(add)-1]...), huge+suffix)
		}
		fill(":small", numbered(3, add[1:]...))
		fill(":many", numbered(auditElements, add[1:]...))
		fill(":one", hugeElement(""))
		fill(":copied", append(numbered(1, add[1:len(add)-1]...), copied))
		fill(":huge", slices.Concat(hugeElement(""), numbered(100, add[1:]...)[len(add)-1:], hugeElement("x"), hugeElement("y")))
	}
	a.do(t, "HSET", "hash:name", huge, "1")
	a.do(t, "HSET", "hash:huge", huge, "1", "1", "1."+strings.Repeat("1", auditHuge()))
	// The largest hash that is searched linearly. Any new field makes it sort its fields.
	full := strings.Repeat("1", 60) + "%d"
	a.do(t, append([]string{"HSET", "hash:full"}, numbered(collection.MaxSmallFields, full, full)...)...)
	// The largest hash that is a single block. Every change copies it and searches it for TTLs.
	a.do(t, append([]string{"HSET", "hash:flat"}, numbered(collection.MaxSmallFields, "%d", strings.Repeat("1", 27))...)...)
	a.do(t, "HEXPIRE", "hash:flat", "1000", "FIELDS", "1", "1")
	a.do(t, "COPY", "hash:many", "hash:expiring")
	a.loadStreams(t)
	a.do(t, append([]string{"HEXPIRE", "hash:expiring", "1000", "FIELDS", "1000"}, numbered(1000, "%d")...)...)
	a.do(t, "MSET", "string:small", "1", "string:huge", huge, "string:copied", copied, "string:digits", "1."+strings.Repeat("1", auditHuge()), huge, "1")
	a.do(t, "SESSION", "POLICY", "SET", "audit", "PREFIX", "session:", "OWNER", "@json", "TOMBSTONE", "1")
	a.do(t, "SCRIPT", "LOAD", auditScript)
	a.do(t, "FUNCTION", "LOAD", auditLibrary)
	name := huge[:len(huge)/3]
	a.do(t, "FUNCTION", "LOAD", "#!lua name="+name+"\nredis.register_function{function_name='"+name+"', description='"+name+"', callback=function() end}")
	a.fixtures = map[string]store.Value{}
	a.store.View(a.now, 0, func(r *store.Reader) {
		r.Scan(0, 1000, func(e *store.Entry) { a.fixtures[e.Key()] = e.Value() })
		a.system = r.System()
	})
}

// loadStreams creates the stream fixtures. Each has the groups "0" and longName. In both, the
// consumer of the same name has half of the entries pending, and the rest are not delivered yet.
func (a *audit) loadStreams(t *testing.T) {
	t.Helper()
	huge, copied := a.generator.HugeString(), strings.Repeat("1", collection.MaxRetainCopy-20)
	for key, fixture := range map[string]struct {
		entries int
		fields  []string
	}{
		"stream:small":    {4, []string{"f", "1"}},
		"stream:many":     {auditElements, []string{"f", "1"}},
		"stream:huge":     {4, []string{huge, huge}},
		"stream:copied":   {100, []string{"f", copied}},
		"stream:wide":     {100, numbered(64, "", "")},
		"stream:fields":   {4, numbered(auditElements, "", "")},
		"stream:template": {1000, []string{strings.Repeat("f", 500), ""}},
		"stream:groups":   {4, []string{"f", "1"}},
	} {
		for i := range fixture.entries {
			a.do(t, append([]string{"XADD", key, strconv.Itoa(i + 1)}, fixture.fields...)...)
		}
		for _, name := range []string{"0", longName} {
			a.do(t, "XGROUP", "CREATE", key, name, "0")
			a.do(t, "XREADGROUP", "GROUP", name, name, "COUNT", strconv.Itoa(fixture.entries/2), "STREAMS", key, ">")
		}
	}
	for _, name := range slices.Concat(numbered(900, "other%d"), numbered(100, longName[3:]+"%d")) {
		a.do(t, "XGROUP", "CREATE", "stream:groups", name, "0")
		a.do(t, "XGROUP", "CREATECONSUMER", "stream:groups", "0", name)
	}
}

var longName = strings.Repeat("n", collection.MaxStreamName)

// streamArguments are the argument values for a stream command.
func streamArguments(spec *command.Spec) map[string][]string {
	values := map[string][]string{
		"start": {"-"}, "end": {"+"}, "count": {"1000000", "1"}, "min-idle-time": {"0"}, "last-id": {"1000000"},
		"entries-added": {"1000000"}, "threshold": {"0", "1", "3"}, "group": {"0", longName}, "consumer": {"0", longName},
	}
	switch spec.Name {
	case "xadd":
		values["id"] = []string{"1000000"}
	case "xreadgroup":
		values["id"] = []string{">", "0"}
	}
	return values
}

// longKeys maps each database that holds a single key to the length of its name. The store copies
// the shorter name and shares the longer one.
var longKeys = map[int]int{2: 1024, 3: 128 << 10}

// identical reports whether two values share the same memory.
func identical(a, b store.Value) bool {
	x, y := a.Body(), b.Body()
	return a.Type() == b.Type() && x.Tree == y.Tree && len(x.Block) == len(y.Block) && (len(x.Block) == 0 || &x.Block[0] == &y.Block[0])
}

// reset restores the fixtures. It also triggers each database's one-time table allocation, so that
// this cost is not attributed to a command.
func (a *audit) reset() {
	a.update(func(tx *store.Tx) {
		missing := maps.Clone(a.fixtures)
		for db := 1; db >= 0; db-- {
			tx.Begin(db)
			tx.Set([]byte("first"), store.StringValue(nil), 0)
			tx.Scan(0, 1<<20, func(e *store.Entry) {
				if v, ok := missing[e.Key()]; db == 0 && ok && identical(v, e.Value()) && e.ExpireTime() == 0 {
					delete(missing, e.Key())
				} else {
					tx.Delete([]byte(e.Key()))
				}
			})
			tx.Set([]byte("first"), store.StringValue(nil), a.now+1000)
		}
		for key, v := range missing {
			tx.Set([]byte(key), v, 0)
		}
		if a.db != 0 {
			tx.Begin(a.db)
			tx.Set([]byte(a.generator.HugeString()[:longKeys[a.db]]), store.StringValue(nil), 0)
		}
		tx.ChangeSystem(func(s *store.System) { *s = a.system })
		_ = tx.PutShared() // recreates the table of a deleted policy
		tx.MaintainSessions()
	})
}

// execute runs a command the given number of times as one request, as a transaction would.
func (a *audit) execute(args []string, times int) (cost testkit.Cost, work int64, reply resp.Value) {
	a.reset()
	if slices.Contains(args, "append") {
		// APPEND takes constant time only when amortized, so trigger the reallocation in a call
		// that is not measured.
		a.run("audit", byteArgs([]string{"APPEND", args[len(args)-2], "x"}))
	}
	return a.measureIn(a.db, args, times)
}

// measure is like execute, but starts from the current state. It undoes the executions.
func (m *memory) measure(args []string, times int) (cost testkit.Cost, work int64, reply resp.Value) {
	return m.measureIn(0, args, times)
}

func (m *memory) measureIn(db int, args []string, times int) (cost testkit.Cost, work int64, reply resp.Value) {
	c := command.Call{DB: db, Args: byteArgs(args)}
	c.Spec, _ = m.table.Lookup(c.Args)
	m.update(func(tx *store.Tx) {
		cost = testkit.Measure(func() {
			if times == 1 {
				reply = c.Write(tx, m)
				return
			}
			tx.Begin(db)
			for i := 0; i < times && tx.Err() == nil; i++ {
				c.WriteQueued(tx, m)
			}
		})
		work = tx.Work() + tx.Reserved()
		cost.TimeOnly = max(tx.Work()-tx.Memory.Allocated(), 0)
		tx.Undo()
	})
	return cost, work, reply
}

// generatorFor returns a generator with valid argument values for a command.
func (a *audit) generatorFor(t *testing.T, spec *command.Spec) extreme.Generator {
	t.Helper()
	generator := a.generator
	switch {
	case spec.Group == "stream":
		generator.Values = streamArguments(spec)
	case strings.Contains(spec.Name, "lex"):
		huge := "[" + generator.HugeString()
		generator.Values = map[string][]string{"min": {"-", huge}, "max": {"+", huge}, "offset": {"0"}}
	case spec.FullName() == "function|restore":
		a.reset()
		generator.Values = map[string][]string{"serialized-value": {string(a.do(t, "FUNCTION", "DUMP").Bytes())}}
	}
	return generator
}

func (a *audit) command(t *testing.T, spec *command.Spec) {
	t.Helper()
	generator, succeeded := a.generatorFor(t, spec), false
	a.failures = 0
	for _, a.db = range []int{2, 3, 0} {
		if a.db != 0 && spec.HasKeys() {
			continue
		}
		for _, key := range a.fixtureKeys(spec) {
			for _, args := range generator.Calls(spec, key) {
				succeeded = spec.Accepts(len(args)) && a.call(t, spec, args) || succeeded
			}
		}
	}
	if !succeeded {
		t.Error("no generated call succeeds; add argument values so that the audit covers this command")
	}
}

// call audits one call in every way that it can be executed, and reports whether it succeeds.
func (a *audit) call(t *testing.T, spec *command.Spec, args []string) bool {
	t.Helper()
	work, reply := a.check(t, "alone", args, 1)
	if spec.Do.Check(byteArgs(args)) != nil {
		return false // rejected before it reaches the store
	}
	times := int(min(max(auditWork/max(work, 1), minRepeats), maxRepeats))
	a.check(t, "in a transaction", args, times)
	if spec.Scriptable() {
		loop := fmt.Sprintf("for i = 1, %d do redis.pcall(unpack(ARGV)) end", minRepeats)
		a.check(t, "in a script", append([]string{"EVAL", loop, "0"}, args...), 1)
	}
	if spec.Do.Logged() && !spec.Has(command.FlagDenyOOM) && !reply.IsError() {
		a.checkNoAllowance(t, spec, args)
	}
	return !reply.IsError()
}

func (a *audit) check(t *testing.T, mode string, args []string, times int) (work int64, reply resp.Value) {
	t.Helper()
	const failuresShown = 3
	cost, work, covered := a.Check(func() (cost testkit.Cost, work int64) {
		cost, work, reply = a.execute(args, times)
		return cost, work
	})
	if !covered {
		if a.failures++; a.failures <= failuresShown {
			t.Errorf("%s, %s in database %d: allocated %d bytes in %v, but was charged %d", abbreviated(args), mode, a.db, cost.Bytes, cost.CPU, work)
		}
	}
	return work, reply
}

// checkNoAllowance checks a call that is permitted when memory is low. Once the shared reserve is
// used up, it must add nothing, because clients could multiply any allowance per key or group.
func (a *audit) checkNoAllowance(t *testing.T, spec *command.Spec, args []string) {
	t.Helper()
	a.reset()
	a.update(func(tx *store.Tx) {
		before := tx.Used()
		tx.SetMemoryBudget(store.MemoryBudget{Capacity: 1 << 40, MaxData: before})
		c := command.Call{Spec: spec, DB: a.db, Args: byteArgs(args), User: acl.DefaultName, LowMemory: true}
		reply := c.Write(tx, a)
		if added := tx.Used() - before; added > 0 || strings.HasPrefix(string(reply.Bytes()), "NOPERM") {
			t.Errorf("%s added %d bytes to a full dataset: %.50q", abbreviated(args), added, reply.Bytes())
		}
		tx.Undo()
	})
}

func abbreviated(args []string) string {
	var argv []string
	for _, arg := range args[:min(len(args), 12)] {
		if len(arg) > 30 {
			arg = fmt.Sprintf("%.8q…(%d bytes)", arg, len(arg))
		}
		argv = append(argv, arg)
	}
	return fmt.Sprintf("%s (%d arguments)", strings.Join(argv, " "), len(args))
}
