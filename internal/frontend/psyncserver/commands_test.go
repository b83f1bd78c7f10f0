package psyncserver

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

const testTime = 1_800_000_000_000

// testStore is a store that can execute commands.
type testStore struct {
	*store.Store
	table   *command.Table
	db      int
	changes [][]store.Change // journal entries that have not been translated yet
}

func newTestStore(tb testing.TB) *testStore {
	tb.Helper()
	table, err := command.Join(command.DataSpecs(), command.PublishSpecs())
	if err != nil {
		tb.Fatal(err)
	}
	s := &testStore{Store: store.New(16), table: table}
	s.Update(testTime, 1, func(tx *store.Tx) {
		tx.ChangeSystem(func(sys *store.System) {
			sys.HashSeed = [2]uint64{7, 9}
			sys.Settings = store.Settings{Databases: 16, MaxEntryBytes: 32 << 20, MaxBulkBytes: 32 << 20}
		})
	})
	return s
}

func (s *testStore) Changed(changes []store.Change) { s.changes = append(s.changes, changes) }
func (s *testStore) Lost()                          {}

// do executes a write command. Reads are ignored.
func (s *testStore) do(args [][]byte) error {
	if strings.EqualFold(string(args[0]), "select") {
		db, err := strconv.Atoi(string(args[1]))
		s.db = db
		return err
	}
	spec, err := s.table.Lookup(args)
	if err == nil {
		err = spec.Do.Check(args)
	}
	if err != nil || !spec.Do.Logged() {
		return err
	}
	var reply resp.Value
	s.Update(testTime, 1, func(tx *store.Tx) {
		reply = (&command.Call{Spec: spec, DB: s.db, Args: args}).Write(tx, command.NopObserver{})
	})
	if reply.IsError() {
		return resp.Error(reply.Bytes())
	}
	return nil
}

func (s *testStore) line(tb testing.TB, line string) {
	tb.Helper()
	if err := s.do(bytes.Fields([]byte(line))); err != nil {
		tb.Fatalf("%s: %v", line, err)
	}
}

// follow starts journaling changes and returns a writer to translate them.
func (s *testStore) follow() *writer {
	s.StartJournal(s, func() {}).Release()
	return newWriter(true)
}

// commands returns the translation of the changes since the last call.
func (s *testStore) commands(tb testing.TB, w *writer) (list [][][]byte) {
	tb.Helper()
	var out []byte
	for _, group := range s.changes {
		out = w.group(out, group)
	}
	s.changes = nil
	in := resp.NewReader(bytes.NewReader(out), resp.DefaultLimits())
	for {
		commands, err := in.ReadPipeline()
		if errors.Is(err, io.EOF) {
			return list
		}
		if err != nil {
			tb.Fatal(err)
		}
		for _, c := range commands {
			args := make([][]byte, len(c.Args))
			for i, a := range c.Args {
				args[i] = bytes.Clone(a)
			}
			list = append(list, args)
		}
	}
}

// contents returns all keys with their expire times and values.
func (s *testStore) contents(tb testing.TB) []string {
	tb.Helper()
	view := s.Freeze()
	defer view.Release()
	var list []string
	for db := range view.Databases() {
		err := view.Each(db, func(r store.Record) error {
			body := r.Value.Body()
			if r.Value.Type() == store.TypeStream {
				list = append(list, fmt.Sprintf("%d %q %d %q", db, r.Key, r.ExpireTime, streamContents(body)))
				return nil
			}
			list = append(list, fmt.Sprintf("%d %q %s %d %x %.200q", db, r.Key, r.Value.Type(), r.ExpireTime, body.Hash(1), r.Value.Bytes()))
			return nil
		})
		if err != nil {
			tb.Fatal(err)
		}
	}
	sys := view.System()
	for name, code := range sys.Scripts.All(store.ScriptLibrary) {
		list = append(list, name+" "+code)
	}
	return list
}

// streamContents serializes a stream without its consumer timestamps, which are not replicated.
func streamContents(body collection.Body) []byte {
	s, timeless := collection.StreamOf(body, 0), collection.StreamOf(body, 0)
	for g := range s.Groups() {
		for c := range s.Consumers(g.Name) {
			timeless.SetConsumer(g.Name, collection.Consumer{Name: c.Name})
		}
	}
	return rdb.StreamPayload(&timeless, 0)
}

