package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
	"github.com/holdfast/holdfast/store/session"
	"github.com/holdfast/holdfast/store/slotmap"
)

const (
	exactPolicy    = "SESSION POLICY SET web PREFIX s: OWNER @json TOMBSTONE 5"
	tolerantPolicy = exactPolicy + " TOUCHAFTER 60"
)

func (m *memory) clientCall(tb testing.TB, line string) *command.Call {
	tb.Helper()
	args := byteArgs(strings.Fields(line))
	spec, err := m.table.Lookup(args)
	if err != nil {
		tb.Fatal(err)
	}
	return &command.Call{Spec: spec, Args: args, User: "default"}
}

func (m *memory) skipRenewal(tb testing.TB, c *command.Call) (reply resp.Value, ok bool) {
	tb.Helper()
	expired := m.store.View(m.now, 0, func(r *store.Reader) { reply, ok = c.SkipRenewal(r) })
	if len(expired) > 0 || ok && !c.MayRenew() {
		tb.Fatalf("%s: skipped %t, MayRenew %t, expired keys %v", c.Args, ok, c.MayRenew(), expired)
	}
	return reply, ok
}

// renewalOutcome is the result of a command, and the state of its key afterward.
type renewalOutcome struct {
	reply, value string
	expireTime   int64
	events       int
}

func (m *memory) outcomeOf(tx *store.Tx, c *command.Call) renewalOutcome {
	o := renewalOutcome{reply: string(c.WriteQueued(tx, m).Append(nil, 3))}
	o.events = len(tx.Events())
	if e := tx.Peek(c.Args[1]); e != nil {
		o.value, o.expireTime = string(command.DumpPayload(e.Value(), 0)), e.ExpireTime()
	}
	return o
}

// Each random command is executed on the same state in three ways: from a view, by apply, and by
// apply without TOUCHAFTER. The only permitted difference is that a renewal which the view answers
// leaves an expire time that is early by less than the tolerance (P4).
func TestSkippedRenewalsMatchWrites(t *testing.T) {
	const maxAge = " MAXAGE 900"
	m, rnd := newPolicyMemory(t), testkit.Rand(t)
	m.want(t, "+OK", tolerantPolicy+maxAge)
	makeExact := m.clientCall(t, exactPolicy+maxAge)
	pick := func(list ...string) string { return list[rnd.IntN(len(list))] }

	skips := map[string]int{}
	for range 10_000 {
		m.now += rnd.Int64N(3000)
		ttl := []int64{3, 100, 100, 1000, 1000, 1000}[rnd.IntN(6)]
		condition := pick("", "", "", "NX", "XX", "GT", "LT")
		option := pick("EX $s", "PX $s000", "EXAT $at", "PXAT $at000", "", "KEEPTTL", "PERSIST")
		line := strings.NewReplacer(
			"$k", pick("s:a", "s:a", "s:b", "other"), "$v", pick("1", "1", "1", "1", "2", "null", "true"),
			"$s", fmt.Sprint(ttl), "$at", fmt.Sprint(m.now/1000+ttl),
		).Replace(pick(
			"EXPIRE $k $s "+condition, "PEXPIRE $k $s000 "+condition, "EXPIREAT $k $at "+condition, "PEXPIREAT $k $at000 "+condition,
			"GETEX $k "+option, "SET $k $v "+option+pick("", " NX", " XX", " GET", " XX GET", " IFEQ 1"),
			"SETEX $k $s $v", "PSETEX $k $s000 $v", pick("DEL $k", "HSET $k f 1 g 2", "HEXPIRE $k 2 FIELDS 1 f"),
		))
		c := m.clientCall(t, line)

		reply, skipped := m.skipRenewal(t, c)
		var got, want renewalOutcome
		m.update(func(tx *store.Tx) {
			tx.Begin(0)
			makeExact.WriteQueued(tx, m)
			want = m.outcomeOf(tx, c)
			tx.Undo()
			got = m.outcomeOf(tx, c)
		})

		if skipped {
			skips[c.Spec.Name]++
			early := want.expireTime - got.expireTime
			if early < 0 || early >= min(60_000, ttl*100) || string(reply.Append(nil, 3)) != want.reply {
				t.Fatalf("%s: skipped with reply %q, and expires %d ms before %+v", line, reply.Append(nil, 3), early, want)
			}
			want.expireTime, want.events = got.expireTime, 0
		}
		if got != want {
			t.Fatalf("%s (skipped: %t): got %+v, want %+v", line, skipped, got, want)
		}
	}
	if len(skips) != 8 {
		t.Errorf("not all eight commands were skipped: %v", skips)
	}
}

