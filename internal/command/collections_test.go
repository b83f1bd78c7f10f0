package command_test

import (
	"bytes"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// In these templates, $m stands for a random element name and $n for a random number.
var (
	pointWrites = []string{
		"ZADD zset $n $m", "ZINCRBY zset 3 $m", "ZREM zset $m", "ZPOPMIN zset", "ZPOPMAX zset 2", "ZREMRANGEBYRANK zset 5 6",
		"ZADD zset $n $m $n $m $n $m", "SADD set $m", "SADD set $m $m", "SREM set $m", "SPOP set", "SPOP set 2",
		"HSET hash $m $n", "HDEL hash $m", "HINCRBY hash $m 1", "HSETNX hash $m $n", "HGETDEL hash FIELDS 1 $m",
		"HPEXPIRE hash 20 FIELDS 1 $m", "RPUSH list $m $m $m", "LPUSH list $m $m", "LPOP list", "RPOP list 2", "LSET list 70 $m",
		"LMOVE list list LEFT RIGHT", "LTRIM list 1 -1",
	}
	pointReads = []string{
		"ZSCORE zset $m", "ZMSCORE zset $m $m", "ZRANK zset $m", "ZCARD zset", "ZCOUNT zset 5 $n", "ZRANGE zset 0 3 WITHSCORES",
		"ZRANGEBYSCORE zset $n +inf LIMIT 0 2", "ZRANDMEMBER zset", "ZRANDMEMBER zset 2", "ZSCAN zset 0 COUNT 2", "GEOPOS zset $m",
		"OBJECT ENCODING zset", "TYPE zset", "MEMORY USAGE zset", "EXPIRE zset 1000",
		"SISMEMBER set $m", "SMISMEMBER set $m $m", "SCARD set", "SRANDMEMBER set", "SRANDMEMBER set -2", "SSCAN set 0 COUNT 2",
		"HGET hash $m", "HMGET hash $m $m", "HEXISTS hash $m", "HSTRLEN hash $m", "HLEN hash", "HTTL hash FIELDS 1 $m",
		"HRANDFIELD hash 2 WITHVALUES", "HSCAN hash 0 COUNT 2",
		"LINDEX list 70", "LRANGE list 0 3", "LLEN list", "LPOS list $m MAXLEN 5",
	}
	// wholeCommands share, move or empty a collection, or affect how its changes are journaled.
	wholeCommands = []string{
		"ZRANGE zset 0 -1", "SMEMBERS set", "HGETALL hash", "LRANGE list 0 -1", "SRANDMEMBER set -200", "HSCAN hash 0 COUNT 500",
		"COPY zset zset2 REPLACE", "COPY zset2 zset REPLACE", "RENAME list list2", "RENAME list2 list", "LMOVE list list2 LEFT LEFT",
		"SMOVE set set2 $m", "SUNIONSTORE set2 set", "ZREMRANGEBYRANK zset2 0 -1", "ZADD zset2 $n $m", "SWAPDB 1 2",
		"LREM list 1 $m", "LREM list 0 none", "LINSERT list BEFORE $m $m", "SORT list BY nosort GET hash->$m LIMIT 0 1",
		"SADD pair a$l b$l c$l", "SADD pair d", "SREM pair d a$l b$l c$l",
		"GET long", "GET short", "COPY long long2 REPLACE", "RENAME long2 long", "SETBIT long2 $n 1", "BITOP NOT long long",
	}
	// stringCommands edit or read a part of the string at $k.
	stringCommands = []string{
		"SETBIT $k $n 1", "SETBIT $k $n 0", "SETRANGE $k $n $m", "APPEND $k $m", "BITFIELD $k INCRBY u16 $n 1 SET u8 #$n 7",
		"GETBIT $k $n", "GETRANGE $k 5 50", "STRLEN $k", "BITFIELD_RO $k GET u8 $n", "BITCOUNT $k 5 50", "BITPOS $k 1 5 50",
		"OBJECT ENCODING $k", "MEMORY USAGE $k", "EXPIRE $k 1000",
	}
)

func expand(rnd *rand.Rand, template string, n int) []string {
	args := strings.Fields(template)
	for i, arg := range args {
		arg = strings.ReplaceAll(arg, "$k", []string{"short", "long"}[rnd.IntN(2)])
		arg = strings.ReplaceAll(arg, "$m", string(elementName(rnd.IntN(n))))
		arg = strings.ReplaceAll(arg, "$l", strings.Repeat("l", 1500))
		args[i] = strings.ReplaceAll(arg, "$n", strconv.Itoa(rnd.IntN(n)))
	}
	return args
}

// asScript returns an EVAL call that runs the commands, then runs end, and returns the replies.
func asScript(commands [][]string, end string) []string {
	args := []string{"EVAL", `local at, replies = 1, {} while at <= #ARGV do
		local n = tonumber(ARGV[at])
		replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + n))
		at = at + n + 1
	end ` + end + " return replies", "0"}
	for _, c := range commands {
		args = append(append(args, strconv.Itoa(len(c))), c...)
	}
	return args
}

// transact runs the commands in one Update and returns their replies and total work.
func (m *memory) transact(tb testing.TB, commands ...[]string) (replies []resp.Value, work int64) {
	tb.Helper()
	m.update(func(tx *store.Tx) {
		for _, args := range commands {
			c := command.Call{Args: byteArgs(args)}
			var err error
			if c.Spec, err = m.table.Lookup(c.Args); err != nil {
				tb.Fatal(err)
			}
			replies = append(replies, c.Write(tx, m))
		}
		work = tx.Work() + tx.Reserved() + tx.HeldBytes()
	})
	return replies, work
}

// withCollections returns a store like that of large, with n elements in each collection.
func withCollections(tb testing.TB, n int) *memory {
	tb.Helper()
	m := newMemory(tb, 2)
	for i := range n {
		name, number := string(elementName(i)), strconv.Itoa(i)
		m.transact(tb, []string{"HSET", "hash", name, number}, []string{"RPUSH", "list", name},
			[]string{"SADD", "set", name}, []string{"ZADD", "zset", number, name})
	}
	m.transact(tb, []string{"SETRANGE", "short", "2000", "x"}, []string{"SETRANGE", "long", strconv.Itoa(2 * store.MaxCopied), "x"})
	return m
}

// contentsJournal collects the values that are set in a store, with their contents at that time.
type contentsJournal struct {
	values   []store.Value
	contents []string
}

func (j *contentsJournal) Changed(changes []store.Change) {
	for i := range changes {
		if v := changes[i].Value; changes[i].Kind == store.SetKey {
			j.values, j.contents = append(j.values, v), append(j.contents, dumped(v))
		}
	}
}

func (j *contentsJournal) Lost() {}

func dumped(v store.Value) string {
	return string(command.DumpPayload(v, 0))
}

func frozenContents(f *store.Frozen) map[string]string {
	defer f.Release()
	contents := map[string]string{}
	_ = f.Each(0, func(rec store.Record) error {
		contents[rec.Key] = dumped(rec.Value)
		return nil
	})
	return contents
}

// randomRequest returns the commands of a transaction, or a script that may be aborted.
func randomRequest(rnd *rand.Rand, n int) (commands [][]string, aborts bool) {
	for range 1 + rnd.IntN(12) {
		from := [][]string{pointWrites, pointWrites, pointWrites, pointWrites, pointReads, pointReads, wholeCommands, stringCommands, stringCommands}[rnd.IntN(9)]
		commands = append(commands, expand(rnd, from[rnd.IntN(len(from))], n))
	}
	switch rnd.IntN(8) {
	case 0:
		return [][]string{asScript(commands, "local s = ('x'):rep(2^29)")}, true
	case 1, 2:
		return [][]string{asScript(commands, "")}, false
	case 3:
		return append([][]string{asScript(commands, "")}, commands...), false
	}
	return commands, false
}

// P6: whether a node changes a value in place has no effect on replies, work or digests.
// Replies, frozen views and journaled values never change, and an aborted script leaves no trace.
func TestInPlaceChangesAreUnobservable(t *testing.T) {
	const n, rounds, requests = 1200, 20, 40
	rnd := testkit.Rand(t)
	alone, copying, journaled := withCollections(t, n), withCollections(t, n), withCollections(t, n)
	for range rounds {
		var journal contentsJournal
		journaled.store.StartJournal(&journal, func() {}).Release()
		var replies []resp.Value
		var encoded []byte
		var frozen *store.Frozen
		for i := range requests {
			if i == requests/2 {
				frozen = alone.store.Freeze()
			}
			commands, aborts := randomRequest(rnd, n)
			before := alone.store.Digest()
			got := compareNodes(t, commands, alone, copying, journaled)
			if aborts && (!got.Elems()[0].IsError() || alone.store.Digest() != before) {
				t.Fatalf("%.200q was not rolled back", commands)
			}
			replies, encoded = append(replies, got), got.Append(encoded, 3)
			for _, m := range []*memory{alone, copying, journaled} {
				m.now++
				m.update(func(*store.Tx) {})
			}
			frozenContents(copying.store.Freeze()) // shares every tree
		}
		for _, reply := range replies {
			var ok bool
			if encoded, ok = bytes.CutPrefix(encoded, reply.Append(nil, 3)); !ok {
				t.Fatalf("a later command changed the reply %.200q", reply.Append(nil, 3))
			}
		}
		if sum, err := frozen.Recompute(func() error { return nil }); err != nil || sum != frozen.Digest() {
			t.Fatalf("a later command changed a frozen view: %v", err)
		}
		frozen.Release()
		journaled.store.StopJournal(&journal)
		for i, v := range journal.values {
			if dumped(v) != journal.contents[i] {
				t.Fatalf("a later command changed a journaled %s", v.Type())
			}
		}
	}
}

// compareNodes runs a transaction on each node and returns the first node's replies.
func compareNodes(t *testing.T, commands [][]string, first *memory, others ...*memory) resp.Value {
	t.Helper()
	replies, work := first.transact(t, commands...)
	reply := resp.Array(replies...)
	for i, m := range others {
		r, w := m.transact(t, commands...)
		if got, want := resp.Array(r...).Append(nil, 3), reply.Append(nil, 3); !bytes.Equal(got, want) || w != work || m.store.Digest() != first.store.Digest() {
			t.Fatalf("%.200q on node %d: %.200q with work %d, want %.200q with work %d and the same digest", commands, i, got, w, want, work)
		}
	}
	return reply
}

func allocatedBy(fn func()) int64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return int64(after.TotalAlloc - before.TotalAlloc)
}

