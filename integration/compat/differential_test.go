package compat_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/internal/testkit/differential"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P2: a single node and the master of a three-node cluster reply to random commands as
// redis-server does, in RESP2 and RESP3, and end up with the same data. The test uses little CPU,
// so full test runs use several clusters of each size concurrently.
func TestRandomCommandsOverSockets(t *testing.T) {
	t.Parallel()
	for _, clusters := range []struct{ size, count, rounds int }{{1, harness.Pick(1, 2), harness.Pick(40, 300)}, {3, harness.Pick(1, 2), harness.Pick(30, 200)}} {
		for i := range clusters.count {
			t.Run(fmt.Sprintf("%d nodes/%d", clusters.size, i), func(t *testing.T) {
				t.Parallel()
				compareRandomCommands(t, clusters.size, clusters.rounds, dice.New(testkit.Seed(t)+uint64(10*i+clusters.size)))
			})
		}
	}
}

func compareRandomCommands(t *testing.T, size, rounds int, d dice.Dice) {
	t.Helper()
	server, c := differential.StartRedis(t), harness.StartStableCluster(t, testkit.ClusterOptions{Size: size})
	p := differential.Pair{Holdfast: harness.DialMaster(t, c), Redis: testkit.MustDial(t, server.Addr())}
	start := time.Now()
	round, differences := 0, 0
	for ; round < rounds && differences < 10; round++ {
		commands, proto := d.Commands(differential.CommandsPerRound), 2+round%2
		p.Do(t, []string{"HELLO", strconv.Itoa(proto)})
		if p.Diff(t, commands) == "" {
			continue
		}
		differences++
		commands = dice.Shrink(commands, func(c [][]string) bool { return p.Diff(t, c) != "" })
		t.Errorf("round %d, RESP%d:\n%s%s", round, proto, dice.Format(commands), p.Diff(t, commands))
	}
	t.Logf("%d commands in %s", round*differential.CommandsPerRound, time.Since(start).Round(time.Second))
}
