package wake_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/sys/wake"
)

// Ring wakes all goroutines that wait, and none that begin to wait later.
func TestBellWakesWhoWaits(t *testing.T) {
	var b wake.Signal
	b.Broadcast()
	one, two := b.Next(), b.Next()
	b.Broadcast()
	<-one
	<-two
	select {
	case <-b.Next():
		t.Error("it was not rung")
	default:
	}
}
