package raftfsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
	"github.com/holdfast/holdfast/store/session"
)

// policyLog builds a log and applies it to two nodes, whose digests must stay equal.
type policyLog struct {
	laterRig
	log   recorded
	nodes [2]*rig
	now   int64
}

func newPolicyLog(t *testing.T) *policyLog {
	t.Helper()
	l := &policyLog{laterRig: newLaterRig(t, slices.Concat(command.SessionSpecs(), command.InternalSpecs())...), now: 1000}
	l.nodes = [2]*rig{newFSMWith(t, l.table.ByName), newFSMWith(t, l.table.ByName)}
	evicting := settings
	evicting.Policy = "allkeys-random"
	l.apply(raftfsm.EstablishEntry(l.now, "c1", evicting))
	l.apply(raftfsm.LevelEntry(l.now))
	l.submit(l.call(command.ShareUsers()...))
	return l
}

// apply appends an entry to the log and returns its events.
func (l *policyLog) apply(data []byte) []store.Event {
	l.t.Helper()
	e := &raft.Log{Index: uint64(len(l.log.entries) + 1), Term: 1, Type: raft.LogCommand, Data: data}
	l.log.entries = append(l.log.entries, e)
	for _, n := range l.nodes {
		n.sink.updates = nil
		if err := n.fsm.Apply(e); err != nil || n.fsm.Stats().Panics > 0 {
			l.t.Fatalf("entry %d panicked or failed: %v", e.Index, err)
		}
	}
	if a, b := l.nodes[0].store, l.nodes[1].store; a.Digest() != b.Digest() || a.Used() != b.Used() {
		l.t.Fatalf("the nodes differ after entry %d", e.Index)
	}
	return l.nodes[0].sink.updates[0].Events
}

func (l *policyLog) submit(requests ...command.Request) {
	l.apply(raftfsm.Entry(l.now, 1, requests...))
}

func (l *policyLog) submitArgs(args [][]byte) {
	l.submit(command.Request{Call: command.Call{Spec: l.table.ByName(strings.ToLower(string(args[0]))), Args: args}})
}

func (l *policyLog) do(commands string) { l.submit(l.calls(commands)...) }

// restart rebuilds the second node from a snapshot of the first, which is written only after
// meanwhile has appended more entries.
func (l *policyLog) restart(meanwhile func()) {
	l.t.Helper()
	snapshot, view, index := l.nodes[0].freeze(), l.nodes[0].store.Freeze(), len(l.log.entries)
	defer snapshot.Release()
	defer view.Release()
	meanwhile()
	if sum, _ := view.Recompute(func() error { return nil }); sum != view.Digest() {
		l.t.Fatal("the frozen view has changed")
	}
	var sink memorySink
	l.nodes[1].store.Close()
	l.nodes[1] = newFSMWith(l.t, l.table.ByName)
	if err := errors.Join(snapshot.Persist(&sink), l.nodes[1].restore(sink.Bytes()), raftfsm.Export(io.Discard, bytes.NewReader(sink.Bytes()))); err != nil {
		l.t.Fatal(err)
	}
	for _, e := range l.log.entries[index:] {
		l.nodes[1].fsm.Apply(e)
	}
}

func (l *policyLog) stats() session.Stats { return l.nodes[0].store.Stats(0).Sessions[0] }

func (l *policyLog) wantKeys(want string) {
	l.t.Helper()
	if got := l.nodes[0].expireTimes(); got != want {
		l.t.Errorf("the keys are %q, want %q", got, want)
	}
}

const webPolicy = "session policy set p prefix s: owner @json/u tombstone 5 maxage 60"

// While a new policy is indexing, a logout is final on both sides of the cursor, and the scan
// counts each key once despite writes and restarts (P6).
func TestRulesApplyWhileIndexing(t *testing.T) {
	const keys = 3000
	l := newPolicyLog(t)
	for i := range keys {
		l.do(fmt.Sprintf(`set s:%d {"u":1}`, i))
	}
	l.do(webPolicy)
	logouts := 0
	for ; l.nodes[0].store.MaintenanceDue(l.now); l.apply(raftfsm.SessionsEntry(l.now)) {
		l.restart(func() {
			for _, logout := range slices.Repeat([]string{"del KEY", "set KEY {}", "rename KEY other; del other", "pexpire KEY 0"}, 10) {
				l.do(strings.ReplaceAll(logout+`; mset KEY {"u":1} KEY {"u":1}; set KEY:new {}`, "KEY", fmt.Sprint("s:", logouts)))
				logouts++
			}
			l.do("session revoke p 1") // rejected
		})
	}
	if s, n := l.stats(), int64(logouts); n < 100 || s.Keys != keys || s.Sessions != keys-n || s.Blocked != n || s.Tombstones != n {
		t.Errorf("after %d logouts: %+v", logouts, s)
	}
	if got := strings.Count(l.nodes[0].expireTimes(), " 61000"); got != keys-logouts {
		t.Errorf("MAXAGE applies to %d keys, want %d", got, keys-logouts)
	}
}