// differs executes commands on one store and replays the translated changes on another. It returns
// a description of the first difference, or "".
func differs(t *testing.T, commands [][]string) string {
	t.Helper()
	a, b := newTestStore(t), newTestStore(t)
	b.Update(testTime, 1, func(tx *store.Tx) {
		tx.SetPrimacy(&primacy.State{Phase: primacy.Following, Peer: primacy.Peer{Kind: primacy.Holdfast}})
	})
	w := a.follow()
	for _, line := range commands {
		args := make([][]byte, len(line))
		for i, arg := range line {
			args[i] = []byte(arg)
		}
		_ = a.do(args) // a failing command may still change the store
		var sent []string
		for _, effect := range a.commands(t, w) {
			sent = append(sent, fmt.Sprintf("%q", effect))
			if name := string(effect[0]); name == "MULTI" || name == "EXEC" {
				continue
			}
			if err := b.do(effect); err != nil {
				return fmt.Sprintf("%q: %q: %v", line, effect, err)
			}
		}
		if was, is := a.contents(t), b.contents(t); !slices.Equal(was, is) {
			return fmt.Sprintf("%q became %s\nhas  %s\nwant %s", line, sent, is, was)
		}
	}
	return ""
}

// P1: Replaying the translated changes of random commands yields the same data.
func TestTranslatedChangesAreEquivalent(t *testing.T) {
	testkit.SkipIfRace(t)
	searchForDifference(t, func(commands [][]string) string { return differs(t, commands) })
}

// searchForDifference runs differs on random command sequences. If one fails, it is minimized and
// reported.
func searchForDifference(t *testing.T, differs func(commands [][]string) string) {
	t.Helper()
	rounds := 400
	if testing.Short() {
		rounds = 40
	}
	d := dice.New(testkit.Seed(t)).All()
	for round := range rounds + rounds/2 {
		commands := d.Commands(200)
		if round >= rounds {
			commands = streamCommands(d)
		}
		if differs(commands) == "" {
			continue
		}
		commands = dice.Shrink(commands, func(c [][]string) bool { return differs(c) != "" })
		t.Fatalf("%s%s", dice.Format(commands), differs(commands))
	}
}

// streamCommands returns random stream commands, some of which replace a stream with another.
func streamCommands(d dice.Dice) (commands [][]string) {
	key := func() string { return "t" + strconv.Itoa(1+d.IntN(3)) }
	for _, args := range d.StreamCommands(300) {
		if commands = append(commands, args); d.IntN(40) == 0 {
			commands = append(commands, []string{"COPY", key(), key(), "REPLACE"})
		}
	}
	return commands
}

// P1: Replay also yields the same data when a single script makes all changes and the journal
// merges them per key.
func TestTranslatedMergedChangesAreEquivalent(t *testing.T) {
	searchForDifference(t, func(commands [][]string) string {
		var scripts [][]string
		for some := range slices.Chunk(commands, 25) {
			scripts = append(scripts, inScript(some, ""))
		}
		return differs(t, scripts)
	})
}

// inScript returns an EVAL call that runs the commands and then the given code.
func inScript(commands [][]string, end string) []string {
	script := []string{"EVAL", `local at = 1
		while at <= #ARGV do redis.pcall(unpack(ARGV, at + 1, at + ARGV[at])) at = at + ARGV[at] + 1 end ` + end, "0"}
	for _, args := range commands {
		script = append(append(script, strconv.Itoa(len(args))), args...)
	}
	return script
}

