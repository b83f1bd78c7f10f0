package command_test

import (
	"flag"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/script"
	"github.com/holdfast/holdfast/store"
)

var rewrite = flag.Bool("rewrite", false, "update testdata with the replies of a real redis-server")

// Each test script produces exactly the expected replies and events when run against a store, in
// both RESP2 and RESP3.
func TestScriptsAgainstTheStore(t *testing.T) {
	for _, path := range scriptPaths(t) {
		s := parsed(t, path)
		for _, proto := range []int{2, 3} {
			t.Run(s.Name+"/"+strconv.Itoa(proto), func(t *testing.T) {
				if s.Socket || s.Proto != 0 && s.Proto != proto {
					t.Skip("the script requires real connections or a different RESP version")
				}
				s.Run(t, newMemory(t, proto), script.Options{Proto: proto})
			})
		}
	}
}

// The same test scripts pass against a real redis-server, which confirms that their expected
// replies are correct.
func TestScriptsAgainstRedis(t *testing.T) {
	verifyScripts(t, testkit.Oracle{}, startOracle(t))
}

// Newer servers confirm the replies that are marked with a version.
func TestScriptsAgainstNewerServers(t *testing.T) {
	for _, o := range testkit.NewerOracles {
		t.Run(o.String(), func(t *testing.T) { verifyScripts(t, o, o.Start(t, oracleDirectives...)) })
	}
}

func verifyScripts(t *testing.T, o testkit.Oracle, server *testkit.Redis) {
	t.Helper()
	open := func(proto int) (script.Session, error) { return script.DialWatched(server.Addr(), proto) }
	for _, path := range scriptPaths(t) {
		if !parsed(t, path).VerifiedBy(o) {
			continue
		}
		if *rewrite {
			if err := script.Update(path, o, open); err != nil {
				t.Fatal(err)
			}
		}
		s := parsed(t, path)
		for _, proto := range []int{2, 3} {
			t.Run(s.Name+"/"+strconv.Itoa(proto), func(t *testing.T) {
				if s.Proto != 0 && s.Proto != proto {
					t.Skip("the script requires a different RESP version")
				}
				session, err := script.DialWatched(server.Addr(), proto)
				if err != nil {
					t.Fatal(err)
				}
				defer session.CloseAll()
				s.Run(t, session, script.Options{Proto: proto, Oracle: true, Server: o})
			})
		}
	}
}

// Every data command is covered by a test script.
func TestEveryCommandHasAScript(t *testing.T) {
	table := dataTable(t)
	covered := map[string]bool{}
	for _, path := range scriptPaths(t) {
		for _, args := range parsed(t, path).Commands() {
			if spec, err := table.Lookup(byteArgs(args)); err == nil {
				covered[spec.FullName()] = true
			}
		}
	}
	for spec := range table.Each() {
		if spec.Do.Route != 0 && !covered[spec.FullName()] {
			t.Errorf("no script covers %s", spec.FullName())
		}
	}
}

func scriptPaths(tb testing.TB) []string {
	tb.Helper()
	return script.Paths(tb, "testdata")
}

func parsed(tb testing.TB, path string) *script.Script {
	tb.Helper()
	s, err := script.Parse(path)
	if err != nil {
		tb.Fatal(err)
	}
	return s
}

// startOracle starts a real redis-server.
func startOracle(tb testing.TB) *testkit.Redis {
	tb.Helper()
	return testkit.StartRedis(tb, oracleDirectives...)
}

var oracleDirectives = []string{"--notify-keyspace-events", "KEA", "--enable-debug-command", "yes"}

// dataTable returns a table of this package's commands.
func dataTable(tb testing.TB) *command.Table {
	tb.Helper()
	var table *command.Table
	table, err := command.Join(command.DataSpecs(), command.TableSpecs(func() *command.Table { return table }))
	if err != nil {
		tb.Fatal(err)
	}
	return table
}

func byteArgs(args []string) [][]byte {
	out := make([][]byte, len(args))
	for i, a := range args {
		out[i] = []byte(a)
	}
	return out
}

