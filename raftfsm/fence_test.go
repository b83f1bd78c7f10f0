package raftfsm_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// A fenced cluster rejects all client writes, including scripts and transactions, with an error
// that names the new cluster. A fence update based on a stale version has no effect, and snapshots
// preserve the fence (P1, P6).
func TestFenceRejectsClientWrites(t *testing.T) {
	r := newImportRig(t)
	wantOutcomes(t, r.submit(r.request("", command.ImportSet(r.store.Import().Version, nil))), ok)
	write, script := call(t, r.table, "set k v"), newRequest(t, r.table, "eval", "return redis.pcall('set', 'k', 'other').err", "0")
	write.User, script.User = "app", "app"
	wantOutcomes(t, r.submit(write), ok)
	wait := call(t, r.table, "blpop q 0")
	wait.Wait = store.WaitID{Process: 1, Seq: 1}
	r.submit(wait)

	set := func(number uint64, where string) command.Request {
		return r.request("", command.FenceSet(number, &store.Fence{Addrs: where}))
	}
	late := "-" + string(resp.ErrFenceChanged) + "\r\n"
	wantOutcomes(t, r.submit(set(1, "b:1"), set(0, "b:1 b:2"), set(0, "")), late, ok, late)
	if r.store.WaiterCount() != 0 {
		t.Error("a waiter is still blocked on a fenced cluster")
	}
	got := outcomes(r.submit(write, script, transaction(nil, write)))
	for _, reply := range got {
		if !strings.Contains(reply, "READONLY") || !strings.Contains(reply, "b:1, b:2") {
			t.Errorf("got %q", reply)
		}
	}
	twin := newFSMWithTable(t, r.table)
	if err := twin.restore(r.snapshot()); err != nil {
		t.Fatal(err)
	}
	if twin.fsm.Digest() != r.fsm.Digest() || *twin.store.Fence() != *r.store.Fence() {
		t.Error("the restored fence differs")
	}
	wantOutcomes(t, r.submit(set(1, "")), ok)
	wantOutcomes(t, r.submit(write), ok)
	r.replay(r.table)
}

// A fenced cluster can become the standby of the cluster that replaced it, even though it is not
// empty. Doing so lifts the fence and invalidates fence updates that were issued earlier.
func TestFencedClusterCanBecomeStandby(t *testing.T) {
	r := newImportRig(t)
	wantOutcomes(t, r.submit(r.step(1, "set k v")), ok)
	wantOutcomes(t, r.submit(r.request("", command.ImportSet(r.store.Import().Version, nil))), ok)
	follow := r.request("", command.ImportSet(0, &store.Import{Phase: store.ImportCopying, Source: "b:1", Mode: store.ImportStandby}))
	wantOutcomes(t, r.submit(follow), "-"+string(resp.ErrImportNotEmpty)+"\r\n")
	fence := r.request("", command.FenceSet(0, &store.Fence{Addrs: "b:1"}))
	wantOutcomes(t, r.submit(fence, follow), ok, ok)
	wantOutcomes(t, r.submit(r.request("", command.FenceSet(1, &store.Fence{Addrs: "b:1"}))), "-"+string(resp.ErrFenceChanged)+"\r\n")
	write := call(t, r.table, "set k v")
	write.User = "app"
	wantOutcomes(t, r.submit(write), "-"+string(resp.StandbyOf("b:1"))+"\r\n")
	if r.store.Fence().IsActive() || r.value("k") != "v" {
		t.Errorf("fenced: %v, k is %s", r.store.Fence().IsActive(), r.value("k"))
	}
	wantOutcomes(t, r.submit(r.request("", command.ImportSet(r.store.Import().Version, nil))), ok)
	// The fence applies again once the cluster stops being a standby.
	wantOutcomes(t, r.submit(write), "-"+string(resp.Fenced("b:1"))+"\r\n")
	r.replay(r.table)
}
