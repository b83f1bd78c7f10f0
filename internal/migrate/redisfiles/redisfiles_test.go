package redisfiles_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/migrate/redisfiles"
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// commands encodes lines in AOF format.
func commands(lines ...string) string {
	var b []byte
	for _, line := range lines {
		b = resp.AppendRequest(b, strings.Fields(line)...)
	}
	return string(b)
}

// writeFiles writes files to a new directory and returns its path.
func writeFiles(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// read returns the sorted records at path, formatted like "0 key 1000 [a b]", and the number of
// warnings.
func read(t *testing.T, path string) (list []string, warnings int, err error) {
	t.Helper()
	return readUntil(t.Context(), path)
}

// readUntil is like read, with a context.
func readUntil(ctx context.Context, path string) (list []string, warnings int, err error) {
	data, err := redisfiles.Open(ctx, path)
	if err != nil {
		return nil, 0, err
	}
	defer data.Close()
	for range 2 { // Records can be called again
		list = nil
		err = data.Records(ctx, func(r *rdb.Record) error {
			if r.Unsupported != "" || r.Library != nil {
				list = append(list, r.Unsupported+string(r.Library))
				return nil
			}
			in, err := rdb.NewReader(r.Payload, 1<<20)
			if err != nil {
				return err
			}
			if in.Kind() == rdb.StreamKind {
				text, err := describeStream(in)
				list = append(list, fmt.Sprint(r.DB, " ", string(r.Key), " ", text))
				return err
			}
			var elements []string
			for e := range in.Elements() {
				elements = append(elements, string(e.Name)+string(e.Value))
			}
			list = append(list, fmt.Sprint(r.DB, " ", string(r.Key), " ", r.ExpireTime, " ", elements))
			return in.Err()
		})
		if err != nil {
			return nil, 0, err
		}
	}
	slices.Sort(list)
	return list, len(data.Warnings()), nil
}

// describeStream returns a stream's IDs and groups, formatted like "[1-1 g:1 1-1@5]".
func describeStream(in *rdb.Reader) (string, error) {
	s := collection.StreamOf(collection.Body{}, 0)
	if err := in.LoadStream(&s, 1<<20, func(int64) error { return nil }); err != nil {
		return "", err
	}
	var parts []string
	for e := range s.From(0) {
		parts = append(parts, e.ID.String())
	}
	for g := range s.Groups() {
		parts = append(parts, fmt.Sprintf("%s:%d", g.Name, g.EntriesRead))
		for p := range s.PendingFrom(g.Name, collection.StreamID{}) {
			parts = append(parts, fmt.Sprintf("%v@%d", p.ID, p.DeliveryTime))
		}
		for c := range s.Consumers(g.Name) {
			if c.SeenTime < 1e12 {
				return "", fmt.Errorf("consumer %s was last seen at %d", c.Name, c.SeenTime)
			}
		}
	}
	return fmt.Sprint(parts), nil
}

// The records reflect the state after all AOF commands.
func TestAOFCommandsAreReplayed(t *testing.T) {
	for name, c := range map[string]struct {
		file string
		want []string
	}{
		"counters and lists": {
			"#TS:1700000000\r\n" + commands("SELECT 0", "INCR n", "INCR n") + "#TS:1700000001\r\n" + commands("RPUSH l a", "LPUSH l b", "SELECT 3", "SET k v"),
			[]string{"0 l 0 [b a]", "0 n 0 [2]", "3 k 0 [v]"},
		},
		"expire times": {commands("SET past v PXAT 1000", "SET k v", "PEXPIREAT k 4102444800123", "INCR past2"), []string{"0 k 4102444800123 [v]", "0 past 1000 [v]", "0 past2 0 [1]"}},
		"transactions": {commands("MULTI", "INCR n", "SELECT 1", "INCR n", "EXEC", "INCR n"), []string{"0 n 0 [1]", "1 n 0 [2]"}},
		"scripts":      {commands("EVAL return(redis.call('incr',KEYS[1])) 1 n"), []string{"0 n 0 [1]"}},
		"streams": {
			commands("XADD s 1-1 f v", "RENAME s t", "XADD gone 1-1 f v", "DEL gone", "XGROUP CREATE other g 0 MKSTREAM", "JSON.SET j $ 1", "PUBLISH c m"),
			[]string{"0 other [g:-1]", "0 t [1-1]", `value written by unsupported command "JSON.SET"`},
		},
		"deliveries": {
			commands("XADD s 1-1 f v", "XADD s 2-1 f v", "XADD s 3-1 f v", "XGROUP CREATE s g 0",
				"XCLAIM s g c 0 1-1 TIME 1700000000000 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1",
				"XCLAIM s g c 0 2-1 TIME 4102444800123 RETRYCOUNT 1 FORCE JUSTID LASTID 2-1", "XTRIM s MINID = 3-1 LIMIT 1"),
			[]string{"0 s [3-1 g:2 1-1@1700000000000 2-1@4102444800123]"},
		},
		"last ID below a deleted ID": { // Redis 7.0 allows this, but 7.2 does not
			commands("XADD s 1-1 f v", "XADD s 9-1 f v", "XDEL s 9-1", "XSETID s 1-1", "XADD s 2-1 f v"),
			[]string{"0 s [1-1 2-1]"},
		},
		"new stream commands": {
			commands("XADD s 1-1 f v", "XADD s IDMP p m 2-1 f v", "XADD s IDMP p m * f v", "XADD s IDMPAUTO p ACKED 3-1 f v",
				"XADD s NOMKSTREAM KEEPREF MAXLEN = 3 LIMIT 1 4-1 LIMIT v", "XDELEX s KEEPREF IDS 1 3-1", "XCFGSET s IDMP-MAXSIZE 5",
				"XGROUP CREATE s g 0", "XNACK s g FAIL IDS 2 2-1 4-1 FORCE", "XACKDEL s g ACKED IDS 1 2-1", "XADD s 5-1 f v",
				"XADD s DELREF MAXLEN = 2 LIMIT 9 6-1 f v", "XTRIM s MAXLEN = 0 ACKED", "XGROUP DESTROY s g"),
			[]string{"0 s [5-1 6-1]"},
		},
		"impossible": {commands("RPUSH l a", "INCR l"), []string{"0 l 0 [a]", `command "INCR" that cannot be replayed`}},
		"new commands": {
			commands("MSETEX 2 a 1 b 2 xx PXAT 4102444800123", "SET a 3 ifeq 1 keepttl", "DELEX b ifeq 2", "SET k v nx", "MSETEX 9 a", "MSETEX", "DELEX"),
			[]string{"0 a 4102444800123 [3]", "0 k 0 [v]", `command "DELEX" that cannot be replayed`, `command "MSETEX" that cannot be replayed`, `value written by unsupported command "MSETEX"`},
		},
		"new options": {
			commands("SET a 3", "SET b 1", "BITOP DIFF c a b", "ZADD z 5 m", "ZUNIONSTORE n 1 z AGGREGATE COUNT"),
			[]string{"0 a 0 [3]", "0 b 0 [1]", "0 c 0 [\x02]", "0 n 0 [m]", "0 z 0 [m]"},
		},
		"flushed":        {commands("SET a 1", "SELECT 1", "SET b 1", "FLUSHALL", "SET c 1"), []string{"1 c 0 [1]"}},
		"empty commands": {"", nil},
	} {
		dir := writeFiles(t, map[string]string{"appendonly.aof": "#\r\n" + c.file})
		if got, warnings, err := read(t, filepath.Join(dir, "appendonly.aof")); err != nil || warnings != 0 || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, %d warnings, %v, want %q", name, got, warnings, err, c.want)
		}
	}
}