// limits has a tenth of the default work limit, so that tests reach it quickly.
var limits = store.Settings{Databases: 16, MaxEntryBytes: 32 << 20, MaxBulkBytes: 32 << 20, WorkLimitMilli: 105}

// newStore returns a store that uses the test limits and the newest apply level.
func newStore() *store.Store {
	s := store.New(limits.Databases)
	s.Update(1, 1, func(tx *store.Tx) {
		tx.Begin(0)
		tx.ChangeSystem(func(sys *store.System) { sys.Settings, sys.Level = limits, command.Level })
	})
	return s
}

// memory is a test session that executes commands directly on a store, without a network, log or
// real clock.
type memory struct {
	table  *command.Table
	store  *store.Store
	proto  int
	now    int64 // current time in ms
	db     map[string]int
	events []string
}

var (
	_ script.Session     = (*memory)(nil)
	_ script.TimePasser  = (*memory)(nil)
	_ script.EventSource = (*memory)(nil)
)

func newMemory(tb testing.TB, proto int) *memory {
	tb.Helper()
	return &memory{table: dataTable(tb), store: newStore(), proto: proto, now: 1_800_000_000_000, db: map[string]int{}}
}

// Do executes a command and returns its reply.
func (m *memory) Do(conn string, args []string) (testkit.Reply, error) {
	return script.FromValue(m.run(conn, byteArgs(args)), m.proto)
}

func (m *memory) run(conn string, args [][]byte) resp.Value {
	// SELECT is normally handled by the connection.
	if len(args) == 2 && strings.EqualFold(string(args[0]), "select") {
		db, _ := strconv.Atoi(string(args[1]))
		m.db[conn] = db
		return resp.OK
	}
	spec, err := m.table.Lookup(args)
	if err == nil {
		err = spec.Do.Check(args)
	}
	if err != nil {
		return resp.Err(err)
	}
	return m.dispatch(spec, m.db[conn], args)
}

func (m *memory) dispatch(spec *command.Spec, db int, args [][]byte) resp.Value {
	switch spec.Do.Route {
	case command.RouteRead:
		return m.read(spec, db, args)
	case command.RouteLocal:
		return spec.Do.Local(nil, args)
	default: // RouteWrite and RouteReplicated
	}
	var reply resp.Value
	c := command.Call{Spec: spec, DB: db, Args: args}
	m.update(func(tx *store.Tx) { reply = c.Write(tx, m) })
	if spec.Do.Wait != nil && reply.Kind() == resp.KindNull {
		return resp.NullArray // a blocking command with no data times out immediately
	}
	return reply
}

// read executes a read command. Before replying, it removes any expired keys that the command
// encountered.
func (m *memory) read(spec *command.Spec, db int, args [][]byte) resp.Value {
	var reply resp.Value
	c := command.Call{Spec: spec, DB: db, Args: args}
	for {
		expired := m.store.View(m.now, db, func(r *store.Reader) { reply = c.Read(r, m) })
		if len(expired) == 0 {
			return reply
		}
		m.update(func(tx *store.Tx) {
			tx.Begin(0)
			for _, v := range expired {
				tx.Expire(v)
			}
		})
	}
}

// Panicked fails the test, because no command may panic.
func (m *memory) Panicked(c *command.Call) { panic("panic in " + c.Spec.FullName()) }

func (m *memory) Ran(*command.Exec, int, int64) {}

func (m *memory) Called(*command.Call, resp.Value, int64) {}

func (m *memory) Denied(*command.Call, acl.Denial, []byte) {}

func (m *memory) Applied(*command.Call, []store.Event) {}

func (m *memory) update(fn func(tx *store.Tx)) {
	for _, e := range m.store.Update(m.now, uint64(m.now), fn) {
		if e.Class&(store.ClassFlushed|store.ClassGroup) == 0 { // not visible to clients
			m.events = append(m.events, e.Name+"("+e.Key+")")
		}
	}
}

// Pass advances the clock.
func (m *memory) Pass(d time.Duration) error {
	m.now += d.Milliseconds()
	return nil
}

// Events returns the events since the last call.
func (m *memory) Events() ([]string, error) {
	events := slices.Clone(m.events)
	m.events = m.events[:0]
	return events, nil
}
