package importer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// P1: a Redis does at once what is too much for one entry of the log. The import goes on, and each
// command is executed once.
func TestHeavyCommandsOfARedisAreRepeated(t *testing.T) {
	t.Parallel()
	old := testkit.StartRedis(t, "--databases", "20")
	i, app := newImporting(t), testkit.MustDial(t, old.Addr())
	fill := []string{"SADD", "s"}
	for n := range 1000 {
		fill = append(fill, fmt.Sprint("member", n))
	}
	app.MustDo(t, fill...)
	app.MustDo(t, "RPUSH", "l", "a")
	app.MustDo(t, "SET", "kept", "v", "PX", "500000")
	i.here.MustDo(t, "IMPORT", "START", old.Addr())
	i.wait("following")
	inter := func(to string, times int) []string {
		return slices.Concat([]string{"SINTERSTORE", to}, strings.Fields(strings.Repeat("s ", times)))
	}
	const tooMuch, half = 2500, 1300 // readings of the set
	for _, c := range [][]string{
		{"INCR", "n"},
		inter("one", tooMuch),
		{"INCR", "n"},
		{"MULTI"},
		{"INCR", "n"},
		inter("two", half), inter("three", half),
		{"DEL", "l"},
		{"PEXPIRE", "two", "400000"},
		{"EXEC"},
		{"INCR", "n"},
	} {
		app.MustDo(t, c...)
	}
	follows := func(n string) {
		t.Helper()
		testkit.Eventually(t, 10*soon, "the cluster has everything", func() error {
			got := string(i.here.MustDo(t, "GET", "n").Text)
			return testkit.Check(got == n, "n is %s", got)
		})
		i.wait("following")
	}
	follows("4")
	if copied := i.importer.cfg.Store.Import().Keys; copied != 3 {
		t.Errorf("all keys were copied again: %d", copied)
	}
	i.same(app, "DBSIZE", "SCARD one", "SCARD two", "SISMEMBER three member7", "EXISTS l")
	i.sameTTLs(app, "kept", "two")
	// What exchanges whole databases cannot be executed in a scratch store.
	for _, c := range [][]string{{"MULTI"}, {"INCR", "n"}, {"SWAPDB", "1", "2"}, inter("one", half), inter("four", half), {"EXEC"}} {
		app.MustDo(t, c...)
	}
	follows("5")
	i.same(app, "DBSIZE", "SCARD four")
	// Nor can anybody take a key of a database that the cluster lacks.
	for _, c := range [][]string{{"MULTI"}, inter("one", half), inter("two", half), {"SELECT", "17"}, {"SET", "k", "v"}, {"EXEC"}} {
		app.MustDo(t, c...)
	}
	i.wait("stopped")
}

// P1: a step can have an unknown outcome, and be applied after this node has asked the Redis to go
// on from the place before it. The Redis sends it once more, and it must not be applied again.
func TestALateStepIsAppliedOnce(t *testing.T) {
	t.Parallel()
	old := testkit.StartRedis(t)
	i, app := newImporting(t), testkit.MustDial(t, old.Addr())
	m := i.importer
	var late atomic.Bool
	applied := make(chan error, 1)
	relay := relaying(t, old.Addr(), func(request []byte) {
		if !bytes.Contains(request, []byte("PSYNC")) || !late.CompareAndSwap(true, false) {
			return
		}
		_, err := app.Do("INCR", "n")
		c, failed := m.server(old.Addr()).Connect(t.Context())
		if err = cmp.Or(err, failed); err != nil {
			applied <- err
			return
		}
		defer c.Close()
		end, err := c.End(t.Context())
		if err == nil {
			step := psyncclient.Step{Offset: end.Offset, Effects: []command.Effect{{Args: [][]byte{[]byte("INCR"), []byte("n")}}}}
			_, err = m.execute(t.Context(), []importStep{{Step: step, after: m.cfg.Store.Import().Offset}})
		}
		applied <- err
	})
	i.here.MustDo(t, "IMPORT", "START", relay)
	i.wait("following")
	late.Store(true)
	m.disconnect()
	if err := <-applied; err != nil {
		t.Fatal(err)
	}
	app.MustDo(t, "SET", "last", "1")
	testkit.Eventually(t, 10*soon, "the cluster has everything", func() error {
		return testkit.Check(i.here.MustDo(t, "EXISTS", "last").Int() == 1, "the last key is missing")
	})
	i.same(app, "GET n")
}