// Before version 7.0, Redis logs RESTORE with a relative TTL, which is measured from the time the
// file is read.
func TestRestoreWithRelativeTTL(t *testing.T) {
	const payload = "\x00\x01v\n\x00\x91\b\xce\xb2\x198\x8a\xce" // from redis-server 7.0
	var b []byte
	for _, c := range [][]string{{"a", "0"}, {"b", "100000"}, {"c", "100000", "REPLACE"}, {"d", "4102444800123", "absttl"}} {
		b = resp.AppendRequest(b, append([]string{"RESTORE", c[0], c[1], payload}, c[2:]...)...)
	}
	before := clock.System{}.WallMilli()
	got, warnings, err := read(t, filepath.Join(writeFiles(t, map[string]string{"appendonly.aof": string(b)}), "appendonly.aof"))
	if err != nil || warnings != 0 || len(got) != 4 {
		t.Fatal(got, warnings, err)
	}
	for i, end := range []int64{0, before + 100_000, before + 100_000, 4102444800123} {
		var at int64
		if _, err := fmt.Sscan(strings.Fields(got[i])[2], &at); err != nil || at < end || at > end+60_000 {
			t.Errorf("%s, want expire time %d (%v)", got[i], end, err)
		}
	}
}

// As in Redis, only the last command or transaction may be truncated.
func TestOnlyLastCommandMayBeTruncated(t *testing.T) {
	const manifest = "file a.1.base.aof seq 1 type b\nfile a.0.incr.aof seq 0 type h\nfile a.1.incr.aof seq 1 type i\nfile \"a 2.aof\" seq 2 type i\n"
	first, second := commands("INCR n"), commands("INCR n", "MULTI", "INCR n", "EXEC")
	for _, cut := range []int{0, 1, 9, len(first) - 1, len(first), len(first) + 3, len(second) - 1} {
		dir := writeFiles(t, map[string]string{"a.manifest": manifest, "a.1.base.aof": first, "a.1.incr.aof": first, "a 2.aof": second[:cut]})
		want := "0 n 0 [2]"
		if cut >= len(first) {
			want = "0 n 0 [3]"
		}
		whole := cut == 0 || cut == len(first)
		if got, warnings, err := read(t, dir); err != nil || !slices.Equal(got, []string{want}) || (warnings == 0) != whole {
			t.Fatalf("after %d bytes: got %q, %d warnings, %v, want %s", cut, got, warnings, err, want)
		}
	}
	for name, files := range map[string]map[string]string{
		"unexpected EOF":        {"a.manifest": manifest, "a.1.base.aof": first, "a.1.incr.aof": first[:9], "a 2.aof": second},
		"corrupt at byte 21":    {"a.manifest": "file f seq 1 type i", "f": first + "garbage\r\n" + second},
		"no such file":          {"a.manifest": manifest},
		"invalid manifest line": {"a.manifest": "file ../f seq 1 type i", "f": first},
		"2 base files":          {"a.manifest": "file f seq 1 type b\nfile f seq 2 type b", "f": first},
		"found 0 files":         {"f": first},
		"found 2 files":         {"a.manifest": "", "b.manifest": ""},
		"only database indexes": {"a.manifest": "file f seq 1 type i", "f": commands("SELECT 999")},
	} {
		if _, _, err := read(t, writeFiles(t, files)); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("got %v, want %s", err, name)
		}
	}
}