// bytesPerRound returns the memory allocated per round of the given commands, when the rounds run
// in one transaction or script.
func bytesPerRound(t *testing.T, m *memory, script bool, templates ...string) int64 {
	t.Helper()
	const rounds, attempts = 50, 4
	var commands [][]string
	for range rounds {
		for _, template := range templates {
			commands = append(commands, expand(rand.New(rand.NewPCG(1, 2)), template, 1))
		}
	}
	if script {
		commands = [][]string{asScript(commands, "")}
	}
	least := int64(math.MaxInt64)
	for range attempts {
		least = min(least, allocatedBy(func() { m.transact(t, commands...) }))
	}
	return least / rounds
}

// changing returns commands that always change the collection that the template refers to.
func changing(template string) []string {
	switch args := strings.Fields(template); {
	case slices.Contains(args, "zset"):
		return []string{"ZINCRBY zset 1 $m"}
	case slices.Contains(args, "hash"):
		return []string{"HINCRBY hash $m 1"}
	case slices.Contains(args, "list"):
		return []string{"LSET list 70 $m"}
	}
	return []string{"SREM set $m", "SADD set $m"}
}

// Changes to a few elements of a large collection are made in place, and reading a few elements in
// between does not bring the copies back. That also holds in a script, and with a journal.
func TestPointCommandsDoNotCopyBlocks(t *testing.T) {
	testkit.SkipIfRace(t)
	const limit = 2000 // bytes; copying one path takes more
	m := withCollections(t, 5000)
	for _, mode := range []string{"a transaction", "a script", "a script with a journal"} {
		if mode == "a script with a journal" {
			m.store.StartJournal(new(contentsJournal), func() {}).Release()
		}
		bytes := func(templates ...string) int64 { return bytesPerRound(t, m, mode != "a transaction", templates...) }
		for _, read := range pointReads {
			writes := changing(read)
			alone := bytes(writes...)
			if extra := bytes(append(writes, read)...) - alone - bytes(read); extra > limit/2 || alone > limit*int64(len(writes)) {
				t.Errorf("%q in %s allocate %d bytes, and %d more if followed by %s", writes, mode, alone, extra, read)
			}
		}
	}
	m = withCollections(t, 5000)
	for _, write := range pointWrites {
		others := changing(write)
		if extra := bytesPerRound(t, m, false, append(others, write)...) - bytesPerRound(t, m, false, others...); extra > limit*3/2 {
			t.Errorf("%s allocates %d bytes", write, extra)
		}
	}
}

