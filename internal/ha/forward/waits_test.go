package forward_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/store"
)

// A blocking command is forwarded with its waiter ID and gets the Waiting outcome. Any other
// command is rejected if it has a waiter ID.
func TestBlockingCommandIsForwarded(t *testing.T) {
	r := connect(t)
	r.master.outcome = command.Waiting
	id := store.WaitID{Process: 1 << 63, Seq: 300}
	pop := call(t, "BLPOP k 0")
	pop.Wait = id
	if _, list, err := r.Send(batch(pop), 0).Wait(r.Conn); err != nil || list[0].Outcome != command.Waiting {
		t.Errorf("%v, %v", list, err)
	}
	if got := r.master.batches[0].Requests[0]; got.Wait != id || got.User != "app" || len(got.Args) != 3 {
		t.Errorf("received %+v", got)
	}
	wrong := call(t, "SET a 1")
	wrong.Wait = id
	if _, _, err := r.Send(batch(wrong), 0).Wait(r.Conn); err == nil || r.master.seen() != 1 {
		t.Errorf("SET with a waiter ID: %v", err)
	}
}