// baseFile returns an RDB file, and the same file marked as an AOF preamble.
func baseFile(t *testing.T) (text, base string) {
	t.Helper()
	b, err := os.ReadFile("../../redis/rdb/testdata/redis-7.0.rdb")
	if err != nil {
		t.Fatal(err)
	}
	const note = "\xfa\x08aof-base\xc0\x00"
	base = strings.Replace(string(b), note, "\xfa\x08aof-base\xc0\x01", 1)
	return string(b), base[:len(base)-8] + strings.Repeat("\x00", 8) // no checksum
}

// hookContext is a context that runs a hook whenever Err is called.
type hookContext struct {
	context.Context
	do func()
}

func (b hookContext) Err() error {
	b.do()
	return b.Context.Err()
}

// A file is read several times, and Redis may append to it or replace it in between. The records
// must still reflect a single point in time.
func TestConcurrentFileChanges(t *testing.T) {
	_, base := baseFile(t)
	for at := 0; ; at++ { // change the file before a different read in each iteration
		path := filepath.Join(writeFiles(t, map[string]string{"appendonly.aof": base + commands("RPUSH list c")}), "appendonly.aof")
		seen := 0
		got, _, err := readUntil(hookContext{t.Context(), func() {
			if seen++; seen != at+1 {
				return
			}
			f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
			if err != nil {
				t.Error(err)
				return
			}
			_, err = f.WriteString(commands("SELECT 0", "INCR number"))
			err = errors.Join(err, f.Close(), os.Rename(path, path+".old"), os.WriteFile(path, []byte(commands("SET other 1")), 0o600))
			if err != nil {
				t.Error(err)
			}
		}}, path)
		if seen <= at {
			return
		}
		if before, after := slices.Contains(got, "0 number 0 [12345]"), slices.Equal(got, []string{"0 other 0 [1]"}); err != nil || !before && !after {
			t.Errorf("file changed before read %d: got %q, %v", at, got, err)
		}
	}
}