// perRequest returns the bytes allocated and the work charged when the commands run as separate
// requests.
func perRequest(t *testing.T, m *memory, templates ...string) (allocated, work int64) {
	t.Helper()
	const rounds = 100
	rnd := rand.New(rand.NewPCG(1, 2))
	var calls []command.Call
	for range 2 * rounds {
		for _, template := range templates {
			args := byteArgs(expand(rnd, template, 5000))
			spec, _ := m.table.Lookup(args)
			calls = append(calls, command.Call{Spec: spec, Args: args})
		}
	}
	run := func(calls []command.Call) {
		for i := range calls {
			m.update(func(tx *store.Tx) {
				if reply := calls[i].Write(tx, m); reply.IsError() {
					t.Fatalf("%q: %s", calls[i].Args, reply.Bytes())
				}
				work += tx.Work()
			})
		}
	}
	run(calls[:len(calls)/2]) // the first edit after a SET copies the string
	work = 0
	return allocatedBy(func() { run(calls[len(calls)/2:]) }) / rounds, work / rounds
}

// A journal adds only a small record to a request that changes a few elements of a collection.
func TestJournalDoesNotCopyBlocks(t *testing.T) {
	testkit.SkipIfRace(t)
	alone, journaled := withCollections(t, 5000), withCollections(t, 5000)
	journaled.store.StartJournal(new(contentsJournal), func() {}).Release()
	for _, m := range []*memory{alone, journaled} {
		m.transact(t, []string{"XGROUP", "CREATE", "stream", "g", "0", "MKSTREAM"})
		for range 5000 {
			m.transact(t, []string{"XADD", "stream", "*", "f", "v"})
		}
	}
	for _, write := range slices.Concat(pointWrites, []string{"XADD stream MAXLEN 5000 * f $m", "XREADGROUP GROUP g c COUNT 1 STREAMS stream >"}) {
		without, _ := perRequest(t, alone, write)
		if with, _ := perRequest(t, journaled, write); with > without+1200 {
			t.Errorf("%s allocates %d bytes with a journal and %d without", write, with, without)
		}
	}
}

