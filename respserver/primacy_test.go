package respserver_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/command"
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