// relaying returns an address that leads to another one. seen is called with what clients send,
// before that is passed on.
func relaying(t *testing.T, to string, seen func(request []byte)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var parts sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		parts.Wait()
	})
	serve := func(client net.Conn) {
		defer client.Close()
		defer context.AfterFunc(t.Context(), func() { _ = client.Close() })()
		server, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		defer server.Close()
		parts.Go(func() {
			_, _ = io.Copy(client, server)
			_ = client.Close()
		})
		b := make([]byte, 1<<16)
		for {
			n, err := client.Read(b)
			if err != nil {
				return
			}
			seen(b[:n])
			if _, err := server.Write(b[:n]); err != nil {
				return
			}
		}
	}
	parts.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			parts.Go(func() { serve(client) })
		}
	})
	return l.Addr().String()
}

// stalledImport is a cluster with an import from a Redis that does not answer.
func stalledImport(t *testing.T, phase store.ImportPhase) *dataCentre {
	t.Helper()
	d := neighbour(t)
	err := d.replace(t.Context(), func(*store.Import) (*store.Import, error) {
		return &store.Import{Phase: phase, Source: testkit.Loopback(testkit.Ports(t))}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// P1: a step of the stream is too much for the log while somebody else changes the record of the
// import. No step gets lost.
func TestStepsAlongsideOtherChangesAreExecuted(t *testing.T) {
	t.Parallel()
	d := stalledImport(t, store.ImportFollowing)
	step := func(words ...string) importStep {
		args := make([][]byte, len(words))
		for i, w := range words {
			args[i] = []byte(w)
		}
		return importStep{Step: psyncclient.Step{Effects: []command.Effect{{Args: args}}}}
	}
	fill := []string{"SADD", "s"}
	for n := range 1000 {
		fill = append(fill, fmt.Sprint("member", n))
	}
	const rounds = 10
	heavy := slices.Concat([]string{"SINTERSTORE", "to"}, strings.Fields(strings.Repeat("s ", 2500)))
	ctx, cancel := context.WithCancel(t.Context())
	var others sync.WaitGroup
	others.Go(func() {
		for ctx.Err() == nil {
			_ = d.confirm(ctx)
		}
	})
	steps := []importStep{step(fill...)}
	for range rounds {
		steps = append(steps, step("INCR", "n"), step(heavy...), step("INCR", "n"))
	}
	err := streamApplier{d.Importer}.apply(t.Context(), steps)
	cancel()
	others.Wait()
	if got := string(d.app.MustDo(t, "GET", "n").Text); err != nil || got != fmt.Sprint(2*rounds) {
		t.Errorf("%s of %d steps were executed: %v", got, 2*rounds, err)
	}
	late := step("INCR", "n")
	late.after = 1 // another master has gone on from there
	if _, err := d.execute(t.Context(), []importStep{late}); !errors.Is(err, errGoneOn) {
		t.Errorf("a step of a former master: %v", err)
	}
	// P7: neither short commands that make long values nor many of those take much memory.
	long := []command.Effect{step("SETRANGE", "a", "600000", "x").Effects[0], step("SETRANGE", "b", "600000", "x").Effects[0]}
	for limit, fits := range map[int64]bool{1 << 20: false, 2 << 20: true} {
		if a, err := (streamApplier{d.Importer}).scratch(long, limit); err != nil || (a != nil) != fits {
			t.Errorf("with %d bytes: %v, %v", limit, a != nil, err)
		}
	}
	c := copier{ctx: t.Context(), m: d.Importer}
	for range 5 {
		if err := c.put(0, [][]byte{[]byte("SET"), []byte("long"), make([]byte, copySteps*stepBytes/2)}); err != nil {
			t.Fatal(err)
		}
		if c.total > copySteps*stepBytes {
			t.Errorf("%d bytes wait", c.total)
		}
	}
}

// P1: a large command of a Redis changes several keys. The cluster has all of it or nothing, even
// if the master dies or the cluster takes over meanwhile.
func TestLargeCommandsAreThereAsAWhole(t *testing.T) {
	t.Parallel()
	d := stalledImport(t, store.ImportFollowing)
	effect := func(line string) command.Effect { return command.Effect{DB: 1, Args: bytes.Fields([]byte(line))} }
	first := importStep{Step: psyncclient.Step{DB: 1, Effects: []command.Effect{effect("MSET a 1 b 1 gone 1")}}}
	if _, err := d.execute(t.Context(), []importStep{first}); err != nil {
		t.Fatal(err)
	}
	d.app.MustDo(t, "SELECT", "1")
	r := streamApplier{d.Importer}
	carryOut := func(after int64) error {
		t.Helper()
		s := importStep{after: after, Step: psyncclient.Step{Offset: 9, DB: 1, Effects: []command.Effect{effect("MSET a 2 b 2"), effect("DEL gone")}}}
		a, err := r.scratch(s.Effects, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		return r.atOnce(t.Context(), &s, a)
	}
	has := func(want string) {
		t.Helper()
		if got := d.app.MustDo(t, "MGET", "a", "b", "gone").String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	const elsewhere = 1 // an offset from which another master has gone on
	if err := carryOut(elsewhere); !errors.Is(err, errGoneOn) {
		t.Errorf("got %v", err)
	}
	has(`*[$"1" $"1" $"1"]`)
	if now := d.cfg.Store.Import(); now.DB != 1 || now.Phase != store.ImportFollowing {
		t.Errorf("the next master cannot go on: %+v", now)
	}
	if err := carryOut(0); err != nil {
		t.Error(err)
	}
	has(`*[$"2" $"2" $null]`)
	if err := carryOut(elsewhere); !errors.Is(err, errGoneOn) {
		t.Errorf("got %v", err)
	}
	if err := d.change(t.Context(), func(now *store.Import) error { now.Phase = store.ImportDone; return nil }, d.leftovers()...); err != nil {
		t.Fatal(err)
	}
	if keys := d.app.MustDo(t, "DBSIZE").Int(); keys != 2 {
		t.Errorf("%d keys are left", keys)
	}
}

// P1: the libraries of functions of a Redis replace those of the cluster together, so that a
// cluster that takes over in the middle of a copy never has a part of them.
func TestLibrariesComeTogether(t *testing.T) {
	t.Parallel()
	d := stalledImport(t, store.ImportCopying)
	var set librarySet
	load := func(n, size, limit int) {
		t.Helper()
		set = librarySet{}
		for i := range n {
			code := fmt.Sprintf("#!lua name=l%d\nredis.register_function('f%d', function() return %d end)\n--", i, i, n)
			if err := set.add([]byte(code + strings.Repeat("x", size))); err != nil {
				t.Fatal(err)
			}
		}
		before := d.cfg.Store.Import().Version
		if err := d.load(t.Context(), &set, 0); err != nil {
			t.Fatal(err)
		}
		if steps := d.cfg.Store.Import().Version - before; steps > uint64(limit) {
			t.Errorf("%d libraries of %d bytes took %d steps", n, size, steps)
		}
		if got := len(d.app.MustDo(t, "FUNCTION", "LIST").Elems); got != n {
			t.Errorf("%d libraries of %d", got, n)
		}
	}
	load(4, 100<<10, 1)
	load(30, 100<<10, 31) // too much work for one step
	if err := set.add(make([]byte, store.MaxScriptBytes)); err == nil {
		t.Error("there is room for any number")
	}
}
