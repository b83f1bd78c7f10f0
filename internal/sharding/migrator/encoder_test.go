package migrator

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/streamsync"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/slotmap"
)

// testShard is a store that executes commands directly.
type testShard struct {
	*store.Store
	t      *testing.T
	id     string
	table  *command.Table
	now    *int64
	events []store.Event
}

func newTestShard(t *testing.T, id string, now *int64) *testShard {
	t.Helper()
	table, err := command.Join(command.DataSpecs(), command.SessionSpecs(), mesh.Commands(nil))
	if err != nil {
		t.Fatal(err)
	}
	s := &testShard{Store: store.New(16), t: t, id: id, table: table, now: now}
	t.Cleanup(s.Close)
	s.update(func(tx *store.Tx) {
		tx.ChangeSystem(func(sys *store.System) {
			sys.Incarnation, sys.HashSeed = id, [2]uint64{uint64(id[0])}
			sys.Level = command.Level
			sys.Settings = store.Settings{Databases: 16, MaxEntryBytes: 32 << 20, MaxBulkBytes: 32 << 20}
		})
		_ = tx.PutShared() // initializes the users
	})
	s.want("+OK", "SESSION POLICY SET web PREFIX sess: OWNER @json/u TOMBSTONE 60 MAXAGE 100")
	return s
}

func (s *testShard) update(fn func(tx *store.Tx)) {
	s.events = append(s.events, s.Update(*s.now, 1, fn)...)
}

// do returns the reply in RESP2, on one line.
func (s *testShard) do(words ...string) string {
	c := command.Call{User: "default"}
	for _, w := range words {
		c.Args = append(c.Args, []byte(w))
	}
	var err error
	if c.Spec, err = s.table.Lookup(c.Args); err != nil || c.Spec.Do.Check(c.Args) != nil || c.Spec.Do.Local != nil {
		return "-invalid"
	}
	var reply resp.Value
	s.update(func(tx *store.Tx) { reply = c.Write(tx, command.NopObserver{}) })
	return strings.Join(strings.Fields(string(reply.Append(nil, 2))), " ")
}

func (s *testShard) want(part, line string) {
	s.t.Helper()
	if got := s.do(strings.Fields(line)...); !strings.Contains(got, part) {
		s.t.Errorf("%s on shard %s: got %q, want %q", line, s.id, got, part)
	}
}

func (s *testShard) change(e slotmap.Event) {
	s.t.Helper()
	if reply := s.do(command.ShardChange(s.id, e)...); reply[0] == '-' {
		s.t.Fatalf("%T on shard %s: %s", e, s.id, reply)
	}
}

func (s *testShard) peer() slotmap.Peer {
	return slotmap.Peer{ID: s.id, Cluster: s.id, Nodes: []slotmap.Node{{}}}
}

// contents describes each key in a way that does not depend on the hash seed.
func (s *testShard) contents() map[string]string {
	view, all := s.Freeze(), map[string]string{}
	defer view.Release()
	_ = view.Each(0, func(rec store.Record) error {
		var parts []string
		if rec.Value.Type() == store.TypeStream {
			streamsync.Create(func(name string, args ...[]byte) {
				if name != "RESTORE" { // includes the consumers' idle times, which writes do not carry
					parts = append(parts, fmt.Sprintf("%q", args))
				}
			}, nil, collection.StreamOf(rec.Value.Body(), 0))
		} else {
			command.DumpElements(rec.Value, func(e rdb.Element) {
				parts = append(parts, fmt.Sprintf("%q %q %g %d", e.Name, e.Value, e.Score, e.ExpireTime))
			})
		}
		if rec.Value.Type() != store.TypeList {
			slices.Sort(parts)
		}
		all[rec.Key] = fmt.Sprint(rec.Value.Type(), rec.ExpireTime, parts)
		return nil
	})
	return all
}

// migration moves all slots from shard a to shard b.
type migration struct {
	a, b   *testShard
	now    int64
	sender slotmap.Sender
	writes journal
	out    *encoder
}

