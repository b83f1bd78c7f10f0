//go:build !linux || portable

package respserver_test

import (
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// detectsHangUpBehindData is true if the server notices a disconnect while unread data remains.
const detectsHangUpBehindData = false

// arrived waits long enough for loopback delivery, because there is no portable way to inspect the
// send queue.
func (p *peer) arrived() bool { return clock.Sleep(p.tb.Context(), 100*time.Millisecond) }
