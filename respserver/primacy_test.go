package respserver_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store/primacy"
)

// P5: Fencing a cluster leaves no submitted command in doubt.
func TestFenceAnswersInFlightCommands(t *testing.T) {
	t.Parallel()
	r := start(t)
	busy := r.dial(t)
	r.node.setHold(true)
	busy.send("SET a 1")
	r.node.awaitHeld(t)
	busy.send("SET a 2") // arrives too late and is never executed

	r.PrimacyChanged(nil, &primacy.State{Phase: primacy.Fenced})
	r.node.release(command.Pending)
	busy.wantAll("OK")
	busy.wantClosed()
	if got := r.node.batchSizes(); len(got) != 1 {
		t.Errorf("got batch sizes %v after the fence", got)
	}
}

func TestOnlyLosingAccessDisconnectsClients(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	p.want("PING", "PONG")
	phases := []primacy.Phase{primacy.Fenced, primacy.Syncing, primacy.Following, primacy.Promoting, primacy.Primary, primacy.Standalone}
	for i, phase := range phases[1:] {
		r.PrimacyChanged(&primacy.State{Phase: phases[i]}, &primacy.State{Phase: phase})
		p.want("PING", "PONG")
	}
}

// P8: a rollback delays a refused command, and leaves it unanswered so that the client resends it
// to Redis. If the rollback takes too long, the client gets the error.
func TestRollbackDelaysCommands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var state atomic.Pointer[primacy.State]
		r := startInMemory(t, func(c *respserver.Config) { c.Primacy, c.UnavailableWait = state.Load, time.Second })
		releasing := &primacy.State{Phase: primacy.Releasing, Since: r.node.Time()}
		state.Store(releasing)

		early := r.dial(t)
		early.want("SET a 1", "!"+string(resp.Fenced("")))
		early.wantClosed()

		delayed, idle := r.dial(t), r.dial(t)
		delayed.send("PING", "SET a 1", "PING")
		delayed.wantAll("PONG")
		synctest.Wait()

		fenced := &primacy.State{Phase: primacy.Fenced}
		state.Store(fenced)
		r.PrimacyChanged(releasing, fenced)
		delayed.wantClosed()
		idle.wantClosed()
	})
}