// A view answers no renewal that apply would reject, or that would have any other effect.
func TestSkipRenewalDefersToApply(t *testing.T) {
	enter := func(s primacy.State) func(*memory, *command.Call) {
		return func(m *memory, _ *command.Call) { m.update(func(tx *store.Tx) { tx.SetPrimacy(&s) }) }
	}
	for name, change := range map[string]func(m *memory, c *command.Call){
		"expired":          func(m *memory, _ *command.Call) { m.now += 1000_000 },
		"revoked":          func(m *memory, _ *command.Call) { m.want(t, revoked(1, 0), "SESSION REVOKE web 1") },
		"option removed":   func(m *memory, _ *command.Call) { m.want(t, "+OK", exactPolicy) },
		"read-only user":   func(m *memory, _ *command.Call) { m.want(t, "+OK", "ACL SETUSER default resetkeys %R~*") },
		"deleted user":     func(_ *memory, c *command.Call) { c.User = "gone" },
		"out of memory":    func(_ *memory, c *command.Call) { c.LowMemory = true },
		"other database":   func(_ *memory, c *command.Call) { c.DB = 1 },
		"invalid database": func(_ *memory, c *command.Call) { c.DB = 16 },
		"fenced":           enter(primacy.State{Phase: primacy.Fenced}),
		"standby":          enter(primacy.State{Phase: primacy.Following}),
		"resuming":         enter(primacy.State{Phase: primacy.Primary, Resuming: true}),
		"slot not served": func(m *memory, _ *command.Call) {
			m.update(func(tx *store.Tx) { tx.SetSlotMap(new(slotmap.State)) })
		},
		"indexing": func(m *memory, _ *command.Call) {
			m.want(t, "+OK", "SWAPDB 0 1")
			m.want(t, "+OK", "SWAPDB 0 1")
		},
	} {
		m := newPolicyMemory(t)
		m.want(t, "+OK", tolerantPolicy)
		m.want(t, "+OK", "SETEX s:a 1000 1")
		c := m.clientCall(t, "SETEX s:a 1000 1")

		_, before := m.skipRenewal(t, c)
		change(m, c)
		_, after := m.skipRenewal(t, c)
		if !before || after {
			t.Errorf("%s: skipped before the change: %t, after: %t", name, before, after)
		}
	}
}

func TestSkippedRenewalIsAnAccess(t *testing.T) {
	m := newPolicyMemory(t)
	m.want(t, "+OK", tolerantPolicy)
	m.want(t, "+OK", "SETEX s:a 1000 1")
	m.now += 30_000
	m.want(t, ":30\r", "OBJECT IDLETIME s:a")

	m.skipRenewal(t, m.clientCall(t, "EXPIRE s:a 1000"))
	m.want(t, ":0\r", "OBJECT IDLETIME s:a")
}

func TestMayRenewDoesNotAllocate(t *testing.T) {
	m := newPolicyMemory(t)
	for line, want := range map[string]bool{
		"SET k v EX 1": true, "EXPIRE k 1": true, "GETEX k EX 1": true,
		"SET k v": false, "SET k v NX EX 1": false, "GETEX k PERSIST": false, "DEL k": false,
	} {
		c, got := m.clientCall(t, line), false
		allocations := testing.AllocsPerRun(10, func() { got = c.MayRenew() })
		if got != want || allocations > 0 {
			t.Errorf("%s: got %t with %v allocations", line, got, allocations)
		}
	}
}

// P6: at level 1, TOUCHAFTER fails wherever release 0.1.0 would fail to parse it.
func TestTouchAfterRequiresLevelTwo(t *testing.T) {
	m := newPolicyMemory(t)
	m.setLevel(1)
	refused := "-" + string(resp.ErrPolicyLevel)
	m.want(t, refused, tolerantPolicy)
	m.want(t, refused, exactPolicy+" touchafter 0")
	m.want(t, refused, "SESSION DRYRUN PREFIX s: IDLENGTH 1 TOUCHAFTER 1")

	op := command.Configure{Policies: []*session.Policy{{Name: "web", Scope: session.Scope{IDLength: 1}, TouchAfter: 1}}}
	m.store.View(m.now, 0, func(r *store.Reader) {
		record, _ := r.System().Shared.Get(store.ConfigID)
		op.Version = record.Version
	})
	reply := m.dispatch(m.table.ByName("configure"), 0, byteArgs(op.Args()))
	if resp.Error(reply.Bytes()) != resp.ErrPolicyLevel {
		t.Errorf("a configured policy got %q", reply.Bytes())
	}

	m.want(t, "+OK", "SESSION POLICY SET web PREFIX touchafter IDLENGTH 1 TOMBSTONE 0")
	m.want(t, "*1\r\n*32\r\n", "SESSION POLICY LIST")
	if encoded := m.store.Policies()[0].Encode(); strings.Contains(encoded, "TOUCHAFTER") {
		t.Errorf("release 0.1.0 cannot decode %q", encoded)
	}
}
