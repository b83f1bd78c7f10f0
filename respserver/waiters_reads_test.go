package respserver_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

const (
	createGroup = "!XGROUP CREATE k g $ MKSTREAM"
	readAsAlice = "XREADGROUP GROUP g alice BLOCK 0 STREAMS k >"
	readAsBob   = "XREADGROUP GROUP g bob COUNT 1 BLOCK 0 STREAMS k >"
	readNew     = "XREAD BLOCK 0 STREAMS k $"
)

// An entry wakes every blocked XREAD, and the first blocked consumer of each group.
func TestBlockedStreamReadsMatchRedis(t *testing.T) {
	t.Parallel()
	compareBlocking(t, testkit.StartRedis(t), []blockingCase{
		{[]string{readNew, readNew}, []string{"XADD k 1 f v"}},
		{[]string{"!XADD k 1 f v", readNew}, []string{"XADD k 2 f w"}},
		{[]string{"!XADD k 1 f v", "XREAD BLOCK 0 STREAMS j k k $ 5 $"}, []string{"XADD j 1 f w"}},
		{[]string{"XREAD BLOCK 0 STREAMS k 5"}, []string{"XADD k 5 f v", "XADD k 6 f w"}},
		{[]string{"XREAD COUNT 2 BLOCK 0 STREAMS k $"}, []string{"MULTI", "XADD k 1 f v", "XADD k 2 f v", "XADD k 3 f v", "EXEC"}},
		{[]string{readNew}, []string{"MULTI", "XADD k 1 f v", "DEL k", "EXEC"}},
		{[]string{readNew}, []string{"SET k v", "DEL k", "XADD k 1 f v"}},
		{[]string{readNew}, []string{"XADD j 1 f v", "RENAME j k"}},
		{[]string{readNew}, []string{"SELECT 1", "XADD k 1 f v", "SELECT 0"}},
		{[]string{readNew}, []string{"SELECT 1", "XADD k 1 f v", "SELECT 0", "SWAPDB 0 1"}},
		{[]string{readNew}, []string{"FLUSHALL", "MULTI", readNew, "EXEC", "XADD k 1 f v"}},
		{[]string{createGroup, readAsAlice, readAsBob}, []string{"XADD k 1 f v", "XPENDING k g"}},
		{[]string{createGroup, readAsBob, readAsAlice}, []string{"MULTI", "XADD k 1 f v", "XADD k 2 f v", "XADD k 3 f v", "EXEC", "XPENDING k g"}},
		{[]string{createGroup, readAsAlice}, []string{"MULTI", "XADD k 1 f v", readAsBob, readAsBob, "EXEC"}},
		{[]string{createGroup, readAsAlice}, []string{"XGROUP DELCONSUMER k g alice", "XADD k 1 f v", "XPENDING k g"}},
		{[]string{createGroup, "XREADGROUP GROUP g alice BLOCK 0 NOACK STREAMS k >"}, []string{"XADD k 1 f v", "XPENDING k g"}},
		{
			[]string{createGroup, "!XGROUP CREATE k h $", readAsAlice, readAsBob, "XREADGROUP GROUP h carol BLOCK 0 STREAMS k >", readNew},
			[]string{"XADD k 1 f v"},
		},
	})
}

// groupRemovals are the ways in which a blocked consumer can lose its group.
var groupRemovals = [][]string{
	{"XGROUP DESTROY k g"}, {"DEL k"}, {"FLUSHALL"}, {"SWAPDB 0 1"}, {"RENAME k j"}, {"PEXPIREAT k 1"}, {"XADD j 1 f v", "RENAME j k"},
}

// A blocked consumer gets an error when its group ceases to exist.
func TestBlockedConsumerLosesItsGroup(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	for _, commands := range groupRemovals {
		seen := (&blockingCase{[]string{createGroup, readAsAlice}, commands}).run(t, w.addr, "2")
		if got, want := seen[len(commands)], "!NOGROUP No such key 'k' or consumer group 'g' in XREADGROUP with GROUP option"; got != want {
			t.Errorf("%s: got %s, want %s", commands, got, want)
		}
	}
}

// Redis 7.2 executes a woken command again, so its errors and replies for several streams differ
// from those of 7.0.
func TestBlockedStreamReadsMatchNewerServers(t *testing.T) {
	t.Parallel()
	addToBoth := []string{"MULTI", "XADD k 1 f v", "XADD j 1 f v", "EXEC"}
	cases := []blockingCase{
		{[]string{createGroup, readAsAlice}, []string{"SET k v"}},
		{[]string{createGroup, readAsAlice}, []string{"MULTI", "XADD k 1 f v", "XDEL k 1", "EXEC", "XADD k 2 f v"}},
		{[]string{"XREAD BLOCK 0 STREAMS j k $ $"}, addToBoth},
		{[]string{createGroup, "!XGROUP CREATE j g $ MKSTREAM", "XREADGROUP GROUP g alice BLOCK 0 STREAMS j k > >"}, addToBoth},
	}
	for _, commands := range groupRemovals {
		cases = append(cases, blockingCase{[]string{createGroup, readAsAlice, readAsBob}, commands})
	}
	compareBlocking(t, testkit.Redis72.Start(t), cases)
}