// P1: Replay also yields the same data if large values are edited in place or in batches, and if
// some of the edits are rolled back.
func TestTranslatedEditsOfLargeValuesAreEquivalent(t *testing.T) {
	testkit.SkipIfRace(t)
	// # stands for a random number, and * for a hundred of them.
	fill := []string{"HSET h * * * * * * * * * * * *", "SADD s * * *", "ZADD z * * * *", "RPUSH l * * *"}
	templates := slices.Concat(fill, []string{
		"HSET h # #", "HSET h *", "HDEL h #", "HDEL h * * *", "HINCRBY h # 1", "HPEXPIRE h 1# FIELDS 2 # #", "HPERSIST h FIELDS 100 *",
		"SADD s #", "SREM s #", "SREM s *", "SPOP s", "SPOP s 100", "SMOVE s s2 #",
		"ZADD z GT # #", "ZINCRBY z 0.1 #", "ZREM z #", "ZREM z *", "ZPOPMAX z 3", "ZREMRANGEBYSCORE z # #",
		"LPUSH l #", "RPOP l 3", "LSET l 70 #", "LINSERT l AFTER # #", "LINSERT l BEFORE # #", "LREM l -1 #", "LREM l 1 #", "LREM l 0 #",
		"LMOVE l l LEFT RIGHT", "LTRIM l 2 -3", "PEXPIRE l 1#",
		"SETBIT b #00 1", "SETRANGE b #00 #", "APPEND b #", "BITFIELD b SET u8 # 1 OVERFLOW FAIL INCRBY u2 #000 9", "GET b",
		"RENAME b b2", "RENAME b2 b", "COPY b b2 REPLACE", "DEL b", "PEXPIRE b 1#", "PFADD p * * * * * * * *", "PFADD p x#",
	})
	rnd := testkit.Rand(t)
	expand := func(template string) (args []string) {
		for arg := range strings.FieldsSeq(strings.ReplaceAll(template, "*", strings.Repeat("# ", 100))) {
			args = append(args, strings.ReplaceAll(arg, "#", strconv.Itoa(1+rnd.IntN(1500))))
		}
		return args
	}
	var requests [][]string
	for _, template := range fill {
		requests = append(requests, expand(template))
	}
	for range 500 {
		commands := make([][]string, 1+rnd.IntN(6))
		for i := range commands {
			commands[i] = expand(templates[rnd.IntN(len(templates))])
		}
		requests = append(requests, commands[0], inScript(commands[1:], []string{"", "", "return ('x'):rep(1e9)"}[rnd.IntN(3)]))
	}
	if diff := differs(t, requests); diff != "" {
		t.Errorf("%.3000s", diff)
	}
}

// P1: Replay reproduces the order of a small hash and keeps its TTLs, even if all fields are
// replaced or the hash is at the size limit.
func TestTranslatedHashesKeepTheirOrder(t *testing.T) {
	for _, n := range []int{1, 3, collection.MaxSmallFields} {
		for _, change := range []string{
			"call('hset', 'h', 'new', 1) call('hdel', 'h', 1)",
			"call('hset', 'h', 'new', 1) for i = 1, n do call('hdel', 'h', i) end call('hset', 'h', n, 2)",
			"call('del', 'h') for i = n, 1, -1 do call('hset', 'h', i, 'v') end call('pexpire', 'h', 5000)",
			"call('hset', 'h', 'new', 1)",
		} {
			prelude := fmt.Sprintf("local call, n = redis.call, %d ", n)
			if diff := differs(t, [][]string{
				{"EVAL", prelude + "for i = 1, n do call('hset', 'h', i, 'v') end", "0"},
				{"PEXPIRE", "h", "5000"},
				{"HPEXPIRE", "h", "4000", "FIELDS", "1", "1"},
				{"EVAL", prelude + change, "0"},
			}); diff != "" {
				t.Errorf("%d fields: %.1000s", n, diff)
			}
		}
	}
}

// P1: PFCOUNT on a Redis replica caches the estimate in the replica's copy of the sketch, so every
// change must invalidate it, although the sketch in the store never has one.
func TestPFAddInvalidatesTheEstimateOfAReplica(t *testing.T) {
	a, redis := newTestStore(t), testkit.MustDial(t, testkit.StartRedis(t).Addr())
	w := a.follow()
	for round := range 3 {
		add := []string{"PFADD", "direct"}
		for i := range 3000 { // enough for the dense encoding
			add = append(add, fmt.Sprint(round, "-", i))
		}
		redis.MustDo(t, add...)
		a.line(t, "PFADD replicated "+strings.Join(add[2:], " "))
		var effects [][]string
		for _, args := range a.commands(t, w) {
			var effect []string
			for _, arg := range args {
				effect = append(effect, string(arg))
			}
			effects = append(effects, effect)
		}
		if _, err := redis.Pipeline(effects...); err != nil {
			t.Fatal(err)
		}
		if got, want := redis.MustDo(t, "PFCOUNT", "replicated"), redis.MustDo(t, "PFCOUNT", "direct"); got.Int() != want.Int() {
			t.Fatalf("round %d: the replica counts %d elements, want %d", round, got.Int(), want.Int())
		}
	}
}

