package raftfsm_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

func dataTable(tb testing.TB) *command.Table {
	tb.Helper()
	table, err := command.Join(command.DataSpecs())
	if err != nil {
		tb.Fatal(err)
	}
	return table
}

// templates are commands in which %k is a key, %n a number, %v a value, %t a timestamp and %m a
// list of elements. %h, %l, %s and %z are keys that usually hold a hash, list, set and sorted set.
var templates = strings.Split(`set %k %v|set %k %v px %n|set %k %v pxat %t get|set %k %v nx|set %k %v keepttl xx
setex %k %n %v|psetex %k %n %v|setnx %k %v|getset %k %v|mset %k %v %k %v|msetnx %k %v %k %v
incr %k|decrby %k %n|incrbyfloat %k 1.5|getdel %k|getex %k px %n|getex %k persist|append %k %v
setrange %k %n %v|del %k %k|unlink %k|expire %k %n|pexpire %k %n gt|pexpireat %k %t|persist %k
rename %k %k|renamenx %k %k|copy %k %k replace|copy %k %k db 1|move %k 1|swapdb 0 1|flushdb|flushall
hset %h %m|hset %h %n %v|hdel %h %m|hincrby %h f %n|rpush %l %m|lpush %l %v|lpop %l %n|rpop %l|lmove %l %l left right
sadd %s %m|srem %s %m|spop %s %n|smove %s %s %n|sunionstore %s %s %s|zadd %z %m|zadd %z incr %n %n|zrem %z %m|zpopmin %z %n
hpexpire %h %n fields 2 %n %n|hpersist %h fields 1 %n|hgetdel %h fields 1 %n
hgetall %h|lpop %l|smembers %s|zrange %z 0 -1|hlen %h
get %k|mget %k %k|strlen %k|getrange %k 0 %n|exists %k|type %k|pttl %k|dbsize`, "\n")

func randomWrite(tb testing.TB, table *command.Table, rnd *rand.Rand, now int64) command.Request {
	tb.Helper()
	for {
		if r := randomRequest(tb, table, rnd, now); r.Spec.Do.Route != command.RouteRead {
			return r
		}
	}
}

func randomRequest(tb testing.TB, table *command.Table, rnd *rand.Rand, now int64) command.Request {
	tb.Helper()
	line := templates[rnd.IntN(len(templates))]
	all := strings.Split(line, "|")
	var args [][]byte
	for w := range strings.FieldsSeq(all[rnd.IntN(len(all))]) {
		switch w {
		case "%k":
			w = fmt.Sprint(string("kkkhlsz"[rnd.IntN(7)]), rnd.IntN(2))
		case "%h", "%l", "%s", "%z":
			w = fmt.Sprint(w[1:], rnd.IntN(2))
		case "%m":
			for range 2 * rnd.IntN(40) {
				args = append(args, strconv.AppendInt(nil, rnd.Int64N(200), 10))
			}
			args = append(args, strconv.AppendInt(nil, rnd.Int64N(200), 10))
			w = fmt.Sprint(rnd.IntN(200))
		case "%n":
			w = fmt.Sprint(1 + rnd.IntN(300))
		case "%v":
			w = strings.Repeat(fmt.Sprint(rnd.IntN(100)), 1+rnd.IntN(40))
		case "%t":
			w = fmt.Sprint(now + rnd.Int64N(500) - 50)
		}
		args = append(args, []byte(w))
	}
	spec, err := table.Lookup(args)
	if err != nil {
		tb.Fatalf("%q: %v", args, err)
	}
	if err := spec.Do.Check(args); err != nil {
		tb.Fatalf("%q: %v", args, err)
	}
	return command.Request{Call: command.Call{Spec: spec, DB: rnd.IntN(2), Args: args}}
}

// newFSMWithTable returns an FSM that uses the real commands in table.
func newFSMWithTable(tb testing.TB, table *command.Table) *rig {
	tb.Helper()
	r := newFSM(tb)
	r.fsm = raftfsm.New(raftfsm.Config{
		Store: r.store, Lookup: table.ByName, Clock: r.clock, Log: quiet(), Sink: r.sink,
		Fatal: func(err error) { r.fatal = err },
		Called: func(int64, *command.Call, resp.Value, int64) {
			if r.called != nil {
				r.called()
			}
		},
	})
	return r
}