// A transaction has no effect if it cannot revoke sessions because the policy is still indexing.
func TestRevocationWhileIndexingRollsBackTheTransaction(t *testing.T) {
	l := newPolicyLog(t)
	for i := range 3000 {
		l.do(fmt.Sprintf(`set s:%d {"u":1}`, i))
	}
	l.do(webPolicy)
	l.submit(transaction(nil, l.calls("set password new; session revoke p 1")...))
	if got := l.nodes[0].value("password"); got != null {
		t.Errorf("the password is %q, but the sessions were not revoked", got)
	}
}

// A replicating or fenced cluster tracks sessions but keeps exactly the keys and TTLs of its peer.
// After promotion, its tombstones hold and MAXAGE counts from each session's arrival.
func TestPoliciesAreEnforcedAfterPromotion(t *testing.T) {
	l := newPolicyLog(t)
	enter := func(phase primacy.Phase, version uint64) {
		next := &primacy.State{Phase: phase, Version: version, Peer: primacy.Peer{Kind: primacy.Redis, Addr: "old:6379"}}
		l.submitArgs(command.PrimacySet(next, &store.Import{}))
	}
	l.do(webPolicy + " maxperowner 1")
	enter(primacy.Following, 0)
	l.submitArgs(command.ImportStep(1, command.Progress{}, effects(
		`mset s:a {"u":1} s:b {"u":1} s:c {"u":2} s:d {"u":3}`, "del s:b s:c", `set s:b {"u":1}`)...))
	l.wantKeys("s:a, s:b, s:d")
	l.now = 2000
	resync := command.Effect{Args: l.call("restore", "s:a", "0", string(command.DumpPayload(store.StringValue([]byte(`{"u":1}`)), 0)), "replace").Args}
	l.submitArgs(command.ImportStep(2, command.Progress{}, resync))
	enter(primacy.Fenced, 1)
	l.do(strings.Replace(webPolicy, "60", "1", 1) + ";" + webPolicy)
	l.wantKeys("s:a, s:b, s:d")
	enter(primacy.Primary, 2)
	l.do(`set s:c {"u":2}; session revoke p 3`)
	l.apply(raftfsm.SessionsEntry(l.now))
	l.wantKeys("s:a 61000, s:b 61000")
}

// A skipped renewal does not abort a transaction that watches the key, whereas a stored one does.
func TestWatchIgnoresSkippedRenewals(t *testing.T) {
	l := newPolicyLog(t)
	l.do(webPolicy + " touchafter 1; set s:a {} pxat 50000")
	watched := []command.Watched{{Key: []byte("s:a")}}
	l.nodes[0].store.View(l.now, 0, func(r *store.Reader) { watched[0].Version = r.Version(watched[0].Key) })

	l.do("pexpireat s:a 50999")
	l.submit(transaction(watched, l.calls("set first 1")...))
	l.do("pexpireat s:a 51000")
	l.submit(transaction(watched, l.calls("set second 1")...))
	l.wantKeys("first, s:a 51000")
}

// A replicating cluster stores every renewal of its source, whatever its own policy allows.
func TestReplicatedRenewalsAreNotSkipped(t *testing.T) {
	l := newPolicyLog(t)
	l.do(webPolicy + " touchafter 1")
	following := &primacy.State{Phase: primacy.Following, Peer: primacy.Peer{Kind: primacy.Redis, Addr: "old:6379"}}
	l.submitArgs(command.PrimacySet(following, &store.Import{}))

	l.submitArgs(command.ImportStep(1, command.Progress{}, effects("set s:a {} pxat 50000", "pexpireat s:a 50001")...))
	l.wantKeys("s:a 50001")
}

// newRestoreLog returns a log with three sessions that began at time 1000. Commands that are added
// to it follow the target time of a restore.
func newRestoreLog(t *testing.T) *policyLog {
	t.Helper()
	l := newPolicyLog(t)
	l.do(webPolicy + `; mset s:a {"u":1} s:b {"u":1} s:c {"u":2}`)
	l.now = 2000
	l.do("set s:b unreadable")
	l.now = 3000
	return l
}

// undoing returns a replay to time 2000 that extends all TTLs by a minute. The mistake, if any, is
// the given command at time 3000.
func (l *policyLog) undoing(mistake string) *raftfsm.Replay {
	opts := raftfsm.ReplayOptions{At: 2000, Later: 60_000}
	if mistake != "" {
		opts.Mistake = func(_, cmd string, at int64) bool { return cmd == mistake && at == 3000 }
	}
	return l.log.replayAll(l.t, l.table.ByName, opts)
}