func newMigration(t *testing.T) *migration {
	t.Helper()
	m := &migration{now: 1_800_000_000_000, writes: journal{slots: slotmap.All()}}
	m.a, m.b = newTestShard(t, "a", &m.now), newTestShard(t, "b", &m.now)
	m.a.change(slotmap.Init{})
	m.b.change(slotmap.Join{Deployment: "a", Table: m.a.SlotMap().Table, Peers: []slotmap.Peer{m.a.peer()}})
	m.a.change(slotmap.Link{Peer: m.b.peer()})
	m.a.change(slotmap.Offer{ID: 1, Target: "b", Slots: slotmap.All()})
	m.sender, m.b.events = slotmap.NewSender(m.a.SlotMap()), nil
	m.out = newEncoder(m.a.Store, func(records []byte, effects []string) error {
		step := m.sender.Next(slotmap.Behind).(slotmap.Stage)
		if reply := m.b.do(command.ShardStage("b", step, records, effects)...); reply[0] == '-' {
			t.Fatalf("%.40q: %s", effects, reply)
		}
		m.sender = m.sender.Committed(step, nil)
		return nil
	})
	return m
}

// next commits the next event other than Stage.
func (m *migration) next(on *testShard) {
	e := m.sender.Next(slotmap.Drained)
	on.change(e)
	m.sender = m.sender.Committed(e, on.SlotMap())
}

func (m *migration) copyKeys() {
	m.next(m.b)
	view := m.a.StartJournal(&m.writes, func() {})
	defer view.Release()
	_ = m.out.snapshot(m.a.t.Context(), view, slotmap.All()) // release reports any error
}

func (m *migration) release() {
	m.next(m.a)
	if err := m.out.changes(&m.writes); err != nil {
		m.a.t.Fatal(err)
	}
}

// P1: the target ends up with the source's keys, whatever clients do during the copy.
func TestRandomWritesMigrate(t *testing.T) {
	d := dice.New(testkit.Seed(t)).All()
	for range 40 {
		m := newMigration(t)
		m.a.do("SET", "{large}1", strings.Repeat("x", stepBytes+1), "EX", "1000")
		commands := append(d.Commands(300), d.StreamCommands(100)...)
		d.Shuffle(len(commands), reflect.Swapper(commands))
		for i, args := range commands {
			if m.now += 20; i == len(commands)/2 {
				m.copyKeys()
				m.a.want("+OK", "RENAME {large}1 {large}2")
			}
			m.a.do(args...)
		}
		m.release()
		m.next(m.b)
		want, got := m.a.contents(), m.b.contents()
		for key := range want {
			if got[key] != want[key] {
				t.Fatalf("key %q:\n got %.2000s\nwant %.2000s", key, got[key], want[key])
			}
		}
		if len(got) != len(want) || len(m.b.events) > 0 {
			t.Fatalf("the target has %d keys, want %d; events: %v", len(got), len(want), m.b.events)
		}
	}
}

// P4: from release until adoption, neither shard shows, expires or revokes the keys.
func TestKeysInTransitAreHidden(t *testing.T) {
	m := newMigration(t)
	m.a.want("+OK", `SET sess:1 {"u":"ann"} PX 10`)
	m.copyKeys()
	m.release()
	m.now += 20
	m.a.events = nil
	for _, s := range []*testShard{m.a, m.b} {
		for line, want := range map[string]string{
			"GET sess:1": "-TRYAGAIN", "DEL sess:1": "-TRYAGAIN", "FLUSHALL": "-TRYAGAIN", "KEYS *": "*0", "SCAN 0": "*0", "RANDOMKEY": "$-1",
			"SHARD LIST web ann": "*0", "SHARD REVOKE web ann": "ended :0 $9 remaining :0", "EVAL redis.call('del','sess:1') 0": "non local key",
		} {
			s.want(want, line)
		}
		if s.want(":1", "DBSIZE"); len(s.Expired(nil, m.now, 1)) > 0 {
			t.Errorf("the key expires on shard %s", s.id)
		}
	}
	m.next(m.b)
	m.a.change(slotmap.MergeOf(m.b.peer(), m.b.SlotMap()))
	for m.a.MaintenanceDue(m.now) {
		m.a.update((*store.Tx).Sweep)
	}
	m.a.want("sessions :0 $6 owners :0 $10 unreadable :0 $10 tombstones :0", "SESSION POLICY LIST")
	m.a.want(":0", "DBSIZE")
	if m.b.want("$-1", "GET sess:1"); len(m.a.events) != 0 || len(m.b.events) != 1 {
		t.Errorf("got events %v and %v, want only the expiry on the target", m.a.events, m.b.events)
	}
}

