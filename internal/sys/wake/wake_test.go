package wake_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/sys/wake"
)

func TestBroadcastWakesOnlyCurrentWaiters(t *testing.T) {
	var b wake.Signal
	b.Broadcast()
	one, two := b.Next(), b.Next()
	b.Broadcast()
	<-one
	<-two
	select {
	case <-b.Next():
		t.Error("a later waiter saw an earlier broadcast")
	default:
	}
}