// Editing a string, and whatever else is O(1) in Redis, neither copies nor hashes the string, with
// or without a journal.
func TestStringEditsDoNotDependOnTheLength(t *testing.T) {
	testkit.SkipIfRace(t)
	for _, length := range []int{store.MaxCopied * 3 / 4, 4 << 20} {
		m := newMemory(t, 1)
		m.transact(t, []string{"SET", "k", strings.Repeat("x", length)}, []string{"PFADD", "sketch"})
		perRequest(t, m, "PFADD sketch"+strings.Repeat(" $n", 40)) // makes the sketch dense
		for range 2 {
			cases := [][]string{{"PFADD sketch new$n"}}
			for _, template := range stringCommands {
				cases = append(cases, []string{strings.ReplaceAll(strings.ReplaceAll(template, "$k", "k"), "$m", "x")})
			}
			if length > store.MaxCopied {
				cases = append(cases, []string{"RENAME k k2", "RENAME k2 k"})
			}
			for _, c := range cases {
				if allocated, work := perRequest(t, m, append(c, "BITFIELD k INCRBY u8 0 1")...); allocated > 3000 || work > 10_000 {
					t.Errorf("%d bytes: %q and an edit allocate %d bytes and are charged %d", length, c, allocated, work)
				}
			}
			m.store.StartJournal(new(contentsJournal), func() {}).Release()
		}
	}
}