// For all data commands, the state is byte-identical whether or not an entry's bytes are
// overwritten after it is applied, and whether or not snapshots are restored along the way (P6).
func TestCommandsCopyRetainedArguments(t *testing.T) {
	table := dataTable(t)
	rnd := testkit.Rand(t)
	plain, scribbled, restored := newFSMWithTable(t, table), newFSMWithTable(t, table), newFSMWithTable(t, table)
	now := int64(wall)
	for index := uint64(2); index <= 600; index++ {
		now += rnd.Int64N(60)
		var reqs []command.Request
		for range 1 + rnd.IntN(5) {
			reqs = append(reqs, randomWrite(t, table, rnd, now))
		}
		data := raftfsm.Entry(now, index, reqs...)
		for _, r := range []*rig{plain, restored} {
			if err := r.fsm.Apply(&raft.Log{Index: index, Term: 1, Data: data}); err != nil {
				t.Fatal(err)
			}
		}
		mine := bytes.Clone(data)
		scribbled.fsm.Apply(&raft.Log{Index: index, Term: 1, Data: mine})
		for i := range mine {
			mine[i] = '!'
		}
		if rnd.IntN(40) == 0 {
			if err := restored.restore(restored.snapshot()); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := plain.snapshot()
	if !bytes.Equal(scribbled.snapshot(), want) {
		t.Error("the state aliases entries")
	}
	if !bytes.Equal(restored.snapshot(), want) || restored.fsm.Digest() != plain.fsm.Digest() {
		t.Error("the restored state differs")
	}
	if n := plain.fsm.Stats().Panics; n != 0 {
		t.Errorf("%d panics", n)
	}
}

// Entries identify commands by canonical name, so lookup by that name must work for every read and
// write command.
func TestCommandsAreFoundByCanonicalName(t *testing.T) {
	table := dataTable(t)
	n := 0
	for spec := range table.Each() {
		if spec.Do.Apply == nil && spec.Do.Read == nil {
			continue
		}
		n++
		if table.ByName(spec.FullName()) != spec {
			t.Errorf("%s is not found by its name", spec.FullName())
		}
	}
	if n < 40 {
		t.Errorf("only %d commands", n)
	}
}

// Replies stay valid after Raft reuses the entry's memory.
func TestRepliesDoNotAliasEntry(t *testing.T) {
	table := dataTable(t)
	r := newFSMWithTable(t, table)
	overwrite := &overwriting{fsm: r.fsm}
	r.runOver(overwrite)
	r.establish(1)
	rnd := rand.New(rand.NewPCG(3, 4))
	other := newFSMWithTable(t, table)
	other.run()
	other.establish(1)
	for range 300 {
		var a, b []command.Request
		for range 4 {
			q := randomRequest(t, table, rnd, r.fsm.Now())
			a, b = append(a, q), append(b, q)
		}
		want := outcomes(other.submit(b...))
		wantOutcomes(t, r.submit(a...), want...)
		r.clock.Advance(10 * time.Millisecond)
		other.clock.Advance(10 * time.Millisecond)
	}
}

// overwriting wraps an FSM and overwrites each entry after it is applied.
type overwriting struct{ fsm *raftfsm.FSM }

func (o *overwriting) Apply(l *raft.Log) any {
	reply := o.fsm.Apply(l)
	for i := range l.Data {
		l.Data[i] = '!'
	}
	return reply
}

// A read inside a transaction, even RANDOMKEY, has the same effect on expired keys on every node,
// regardless of the reads that the node served before (P6).
func TestReadsInTransactionsAreDeterministic(t *testing.T) {
	table := dataTable(t)
	reader, idle := newFSMWithTable(t, table), newFSMWithTable(t, table)
	random := command.Request{Call: command.Call{Spec: table.ByName("randomkey"), Args: [][]byte{[]byte("randomkey")}}}
	var reqs []command.Request
	for i := range 200 {
		reqs = append(reqs, requestWithNumber(t, table, fmt.Sprintf("set k%d v pxat", i), wall+1000+int64(i)%2*100_000))
	}
	for _, r := range []*rig{reader, idle} {
		r.apply(1, raftfsm.Entry(wall, 1, reqs...))
	}
	for range 5 { // only one node serves reads
		reader.fsm.View(0, func(rd *store.Reader) { random.Spec.Do.Read(rd, random.Args) })
	}
	for _, r := range []*rig{reader, idle} {
		r.apply(2, raftfsm.Entry(wall+2000, 7, transaction(nil, random, random, random, random)))
	}
	if reader.fsm.Digest() != idle.fsm.Digest() {
		t.Fatal("RANDOMKEY removed different keys on a node that had served reads")
	}
}

// KEYS does not list a key that a read on the same node has reported as expired (P4). A replica
// hides the key as soon as it expires by cluster time. The master hides it once the removal is
// committed, because reads on the master wait for that commit.
func TestKeysOmitsKeysHiddenAsExpired(t *testing.T) {
	table := dataTable(t)
	keys := table.ByName("keys")
	list := func(r *rig) string {
		f := r.fsm.Freeze()
		defer f.Release()
		return wire(keys.Do.Frozen(f, 0, [][]byte{[]byte("keys"), []byte("*")}))
	}
	r := newFSMWithTable(t, table)
	r.apply(1, raftfsm.EstablishEntry(wall, "c1", settings))
	end := r.fsm.Now() + 1000
	set := requestWithNumber(t, table, "set k v pxat", end)
	r.apply(2, raftfsm.Entry(r.fsm.Now(), 1, set))
	if got := list(r); got != "*1\r\n$1\r\nk\r\n" {
		t.Fatalf("before expiration: %q", got)
	}
	r.clock.Advance(time.Second)
	if r.value("k") != null {
		t.Fatal("the replica returns an expired key")
	}
	if got := list(r); got != "*0\r\n" {
		t.Errorf("the replica lists a key that it has hidden: %q", got)
	}

	m := newFSMWithTable(t, table)
	m.run()
	m.establish(1)
	end = m.fsm.Now() + 1000
	m.submit(requestWithNumber(t, table, "set k v pxat", end))
	m.clock.Advance(time.Second)
	if got := list(m); got != "*1\r\n$1\r\nk\r\n" {
		t.Errorf("the master hides a key whose removal is not committed: %q", got)
	}
	if err := m.prop.Expire(t.Context(), []store.ExpiredKey{{Key: "k", ExpireTime: end}}); err != nil {
		t.Fatal(err)
	}
	if got := list(m); got != "*0\r\n" {
		t.Errorf("a removed key is listed: %q", got)
	}
}

// requestWithNumber returns the request for a command line with n appended as the last argument.
func requestWithNumber(tb testing.TB, table *command.Table, line string, n int64) command.Request {
	tb.Helper()
	var args [][]byte
	for _, w := range append(strings.Fields(line), fmt.Sprint(n)) {
		args = append(args, []byte(w))
	}
	spec, err := table.Lookup(args)
	if err != nil {
		tb.Fatal(err)
	}
	return command.Request{Call: command.Call{Spec: spec, Args: args}}
}
