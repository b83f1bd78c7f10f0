package respserver_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

// faultySpecs returns two read commands that panic. FAULTY panics inline or in a view. FAULTYALL
// panics in a frozen view if there are many keys.
func faultySpecs() []*command.Spec {
	args := func(args [][]byte) ([][]byte, error) { return args, nil }
	crash := func(args [][]byte) resp.Value { return resp.Bulk(args[len(args)]) }
	faulty := &command.Spec{
		Name: "faulty", Arity: 2, Flags: command.FlagFast, Group: "string", Keys: []command.Keys{{Flags: command.KeyRO, First: 1, Step: 1}},
		Do: command.Reads(args, func(_ *store.Reader, a [][]byte) resp.Value { return crash(a) }),
	}
	all := &command.Spec{
		Name: "faultyall", Arity: 1, Group: "generic",
		Do: command.Reads(args, func(_ *store.Reader, a [][]byte) resp.Value { return crash(a) }),
	}
	all.Do.Frozen = func(_ *store.Frozen, _ int, a [][]byte) resp.Value { return crash(a) }
	return []*command.Spec{faulty, all}
}

// On every execution path, a read that panics gets an error reply, its source location is logged,
// and other commands are unaffected.
func TestReadsThatPanicAreAnswered(t *testing.T) {
	t.Parallel()
	const internal = "!ERR internal error"
	var log testkit.LogBuffer
	w := startFullStack(t, func(c *respserver.Config, _ *raftfsm.ProposerConfig) {
		c.Log = slog.New(slog.NewTextHandler(&log, nil))
	})
	p := w.dial(t)
	p.want("SET k v", "OK")
	p.want("FAULTY k", internal)
	p.send("GET k", "FAULTY k", "GET k", "FAULTYALL", "GET k")
	p.wantAll("v", internal, "v", internal, "v")
	p.send("SET k w", "FAULTY k", "GET k")
	p.wantAll("OK", internal, "w")
	p.send("MULTI", "GET k", "FAULTY k", "EXEC")
	p.wantAll("OK", "QUEUED", "QUEUED", "[w "+internal+"]")
	p.send("MULTI", "SET k x", "FAULTY k", "GET k", "EXEC")
	p.wantAll("OK", "QUEUED", "QUEUED", "QUEUED", "!EXECABORT Transaction discarded because of: internal error")
	for i := range 11 {
		line := "MSET"
		for n := range 100 {
			line += fmt.Sprintf(" key:%d:%d v", i, n)
		}
		p.want(line, "OK")
	}
	p.want("FAULTYALL", internal)
	p.want("GET k", "w")
	if text := log.String(); strings.Count(text, "panic_test.go:") != 5 {
		t.Errorf("want five logged panics, got: %s", text)
	}
	if in := w.fsm.Stats().Panics; in != 2 {
		t.Errorf("%d inline reads panicked, want 2", in)
	}
}
