//go:build linux

package failover_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
)

// P5: large transactions are applied completely with the default settings, and not at all under a
// lower limit, whether they are sent to the master or to a forwarding replica.
func TestLargeTransactionsAreAtomic(t *testing.T) {
	t.Parallel()
	_, nodes := scriptCluster(t)
	admin := dialForScripts(t, nodes[0])
	name := func(i int) string { return fmt.Sprintf("%032d", i) }
	queue := []string{"RPUSH", "queue"}
	for i := range 100_000 {
		queue = append(queue, name(i))
	}
	admin.MustDo(t, queue...)
	admin.MustDo(t, "SETBIT", "bloom", "100000000", "0")

	for i, c := range []struct {
		commands int
		command  func(i int) []string
		count    string // its reply changes by one for each command that took effect
	}{
		{13, func(i int) []string { return []string{"SETBIT", "bloom", strconv.Itoa(i * 7_000_001), "1"} }, "BITCOUNT bloom"},
		{20, func(i int) []string { return []string{"LREM", "queue", "0", name(i)} }, "LLEN queue"},
		{20_000, func(i int) []string { return []string{"HSET", "hash", name(i), strings.Repeat("x", 100)} }, "HLEN hash"},
	} {
		var commands [][]string
		for n := range c.commands {
			commands = append(commands, c.command(n))
		}
		client := dialForScripts(t, nodes[i])
		execute := func(limit string) (reply testkit.Reply, applied int) {
			before := admin.MustDo(t, strings.Fields(c.count)...).Int()
			admin.MustDo(t, "CONFIG", "SET", "work-limit", limit)
			replies, err := client.Pipeline(transaction(commands)...)
			if err != nil {
				t.Fatal(err)
			}
			admin.MustDo(t, "CONFIG", "SET", "work-limit", "1000")
			change := int(admin.MustDo(t, strings.Fields(c.count)...).Int() - before)
			return replies[len(replies)-1], max(change, -change)
		}
		if reply, applied := execute("5"); string(reply.Text) != string(resp.ExecAborted(resp.ErrWork)) || applied != 0 {
			t.Errorf("under a low limit, %d of %d %s commands took effect: %.100s", applied, c.commands, commands[0][0], reply)
		}
		if reply, applied := execute("1000"); len(reply.Elems) != c.commands || applied != c.commands {
			t.Errorf("%d of %d %s commands took effect: %.100s", applied, c.commands, commands[0][0], reply)
		}
	}
}
