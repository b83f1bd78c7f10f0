package replicator_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/migrate/replicator"
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/leak"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

func TestMain(m *testing.M) {
	leak.Main(m)
}

const (
	timeout   = time.Minute
	databases = 16
	// maxEntry stands in for the log's limit on the size of an entry.
	maxEntry = 3 << 20
)

// cluster is a Replicator with a real store and a log that applies operations immediately.
type cluster struct {
	*replicator.Replicator
	t        *testing.T
	store    *store.Store
	table    *command.Table
	settings *config.Settings
	budget   int64
	term     atomic.Uint64
	stop     func()                // stops the current Replicator
	verify   atomic.Pointer[error] // the result of Config.Verify
	// intercept is called before each operation. If it returns true, the operation is not applied
	// and is reported as in doubt.
	intercept atomic.Pointer[func(op [][]byte) bool]
}

// newCluster returns a standalone cluster whose max-entry-bytes is 1 MiB.
func newCluster(t *testing.T) *cluster {
	t.Helper()
	cfg, err := config.Load(config.Sources{Flags: []config.Setting{{Name: "max-entry-bytes", Value: "1mb"}}})
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, store: store.New(databases), settings: config.NewSettings(cfg), budget: 16 << 20, stop: func() {}}
	if c.table, err = command.Join(command.DataSpecs(), command.InternalSpecs(), command.PublishSpecs()); err != nil {
		t.Fatal(err)
	}
	c.store.Update(c.Now(), 0, func(tx *store.Tx) {
		tx.ChangeSystem(func(sys *store.System) {
			sys.Settings = store.Settings{Databases: databases, MaxEntryBytes: 1 << 20, MaxBulkBytes: 1 << 20, WorkLimitMilli: 10}
		})
	})
	c.failOver()
	t.Cleanup(func() { c.stop() })
	return c
}

// following returns a cluster that has copied the source.
func following(t *testing.T, kind primacy.Kind, addr string) *cluster {
	t.Helper()
	c := newCluster(t)
	c.start(kind, addr)
	c.drain()
	return c
}

func (c *cluster) IsMaster() bool                        { return true }
func (c *cluster) Term() uint64                          { return c.term.Load() }
func (c *cluster) Now() int64                            { return clock.System{}.WallMilli() }
func (c *cluster) View(db int, fn func(r *store.Reader)) { c.store.View(c.Now(), db, fn) }
func (c *cluster) Budget() int64                         { return c.budget }
func (c *cluster) Refusal() error                        { return nil }

func (c *cluster) Submit(b *command.Batch) {
	b.Start()
	oversized := slices.ContainsFunc(b.Requests, func(r command.Request) bool { return len(slices.Concat(r.Args...)) > maxEntry })
	for i := range b.Requests {
		switch op, intercept := b.Requests[i].Args, c.intercept.Load(); {
		case oversized:
			b.Complete(i, command.Rejected, resp.Err(resp.ErrEntryTooBig))
		case intercept != nil && (*intercept)(op):
			b.Complete(i, command.InDoubt, resp.Err(resp.Error("INDOUBT")))
		default:
			b.Complete(i, command.Replied, c.apply(op))
		}
	}
}

func (c *cluster) apply(op [][]byte) (reply resp.Value) {
	call := command.Call{Spec: c.table.ByName(string(op[0])), Args: op}
	c.store.Update(c.Now(), 0, func(tx *store.Tx) { reply = call.Write(tx, command.NopObserver{}) })
	return reply
}

// onOperation sets the intercept function.
func (c *cluster) onOperation(fn func(op [][]byte) bool) { c.intercept.Store(&fn) }

func server(addr string) *respclient.Server {
	return &respclient.Server{Addr: addr, Dial: new(net.Dialer).DialContext}
}

// failOver replaces the Replicator, so that only the replicated state survives.
func (c *cluster) failOver() {
	c.stop()
	c.term.Add(1)
	r := replicator.New(replicator.Config{
		Store: c.store, Table: c.table, Settings: c.settings, Log: c, Memory: c, Server: server,
		Clock: clock.System{}, Logger: slog.New(slog.NewTextHandler(c.t.Output(), nil)),
		Verify: func(context.Context, *respclient.Client) error {
			if err := c.verify.Load(); err != nil {
				return *err
			}
			return nil
		},
	})
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(ctx) })
	c.Replicator, c.stop = r, func() { cancel(); running.Wait() }
}

func (c *cluster) setPrimacy(change func(s *primacy.State), progress *store.Import, effects ...command.Effect) {
	c.t.Helper()
	var next primacy.State
	if current := c.store.Primacy(); current != nil {
		next = *current
	}
	change(&next)
	if err := c.Replicator.Submit(c.t.Context(), command.PrimacySet(&next, progress, effects...)); err != nil {
		c.t.Fatal(err)
	}
	c.Refresh()
}

// start starts a new import.
func (c *cluster) start(kind primacy.Kind, addr string) {
	c.t.Helper()
	c.setPrimacy(func(s *primacy.State) {
		s.Phase, s.Peer = primacy.Syncing, primacy.Peer{Kind: kind, Addr: addr}
	}, &store.Import{Copying: true})
}

// repoint changes the source's address, as after a failover of the source.
func (c *cluster) repoint(addr string) {
	c.t.Helper()
	c.setPrimacy(func(s *primacy.State) { s.Peer.Addr = addr }, nil)
}