// An AOF may start with an RDB preamble, followed directly by commands. A plain RDB file is read
// unchanged.
func TestBaseFilesAreRead(t *testing.T) {
	text, base := baseFile(t)
	dir := writeFiles(t, map[string]string{
		"dump.rdb": text, "appendonly.aof": base + commands("INCR number", "RENAME stream s2", "DEL s2", "RPUSH list c"),
		"moved.aof":  base + commands("SELECT 0", "MOVE number 3", "SWAPDB 0 3", "FUNCTION FLUSH"),
		"script.aof": base + commands("SELECT 3", "EVAL return(redis.call('append','other','x')) 0"),
	})
	const stream = "stream [1-1 2-1 g:1 1-1@1798068197571]"
	for name, want := range map[string][]string{
		"moved.aof":      {"0 number 0 [12345]", "3 list 0 [a b 3 -70000]", "3 later 4102444800123 [v]", "0 other 0 [db]", "3 " + stream},
		"script.aof":     {"0 number 0 [12345]", "3 other 0 [dbx]", "0 " + stream},
		"dump.rdb":       {"0 number 0 [12345]", "0 list 0 [a b 3 -70000]", "0 later 4102444800123 [v]", "3 other 0 [db]", "0 " + stream},
		"appendonly.aof": {"0 number 0 [12346]", "0 list 0 [a b 3 -70000 c]", "0 later 4102444800123 [v]", "3 other 0 [db]"},
	} {
		got, _, err := read(t, filepath.Join(dir, name))
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, line := range want {
			if !slices.Contains(got, line) {
				t.Errorf("%s lacks %s", name, line)
			}
		}
	}
}

// Redis has already executed every command, so no work limit applies. Keys that no command touches
// are not loaded into memory.
func TestExpensiveCommandsAreReplayed(t *testing.T) {
	var members, again strings.Builder
	for n := range 1000 {
		fmt.Fprint(&members, " member", n)
		again.WriteString(" s")
	}
	dir := writeFiles(t, map[string]string{"appendonly.aof": commands("SADD s"+members.String(), "SINTERSTORE one"+again.String(), "RENAME one two", "DEL s")})
	if got, _, err := read(t, filepath.Join(dir, "appendonly.aof")); err != nil || len(got) != 1 || !strings.HasPrefix(got[0], "0 two 0 [member") {
		t.Errorf("%d records, %v", len(got), err)
	}
}

func TestEpochLibrariesAreSkipped(t *testing.T) {
	library := func(name string) string {
		return fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() end)", name)
	}
	var dump strings.Builder
	var aof []byte
	f := rdb.NewFile(&dump, true, false)
	for _, name := range []string{"holdfast_epoch_3", "app"} {
		f.Library(library(name))
		aof = resp.AppendRequest(aof, "FUNCTION", "LOAD", library(name))
	}
	if err := f.Finish(); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{"dump.rdb": dump.String(), "appendonly.aof": string(aof)}
	dir := writeFiles(t, files)
	for name := range files {
		if got, _, err := read(t, filepath.Join(dir, name)); !slices.Equal(got, []string{library("app")}) {
			t.Errorf("%s: got %q (%v)", name, got, err)
		}
	}
}