// A command that changes a collection in place but does not store it is undone.
func TestUnfinishedEditIsUndone(t *testing.T) {
	m := withCollections(t, 1000)
	spec := *m.table.ByName("sadd")
	spec.Do.Apply = func(tx *store.Tx, args [][]byte) resp.Value {
		s := tx.Edit(tx.Find(args[1])).Set()
		for range 10 {
			s.DeleteAt(500)
		}
		return resp.OK
	}
	m.update(func(tx *store.Tx) {
		c := command.Call{Spec: &spec, Args: byteArgs([]string{"SADD", "set", "m"})}
		if reply := c.Write(tx, command.NopObserver{}); string(reply.Bytes()) != string(resp.ErrInternal) {
			t.Errorf("got %s", reply.Append(nil, 2))
		}
	})
	f := m.store.Freeze()
	defer f.Release()
	if sum, _ := f.Recompute(func() error { return nil }); sum != f.Digest() {
		t.Error("the contents do not match the digest")
	}
}

// A script's first change to a large collection pays for copying a path, and so does a read that
// shares the collection afterward. Other changes and short reads do not.
func TestScriptsPayForCopiesOnlyWhenSharing(t *testing.T) {
	const pathWork = 4096
	m := withCollections(t, 1000)
	write, short, long := []string{"HINCRBY", "hash", "f", "1"}, []string{"HGET", "hash", "f"}, []string{"HSCAN", "hash", "17592186044416", "COUNT", "500"}
	work := func(commands ...[]string) (work int64) {
		c := command.Call{Spec: m.table.ByName("eval"), Args: byteArgs(asScript(commands, ""))}
		m.update(func(tx *store.Tx) {
			c.Write(tx, m)
			work = tx.Work()
		})
		return work
	}
	for name, c := range map[string]struct {
		before  [][]string
		command []string
		pays    bool
	}{
		"the first change":            {[][]string{short}, write, true},
		"a later change":              {[][]string{write, short}, write, false},
		"a short read":                {[][]string{write}, short, false},
		"a long read before a change": {[][]string{short}, long, false},
		"a long read after a change":  {[][]string{write}, long, true},
	} {
		work(write) // create the field and cache the script
		if cost := work(append(c.before, c.command)...) - work(c.before...); cost > pathWork != c.pays {
			t.Errorf("%s costs %d", name, cost)
		}
	}
}

// BenchmarkLargeCollections reports the CPU time and the work of a command that a script calls on a
// collection of 100,000 elements.
func BenchmarkLargeCollections(b *testing.B) {
	const n, times = 100_000, 1000
	m, rnd := withCollections(b, n), rand.New(rand.NewPCG(1, 2))
	for _, template := range []string{
		"ZADD zset $n $m", "SADD set $m", "HSET hash $m $n", "RPUSH list $m", "LPOP list", "LSET list $n $m", "ZSCORE zset $m",
		"HGET hash $m", "ZRANGE zset 0 9", "ZPOPMIN zset", "SPOP set", "HPEXPIRE hash 100000 FIELDS 1 $m", "SET $m $m",
	} {
		b.Run(template, func(b *testing.B) {
			b.ReportAllocs()
			var cost testkit.Cost
			var work int64
			for range min(b.N, 20) {
				var commands [][]string
				for range times {
					commands = append(commands, expand(rnd, template, n))
				}
				c := command.Call{Spec: m.table.ByName("eval"), Args: byteArgs(asScript(commands, ""))}
				m.update(func(tx *store.Tx) {
					one := testkit.Measure(func() { sink = c.Write(tx, command.NopObserver{}) })
					cost.CPU, cost.Bytes, work = cost.CPU+one.CPU, cost.Bytes+one.Bytes, work+tx.Work()
				})
			}
			calls := float64(min(b.N, 20) * times)
			b.ReportMetric(float64(cost.CPU)/calls, "ns/op")
			b.ReportMetric(float64(cost.Bytes)/calls, "B/op")
			b.ReportMetric(float64(work)/calls, "work/op")
		})
	}
}
