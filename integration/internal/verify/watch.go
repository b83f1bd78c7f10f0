package verify

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// watchWorkload checks that EXEC aborts if a watched key or one of its hash fields has expired. It
// aims at the short time between an expiration and the tick that removes the key or field.
type watchWorkload struct{ serial atomic.Int64 }

func (w *watchWorkload) Run(ctx context.Context, e *Env) {
	driveClients(ctx, e, 2, func(_ int, c *Client) {
		key, ms := fmt.Sprint(e.Name, ":", w.serial.Add(1)), 100+e.IntN(200)
		setup, read := [][]string{{"SET", key, "1", "PX", strconv.Itoa(ms)}}, []string{"GET", key}
		if e.IntN(2) == 0 { // the hash outlives the field
			setup = [][]string{{"HSET", key, "a", "1", "b", "1"}, {"PEXPIRE", key, "5000"}, {"HPEXPIRE", key, strconv.Itoa(ms), "FIELDS", "1", "a"}}
			read = []string{"HGET", key, "a"}
		}
		results := c.Pipeline(append(setup, []string{"WATCH", key}, read)...)
		if !c.Connected() {
			return
		}
		clock.Sleep(ctx, time.Duration(ms-40+e.IntN(100))*time.Millisecond)
		// Only a transaction that contains a write goes through the log.
		body := [][]string{read, {"DEL", key}}[:1+e.IntN(2)]
		exec := c.multiExec(body...)
		if a := checkWatch(results[len(results)-1], exec); a != nil {
			e.Violatef(a.guarantee, "%s: %s", key, a.text)
		}
		if exec.Null {
			e.Count("watch: transactions aborted")
		}
	})
}

func (*watchWorkload) Check(*Env) {}

// checkWatch checks a read after WATCH and a transaction that starts with the same read. It needs
// no clock, because the transaction itself shows whether the value has expired.
func checkWatch(read, exec Result) *anomaly {
	if read.Null || exec.Outcome != testkit.Done || exec.Null || !exec.Elems[0].Null {
		return nil
	}
	return &anomaly{"P4", "EXEC ran although a watched value had expired\n\t" + describeCall("read", read) + "\n\t" + describeCall("EXEC", exec)}
}