func (c *cluster) connect() *respclient.Client {
	c.t.Helper()
	conn, err := server(c.store.Primacy().Peer.Addr).Connect(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (c *cluster) tryDrain() error {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	return c.Drain(ctx, c.connect())
}

func (c *cluster) drain() {
	c.t.Helper()
	if err := c.tryDrain(); err != nil {
		c.t.Fatal(err)
	}
}

// checkEqual drains the source and compares its keys with the cluster's.
func (c *cluster) checkEqual() {
	c.t.Helper()
	c.drain()
	if !c.store.Primacy().Peer.Kind.Streams() { // the next pass may be staging a value
		cleanup, resume := c.Pause(c.t.Context())
		defer resume()
		c.setPrimacy(func(*primacy.State) {}, nil, cleanup...)
	}
	c.checkKeys(sourceKeys(c.t, c.store.Primacy().Peer.Addr))
}

func (c *cluster) checkKeys(want map[string]string) {
	c.t.Helper()
	if got := c.keys(); !maps.Equal(got, want) {
		c.t.Errorf("the cluster has %d keys, want %d:\n got %.1000s\nwant %.1000s", len(got), len(want), fmt.Sprint(got), fmt.Sprint(want))
	}
}

// checkHalts checks that replication halts for the given reason.
func (c *cluster) checkHalts(reason string) {
	c.t.Helper()
	err := c.tryDrain()
	if halted := c.store.Import().Halted; err == nil || !strings.Contains(halted, reason) || fmt.Sprint(c.Problem()) != halted {
		c.t.Fatalf("Drain returned %v, Halted is %q and Problem is %v; want %q", err, halted, c.Problem(), reason)
	}
}

// keys returns a description of each value, by database and key.
func (c *cluster) keys() map[string]string {
	keys := map[string]string{}
	view := c.store.Freeze()
	defer view.Release()
	for db := range databases {
		_ = view.Each(db, func(r store.Record) error {
			keys[fmt.Sprint(db, " ", r.Key)] = describe(command.DumpPayload(r.Value, 0), r.ExpireTime)
			return nil
		})
	}
	return keys
}

func (c *cluster) libraries() (names []string) {
	c.View(0, func(r *store.Reader) {
		for name := range r.Scripts().All(store.ScriptLibrary) {
			names = append(names, name)
		}
	})
	slices.Sort(names)
	return names
}

// sourceKeys is like cluster.keys for a server.
func sourceKeys(t *testing.T, addr string) map[string]string {
	t.Helper()
	keys, conn := map[string]string{}, testkit.MustDial(t, addr)
	for db := range databases {
		if _, err := conn.Do("SELECT", strconv.Itoa(db)); err != nil && db > 0 {
			break
		}
		for _, key := range conn.MustDo(t, "KEYS", "*").Strings() {
			keys[fmt.Sprint(db, " ", key)] = describe(conn.MustDo(t, "DUMP", key).Text, conn.MustDo(t, "PEXPIRETIME", key).Int())
		}
	}
	return keys
}

// expireTime is the only expire time that the tests set, in Unix ms.
const expireTime = "4000000000000"

// describe summarizes a value independently of its encoding. It rounds the expire time to minutes,
// because a scan only estimates it.
func describe(payload []byte, expireTime int64) string {
	r, err := rdb.NewReader(payload, 1<<30)
	if err != nil {
		return err.Error()
	}
	if r.Kind() == rdb.StreamKind {
		return fmt.Sprint(describeStream(r), ":", expireTime/60_000)
	}
	var elements []string
	for e := range r.Elements() {
		elements = append(elements, fmt.Sprint(string(e.Name), " ", string(e.Value), " ", e.Score, e.ExpireTime))
	}
	if r.Kind() != rdb.List {
		slices.Sort(elements)
	}
	return fmt.Sprintf("%d:%d:%.4x:%d", r.Kind(), len(elements), sha256.Sum256([]byte(strings.Join(elements, "\n"))), expireTime/60_000)
}

// describeStream returns the length of a stream and a hash of all but its consumer timestamps.
func describeStream(r *rdb.Reader) string {
	s := collection.StreamOf(collection.Body{}, 0)
	if err := r.LoadStream(&s, 1<<30, func(int64) error { return nil }); err != nil {
		return err.Error()
	}
	timeless := collection.StreamOf(s.Body(), 0)
	for g := range s.Groups() {
		for c := range s.Consumers(g.Name) {
			timeless.SetConsumer(g.Name, collection.Consumer{Name: c.Name})
		}
	}
	return fmt.Sprintf("stream:%d:%.4x", s.Len(), sha256.Sum256(rdb.StreamPayload(&timeless, 0)))
}

// run executes commands on a new connection. Arguments are separated by spaces.
func run(t *testing.T, addr string, lines ...string) {
	t.Helper()
	conn := testkit.MustDial(t, addr)
	for _, line := range lines {
		conn.MustDo(t, strings.Fields(line)...)
	}
}

// info returns a field of a server's INFO.
func info(t *testing.T, addr, field string) string {
	t.Helper()
	conn := testkit.MustDial(t, addr)
	defer conn.Close()
	_, rest, _ := strings.Cut(string(conn.MustDo(t, "INFO").Text), "\n"+field+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}

func awaitInfo(t *testing.T, addr, field, want string) {
	t.Helper()
	testkit.Eventually(t, timeout, field+" is "+want, func() error {
		got := info(t, addr, field)
		return testkit.Check(got == want, "%s is %s", field, got)
	})
}

// restart kills a server, and starts it again with whatever it has saved.
func restart(t *testing.T, r *testkit.Redis) {
	t.Helper()
	r.Kill9()
	r.Start()
	testkit.Eventually(t, timeout, "Redis responds", func() error {
		conn, err := testkit.Dial(r.Addr(), time.Second)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = conn.Do("DBSIZE")
		return err
	})
}

// redisKinds names the ways to replicate a single Redis server.
var redisKinds = map[string]primacy.Kind{"stream": primacy.Redis, "scan": primacy.RedisScan}
