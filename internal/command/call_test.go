package command_test

import (
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/sys/crash"
	"github.com/holdfast/holdfast/store"
)

// recorder is an Observer that records panic locations and work.
type recorder []string

func (w *recorder) Panicked(c *command.Call) { *w = append(*w, c.Spec.Name+" "+crash.Location()) }

func (w *recorder) Ran(x *command.Exec, i int, work int64) {
	*w = append(*w, x.Queue[i].Spec.Name+" "+strconv.FormatInt(work, 10))
}

func (w *recorder) Called(*command.Call, resp.Value, int64) {}

func (w *recorder) Denied(*command.Call, acl.Denial, []byte) {}

func (w *recorder) Applied(*command.Call, []store.Event) {}

func panics(args [][]byte) resp.Value { return resp.Bulk(args[len(args)]) }

// Regardless of its route, a call that panics replies with an error, and the panic's source
// location is reported. A write that panics is rolled back.
func TestCallsRecoverFromPanics(t *testing.T) {
	args := func(args [][]byte) ([][]byte, error) { return args, nil }
	read := &command.Spec{Name: "read", Do: command.Reads(args, func(_ *store.Reader, a [][]byte) resp.Value { return panics(a) })}
	read.Do.Frozen = func(_ *store.Frozen, _ int, a [][]byte) resp.Value { return panics(a) }
	write := &command.Spec{Name: "write", Do: command.Writes(args, func(tx *store.Tx, a [][]byte) resp.Value {
		tx.Set([]byte("k"), store.StringValue([]byte("half")), 0)
		return panics(a)
	})}
	st := newStore()
	var w recorder
	var got []resp.Value
	r, wr := command.Call{Spec: read, Args: byteArgs([]string{"read"})}, command.Call{Spec: write, Args: byteArgs([]string{"write"})}
	st.View(1, 0, func(rd *store.Reader) { got = append(got, r.Read(rd, &w)) })
	f := st.Freeze()
	got = append(got, r.ReadFrozen(f, &w))
	f.Release()
	st.Update(1, 1, func(tx *store.Tx) { got = append(got, wr.Write(tx, &w)) })
	for i, v := range got {
		if !v.IsError() || string(v.Bytes()) != string(resp.ErrInternal) {
			t.Errorf("call %d replied %q, want an internal error", i, v.Bytes())
		}
	}
	if len(w) != len(got) {
		t.Fatalf("%d calls panicked, but the observer recorded %q", len(got), []string(w))
	}
	for i, name := range []string{"read", "read", "write"} {
		if !strings.HasPrefix(w[i], name+" ") || !strings.Contains(w[i], "command_test.panics") || !strings.Contains(w[i], "call_test.go:") {
			t.Errorf("wrong panic location: %q", w[i])
		}
	}
	st.View(1, 0, func(rd *store.Reader) {
		if rd.Len() != 0 {
			t.Error("the write was not rolled back")
		}
	})
}

// A nonexistent database is an error on every execution path.
func TestCallsRejectNonexistentDatabases(t *testing.T) {
	st, table := newStore(), dataTable(t)
	c := command.Call{Spec: table.ByName("get"), DB: 99, Args: byteArgs([]string{"GET", "k"})}
	x := command.Exec{Queue: []command.Call{c}, Watch: []command.Watched{{DB: 99, Key: []byte("k")}}}
	st.View(1, 0, func(r *store.Reader) {
		if v := c.Read(r, nil); string(v.Bytes()) != string(resp.ErrDBIndex) {
			t.Errorf("read replied %q, want a database index error", v.Bytes())
		}
		if v := x.Read(r, nil); v.Kind() != resp.KindNullArray {
			t.Errorf("transaction with a watched key replied %v, want a null array", v)
		}
	})
	c.Spec = table.ByName("keys")
	st.View(1, 0, func(r *store.Reader) {
		if c.WantsFrozen(r) {
			t.Error("WantsFrozen is true for a nonexistent database")
		}
	})
}

// FUNCTION LIST may have to compile all libraries, so it runs on a frozen view. The reply must be
// the same as when it runs under the store's lock.
func TestFunctionsAreListedOutsideTheLock(t *testing.T) {
	m := newMemory(t, 2)
	ask(t, m, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)")
	c := command.Call{Args: byteArgs([]string{"FUNCTION", "LIST", "WITHCODE"})}
	c.Spec, _ = m.table.Lookup(c.Args)
	var want resp.Value
	m.store.View(m.now, 0, func(r *store.Reader) {
		if want = c.Read(r, m); !c.WantsFrozen(r) {
			t.Error("WantsFrozen = false, want true")
		}
	})
	f := m.store.Freeze()
	defer f.Release()
	if got := c.ReadFrozen(f, m); want.Len() != 1 || string(got.Append(nil, 2)) != string(want.Append(nil, 2)) {
		t.Errorf("got %s, want %s", got.Append(nil, 2), want.Append(nil, 2))
	}
}

// After CompileScripts, the first call to a restored script or function needs no compilation.
func TestRestoredScriptsArePrecompiled(t *testing.T) {
	long := strings.Repeat("\nif false then f(1, 2) end", 3000)
	library := "#!lua name=l" + long + "\nredis.register_function('f', function() return 1 end)"
	m := newMemory(t, 2)
	ask(t, m, "SCRIPT", "LOAD", long+" return 1")
	ask(t, m, "FUNCTION", "LOAD", library)
	f := m.store.Freeze()
	defer f.Release()
	for _, call := range [][]string{{"EVALSHA", script.SHA1(long + " return 1"), "0"}, {"FCALL", "f", "0"}} {
		allocates := func() uint64 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			if reply := ask(t, m, call...); reply.String() != ":1" {
				t.Fatalf("%s replied %s", call[0], reply)
			}
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		m.table = dataTable(t) // a new table has an empty compile cache
		compiles := allocates()
		m.table = dataTable(t)
		m.table.CompileScripts(f.System().Scripts, func() bool { return true })
		if runs := allocates(); runs > compiles/4 {
			t.Errorf("%s allocated %d bytes when precompiled, %d when not; want at most a quarter", call[0], runs, compiles)
		}
	}
}

func TestFirstKey(t *testing.T) {
	table := dataTable(t)
	for line, want := range map[string]string{"set k v": "k", "eval s 1 k v": "k", "eval s 0 v": "", "xread streams k 0": "", "dbsize": ""} {
		args := byteArgs(strings.Fields(line))
		if got := table.ByName(string(args[0])).FirstKey(args); string(got) != want {
			t.Errorf("%s: the first key is %q, want %q", line, got, want)
		}
	}
}