// A blocked XREAD returns on timeout, delays the client's later commands, and writes nothing to the
// log.
func TestBlockedReadIsLocal(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p, q := w.dial(t), w.dial(t)
	p.want("XREAD BLOCK 10 STREAMS k $", "null[]")
	p.send("SET before 1", readNew, "INCR behind")
	p.wantAll("OK")
	eventually(t, "the client is blocked", func() bool { return w.Stats().Blocked == 1 })
	if n := w.store.WaiterCount(); n != 0 {
		t.Errorf("the store has %d waiters", n)
	}
	q.want("EXISTS behind", ":0")
	q.want("XADD k 1 f v", "1-0")
	p.wantAll("[[k [[1-0 [f v]]]]]", ":1")

	p.sendBlocking(w.testServer, 1, readNew)
	w.stepDown()
	p.wantClosed()
	eventually(t, "the read is no longer watched", func() bool { return !w.waits.Watching() })
}

// hookedBarrier is a read barrier that calls a one-shot hook.
type hookedBarrier struct{ hook atomic.Pointer[func()] }

func (b *hookedBarrier) Confirm(context.Context) error {
	if hook := b.hook.Swap(nil); hook != nil {
		(*hook)()
	}
	return nil
}

// A read that is woken but finds nothing stays blocked while it is repeated: it is listed as
// blocked, and CLIENT UNBLOCK ends it.
func TestReadStaysBlockedWhileItIsRepeated(t *testing.T) {
	t.Parallel()
	var barrier hookedBarrier
	w := startFullStack(t, func(c *respserver.Config, _ *raftfsm.ProposerConfig) { c.ReadBarrier = &barrier })
	p, q := w.dial(t), w.dial(t)
	p.want("CLIENT ID", ":1")
	p.sendBlocking(w.testServer, 1, readNew)
	repeating, proceed := make(chan struct{}), make(chan struct{})
	barrier.hook.Store(new(func() {
		close(repeating)
		<-proceed
	}))
	q.send("MULTI", "XADD k 1 f v", "DEL k", "EXEC")
	q.wantAll("OK", "QUEUED", "QUEUED", "[1-0 :1]")
	<-repeating
	if list := q.do("CLIENT LIST ID 1"); !strings.Contains(list, " flags=b ") {
		t.Errorf("CLIENT LIST shows %s", list)
	}
	q.want("CLIENT UNBLOCK 1 ERROR", ":1")
	close(proceed)
	p.wantAll("!UNBLOCKED client unblocked via CLIENT UNBLOCK")
}

// P7: A blocked XREAD checks permissions again before it returns entries.
func TestBlockedReadChecksPermissionAgain(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p, q := w.dial(t), w.dial(t)
	q.want("ACL SETUSER app on nopass ~k +@all", "OK")
	p.want("AUTH app x", "OK")
	p.sendBlocking(w.testServer, 1, readNew)
	q.want("ACL SETUSER app resetkeys", "OK")
	q.want("XADD k 1 f v", "1-0")
	if got := formatReply(p.read()); !strings.HasPrefix(got, "!NOPERM ") {
		t.Errorf("got %s, want NOPERM", got)
	}
}

// A reader that blocks repeatedly while entries are being added sees each entry once.
func TestBlockedReadMissesNoEntry(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p, q := w.dial(t), w.dial(t)
	for i := range 500 {
		p.send(fmt.Sprintf("XREAD BLOCK 0 STREAMS k %d", i))
		q.want(fmt.Sprintf("XADD k %d f v", i+1), fmt.Sprintf("%d-0", i+1))
		p.wantAll(fmt.Sprintf("[[k [[%d-0 [f v]]]]]", i+1))
	}
}

// P7: The memory of blocked reads is bounded. Large reads still return the data that is available,
// and do not lock out small ones.
func TestBlockedReadsShareAMemoryBudget(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p, q := w.dial(t), w.dial(t)
	const keys = 60_000
	large := slices.Concat(strings.Fields("XREAD BLOCK 0 STREAMS k"), slices.Repeat([]string{"none"}, keys), slices.Repeat([]string{"0"}, keys+1))
	p.sendBlocking(w.testServer, 1, strings.Join(large, " "))
	q.want(strings.Join(large, " "), "!ERR too many blocked clients")
	q.sendBlocking(w.testServer, 2, readNew)
	w.dial(t).want("XADD k 1 f v", "1-0")
	p.wantAll("[[k [[1-0 [f v]]]]]")
	q.wantAll("[[k [[1-0 [f v]]]]]")
	q.want("DEL k", ":1")
	q.sendBlocking(w.testServer, 1, strings.Join(large, " "))
}