func TestSessionsMigrateWithTheirHistory(t *testing.T) {
	m := newMigration(t)
	history := func(when string) {
		for _, line := range []string{
			`SET sess:live# {"u":"ann"}`, `SET sess:opaque# {"u":"bob"}`, `SET sess:opaque# ?`, `SET sess:out# {"u":"ann"}`, `DEL sess:out#`,
			`SET sess:revoked# {"u":"eve"}`, `SHARD REVOKE web eve`,
		} {
			m.a.want("", strings.ReplaceAll(line, "#", when))
		}
		m.now += 10_000
	}
	m.a.want("ended", "SHARD REVOKE web blocked BLOCK 50")
	history("before")
	m.copyKeys()
	history("during")
	m.release()
	m.next(m.b)
	discarded := func(key, user string) {
		t.Helper()
		m.b.want("+OK", "SET "+key+` {"u":"`+user+`"}`)
		m.b.want(":0", "EXISTS "+key)
	}
	for when, ttl := range map[string]string{"before": ":80", "during": ":90"} {
		m.b.want(":1", "PERSIST sess:live"+when)
		m.b.want(ttl, "TTL sess:live"+when)
		discarded("sess:out"+when, "ann")
	}
	discarded("sess:new", "blocked")
	m.b.want("ended :2 $9 remaining :0 $10 unreadable :0", "SHARD REVOKE web bob")
	m.now += 3_600_000
	discarded("sess:revokedbefore", "eve")
	discarded("sess:revokedduring", "eve")
}

// The target stores even an extension that its policy would skip if a client requested it.
func TestMigratedRenewalsAreNotSkipped(t *testing.T) {
	m := newMigration(t)
	for _, s := range []*testShard{m.a, m.b} {
		s.want("+OK", "SESSION POLICY SET web PREFIX sess: OWNER @json/u TOMBSTONE 0 TOUCHAFTER 60")
	}
	m.a.want("+OK", "SET sess:1 {} EX 1000")
	m.copyKeys()

	m.a.want("+OK", "SET sess:1 {} IFEQ {} EX 1001") // a comparison is never skipped
	m.release()
	m.next(m.b)
	m.b.want(":1001", "TTL sess:1")
}

// P7: cheap-looking writes cannot make one step block the target for long.
func TestSlowStepsEndEarly(t *testing.T) {
	m := newMigration(t)
	m.a.do(append([]string{"RPUSH", "list"}, make([]string, 100_000)...)...)
	m.copyKeys()
	effects := strings.Fields(strings.Repeat("0 4 LREM list 1 missing ", 500))
	reply := strings.Fields(m.b.do(command.ShardStage("b", m.sender.Next(slotmap.Behind).(slotmap.Stage), nil, effects)...))
	if done, _ := strconv.Atoi(reply[len(reply)-1][1:]); done == 0 || done >= len(effects) || done%6 != 0 {
		t.Errorf("got %q, want some but not all of %d arguments", reply, len(effects))
	}
}

// P7: a step can write only to the migrating slots, and fails as a whole.
func TestInvalidStepsChangeNothing(t *testing.T) {
	m := newMigration(t)
	m.copyKeys()
	step := m.sender.Next(slotmap.Behind).(slotmap.Stage)
	for _, effects := range []string{"0 1 FLUSHALL", "1 3 SET k v", "0 3 MOVE k 1", "0 4 EVAL return 1 k", "0 3 RENAME k other", "0 3 LPUSH k v", "0 9 SET"} {
		if reply := m.b.do(command.ShardStage("b", step, nil, strings.Fields("0 3 SET k v "+effects))...); reply[0] != '-' {
			t.Errorf("%s: got %s, want an error", effects, reply)
		}
	}
	m.b.do(command.ShardStage("b", step, []byte("truncated"), strings.Fields("0 3 SET k v"))...)
	if m.b.want(":0", "DBSIZE"); m.b.SlotMap().In.Steps != step.Step {
		t.Error("a failed step was counted")
	}
}