// repair undoes a mistake in the running nodes.
func (l *policyLog) repair(mistake string) *raftfsm.Repair {
	replay := l.undoing(mistake)
	repair := replay.Repair(false)
	for _, c := range repair.Next(1 << 20) {
		l.submitArgs(c.Args)
		if err := replay.Apply(l.log.entries[len(l.log.entries)-1]); err != nil {
			l.t.Fatal(err)
		}
	}
	return repair
}

// Neither kind of restore brings back a revoked session, even if the mistake had already removed
// it, or lets a session outlive MAXAGE.
func TestRestoreHonorsPolicies(t *testing.T) {
	for later, want := range map[string]string{
		"flushall; persist s:a":                                   "s:a 61000, s:b 61000, s:c 61000",
		"session revoke p 1; flushall":                            "s:c 61000",
		"flushall; session revoke p 1":                            "s:c 61000",
		"flushall; session revoke p 1 id " + sessionID("s:b"):     "s:a 61000, s:c 61000",
		"flushall; session revoke p 1 except " + sessionID("s:b"): "s:b 61000, s:c 61000",
		"flushall; " + strings.Replace(webPolicy, "60", "30", 1):  "s:a 31000, s:b 31000, s:c 31000",
	} {
		t.Run(later, func(t *testing.T) {
			l := newRestoreLog(t)
			l.do(later)
			offline := restoreSnapshot(t, l.undoing("FLUSHALL"))
			offline.store.Update(l.now, 0, (*store.Tx).MaintainSessions)
			offline.store.Update(l.now, 0, func(tx *store.Tx) { tx.SetExpireTime(tx.Peek([]byte("s:c")), 0) })
			if got, s := offline.expireTimes(), offline.store.Stats(0).Sessions[0]; got != want || s.Sessions != s.Keys {
				t.Errorf("the restored snapshot has %q and %+v, want %q", got, s, want)
			}
			l.repair("FLUSHALL")
			l.do("persist s:c")
			l.wantKeys(want)
			if again := l.repair("FLUSHALL"); again.Logged() != 0 {
				t.Errorf("a second run wrote %d keys", again.Logged())
			}
		})
	}
}

// A restore reports the keys that a tombstone blocks, and writes them when it is run again
// after they have been lifted.
func TestRestoreReportsTombstones(t *testing.T) {
	l := newRestoreLog(t)
	l.do("session revoke p 2")
	if n := l.repair("SESSION|REVOKE").Blocked(); n != 1 {
		t.Errorf("%d keys were blocked, want 1", n)
	}
	l.wantKeys("s:a 61000, s:b 61000")
	l.do(strings.Replace(webPolicy, "tombstone 5", "tombstone 0", 1))
	l.repair("SESSION|REVOKE")
	l.wantKeys("s:a 61000, s:b 61000, s:c 61000")
}

func TestRestoreDoesNotDisplaceNewerLogin(t *testing.T) {
	l := newRestoreLog(t)
	l.do(webPolicy + ` maxperowner 1; del s:a s:b; flushall; set s:d {"u":2}`)
	l.repair("FLUSHALL")
	l.wantKeys("s:c 61000, s:d 63000")
}

// Undoing a low MAXAGE includes the keys that the background scan reached later, and works even if
// a first attempt preceded the correction of the policy.
func TestRestoreUndoesLowMaxAge(t *testing.T) {
	const keys = 3000
	l := newPolicyLog(t)
	l.do(webPolicy)
	for i := range keys {
		l.do(fmt.Sprintf(`set s:%d {"u":1}`, i))
	}
	l.now = 3000
	l.do(strings.Replace(webPolicy, "60", "3", 1))
	for l.now++; l.nodes[0].store.MaintenanceDue(l.now); {
		l.apply(raftfsm.SessionsEntry(l.now))
	}
	for _, expireTime := range []string{" 4000", " 61000"} {
		l.repair(raftfsm.PolicyChange)
		if got := strings.Count(l.nodes[0].expireTimes(), expireTime); got != keys {
			t.Errorf("%d keys expire at%s, want %d", got, expireTime, keys)
		}
		l.do(webPolicy)
	}
}

// A restore's own blocked write is not a logout, so a second run restores an expired session.
func TestShiftedRestoreCanBeRepeated(t *testing.T) {
	l := newPolicyLog(t)
	l.do(webPolicy + `; set s:a {"u":1} pxat 2500`)
	l.now = 3000
	l.apply(raftfsm.TickEntry(l.now, store.ExpiredKey{Key: "s:a", ExpireTime: 2500}))
	for _, want := range []string{"", "s:a 61000"} {
		l.repair("")
		l.wantKeys(want)
		l.now += 5000
	}
}