// P7: If a script changes a key many times, the journal does not keep the intermediate values.
func TestChangesOfAScriptAreMerged(t *testing.T) {
	s := newTestStore(t)
	s.follow()
	if err := s.do([][]byte{[]byte("EVAL"), []byte("for i = 1, 1000 do redis.call('hset', 'h', 'f', i) end"), []byte("0")}); err != nil {
		t.Fatal(err)
	}
	if changes := s.changes[0]; len(changes) != 1 || len(changes[0].Effects) > 2000 {
		t.Errorf("the journal has %d changes, the first with %d bytes of effects", len(changes), len(changes[0].Effects))
	}
}

// P1: Changes from different scripts in a transaction are also merged, except for those from a
// script that is rolled back.
func TestChangesOfAnAbortedScriptAreNotMerged(t *testing.T) {
	s := newTestStore(t)
	s.follow()
	s.Update(testTime, 1, func(tx *store.Tx) {
		for _, text := range []string{"", "", " redis.call('incr', 'n') return ('x'):rep(1e9)"} {
			args := [][]byte{[]byte("EVAL"), []byte("redis.call('incr', 'n')" + text), []byte("0")}
			(&command.Call{Spec: s.table.ByName("eval"), Args: args}).Write(tx, command.NopObserver{})
		}
	})
	if changes := s.changes[0]; len(changes) != 1 || string(changes[0].Value.Bytes()) != "2" {
		t.Errorf("the journal has %d changes, and the first sets the value to %s", len(changes), changes[0].Value.Bytes())
	}
}

