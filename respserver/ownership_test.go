package respserver_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/store/ownership"
)

// P5: Fencing a cluster leaves no submitted command in doubt.
func TestFenceAnswersInFlightCommands(t *testing.T) {
	r := start(t)
	busy := r.dial(t)
	r.node.setHold(true)
	busy.send("SET a 1")
	r.node.awaitHeld(t)
	busy.send("SET a 2") // arrives too late and is never executed

	r.OwnershipChanged(nil, &ownership.State{Phase: ownership.Fenced})
	r.node.release(command.Pending)
	busy.wantAll("OK")
	busy.wantClosed()
	if got := r.node.batchSizes(); len(got) != 1 {
		t.Errorf("got batch sizes %v after the fence", got)
	}
}

func TestOnlyLosingAccessDisconnectsClients(t *testing.T) {
	r := start(t)
	p := r.dial(t)
	p.want("PING", "PONG")
	phases := []ownership.Phase{ownership.Fenced, ownership.Syncing, ownership.Following, ownership.Promoting, ownership.Primary, ownership.Standalone}
	for i, phase := range phases[1:] {
		r.OwnershipChanged(&ownership.State{Phase: phases[i]}, &ownership.State{Phase: phase})
		p.want("PING", "PONG")
	}
}