// A small change to a large value is translated into a short command.
func TestSmallChangesAreShort(t *testing.T) {
	const n = 5000
	a := newTestStore(t)
	for i := range n {
		for _, line := range []string{"HSET h f%d v", "SADD s m%d", "ZADD z %[1]d m%[1]d", "RPUSH l i%d", "RPUSH same x", "XADD q 1%d-1 f v"} {
			a.line(t, strings.TrimSuffix(fmt.Sprintf(line, i), "%!(EXTRA int="+strconv.Itoa(i)+")"))
		}
	}
	for _, line := range []string{
		"SETRANGE str 1999 x", "XADD acked 1 f v", "XADD acked 2 f v", "XADD acked 3 f v", "XGROUP CREATE acked g $", "XCLAIM acked g c 0 1 FORCE",
	} {
		a.line(t, line)
	}
	w := a.follow()
	for _, c := range []struct{ line, want string }{
		{"HSET h f7 w g 1", "HSET h f7 w g 1"},
		{"HDEL h f7", "HDEL h f7"},
		{"HPEXPIRE h 1000 FIELDS 1 f8", "HPEXPIREAT h 1800000001000 FIELDS 1 f8"},
		{"SADD s m1 new", "SADD s new"},
		{"SMOVE s s2 m9", "MULTI;SREM s m9;SADD s2 m9;EXEC"},
		{"ZINCRBY z 0.5 m7", "ZADD z 7.5 m7"},
		{"ZREMRANGEBYRANK z 0 1", "ZREMRANGEBYRANK z 0 1"},
		{"LPUSH l a b", "LPUSH l a b"},
		{"LPOP l 2", "LTRIM l 2 -1"},
		{"RPOP same", "LTRIM same 0 4998"},
		{"LPOP same", "LTRIM same 1 -1"},
		{"LTRIM l 0 3999", "LTRIM l 0 3999"},
		{"LSET l 2000 new", "LSET l 2000 new"},
		{"LREM l 1 i3000", "LREM l 1 i3000"},
		{"LINSERT l AFTER i1000 x", "LINSERT l AFTER i1000 x"},
		{"LMOVE l l LEFT RIGHT", "MULTI;LTRIM l 1 -1;RPUSH l i0;EXEC"},
		{"RPOPLPUSH l l", "MULTI;LTRIM l 0 3998;LPUSH l i0;EXEC"},
		{"PEXPIREAT h 1900000000000", "PEXPIREAT h 1900000000000"},
		{"HINCRBY h g 4", "HSET h g 5"},
		{"PERSIST h", "PERSIST h"},
		{"APPEND str abc", "APPEND str abc"},
		{"SETBIT str 9 1", "SETRANGE str 1 @"},
		{"SETBIT bitmap 8000001 1", "SETRANGE bitmap 1000000 @"},
		{"BITFIELD bitmap SET u8 #5 65 INCRBY u8 #900000 66", "MULTI;SETRANGE bitmap 5 A;SETRANGE bitmap 900000 B;EXEC"},
		{"INCR counter", "SET counter 1"},
		{"SET counter 5 EX 10", "SET counter 5 PXAT 1800000010000"},
		{"XADD q MAXLEN 5000 20000-1 a b", "MULTI;XADD q 20000-1 a b;XTRIM q MAXLEN 5000;EXEC"},
		{"XTRIM q MINID 14000", "XTRIM q MAXLEN 1001"},
		{"XDEL q 14500-1", "XDEL q 14500-1"},
		{"XGROUP CREATE q g 0", "MULTI;XGROUP CREATE q g 0;XGROUP SETID q g 0-0 ENTRIESREAD -1;EXEC"},
		{"XGROUP CREATECONSUMER q g c", "XGROUP CREATECONSUMER q g c"},
		{
			"XREADGROUP GROUP g c COUNT 2 STREAMS q >",
			"MULTI;XCLAIM q g c 0 14000-1 14001-1 TIME 1800000000000 RETRYCOUNT 1 FORCE JUSTID;XGROUP SETID q g 14001-1 ENTRIESREAD -1;EXEC",
		},
		{"XACK q g 14000-1", "XACK q g 14000-1"},
		{"XGROUP SETID q g $", "XGROUP SETID q g 20000-1 ENTRIESREAD -1"},
		{
			"EVAL redis.call('xadd','q','20001-1','a','b');redis.call('xreadgroup','group','g','c','streams','q','>');redis.call('xdel','q','20001-1') 0",
			"MULTI;XADD q 20001-1 a b;XCLAIM q g c 0 20001-1 TIME 1800000000000 RETRYCOUNT 1 FORCE JUSTID;" +
				"XGROUP SETID q g 20001-1 ENTRIESREAD 5002;XDEL q 20001-1;EXEC",
		},
		{"XNACK q g SILENT IDS 1 14001-1", "XNACK q g FAIL IDS 1 14001-1 RETRYCOUNT 0 FORCE"},
		{"XGROUP DELCONSUMER q g c", "XGROUP DELCONSUMER q g c"},
		{"XGROUP DESTROY q g", "XGROUP DESTROY q g"},
		{"XTRIM acked MAXLEN 2 ACKED", "MULTI;XDEL acked 2-0;XSETID acked 3-0 ENTRIESADDED 3 MAXDELETEDID 0-0;EXEC"},
		{"RENAME h h2", "RENAME h h2"},
		{"MOVE h2 1", "MOVE h2 1"},
		{"DEL z", "DEL z"},
		{"SWAPDB 0 3", "SWAPDB 0 3"},
		{"FLUSHALL", "MULTI;SELECT 1;FLUSHDB;SELECT 3;FLUSHDB;EXEC"},
		{"PUBLISH c m", "PUBLISH c m"},
	} {
		a.line(t, c.line)
		var got []string
		for _, args := range a.commands(t, w) {
			got = append(got, string(bytes.Join(args, []byte(" "))))
		}
		if text := strings.Join(got, ";"); strings.TrimPrefix(text, "SELECT 0;") != c.want {
			t.Errorf("%s was translated to %.200s, want %s", c.line, text, c.want)
		}
	}
}

// P1: A standby receives a group of any size as a transaction, so that it never applies part of
// one.
func TestLargeGroupsAreAtomicOnlyForStandbys(t *testing.T) {
	changes := make([]store.Change, 65)
	message := store.Change{Kind: store.Published, Key: "channel", Text: strings.Repeat("x", 1<<20)}
	for i := range changes {
		changes[i] = message
	}
	for standby, n := range map[bool]int{false: 2, true: len(changes)} {
		w := newWriter(standby)
		if atomic := bytes.HasPrefix(w.group(nil, changes[:n]), resp.AppendRequest(nil, "MULTI")); atomic != standby {
			t.Errorf("standby is %v, but atomic is %v", standby, atomic)
		}
	}
}
