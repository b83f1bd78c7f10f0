package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func (m *memory) setLevel(level int) {
	m.update(func(tx *store.Tx) {
		tx.Begin(0)
		tx.ChangeSystem(func(s *store.System) { s.Level = level })
	})
}

// job returns a string of the given size that differs from other jobs in its first bytes.
func job(i, size int) string { return fmt.Sprintf("%-*d", size, i) }

// addJobs appends the jobs in [from, to) to a command line, and executes it.
func addJobs(t *testing.T, m *memory, line string, from, to, size int) {
	t.Helper()
	args := strings.Fields(line)
	for i := from; i < to; i++ {
		args = append(args, job(i, size))
	}
	ask(t, m, args...)
}

// P6, P7: from level 2 on, searches and merges pay mostly for the bytes that they compare or copy.
// The costs at level 1 were measured with the code of release 0.1.0, and must never change.
func TestCostsByLevel(t *testing.T) {
	const n, size = 1000, 1000
	m := newMemory(t, 2)
	addJobs(t, m, "RPUSH list", 0, n, size)
	addJobs(t, m, "SADD a", 0, n, size)
	addJobs(t, m, "SADD b", n-1, 2*n, size)
	addJobs(t, m, "SADD few", 0, 10, size)
	for range n {
		ask(t, m, "RPUSH", "same", job(0, size))
	}

	jobs := strings.NewReplacer("FIRST", job(0, size), "LAST", job(n-1, size), "SIMILAR", job(0, size-1)+"x")
	for _, c := range []struct {
		line string
		work [2]int64 // at levels 1 and 2
	}{
		{"LREM list 1 LAST", [2]int64{1_021_139, 60_427}},
		{"LREM list -1 FIRST", [2]int64{1_536_140, 99_332}},
		{"LREM list 0 FIRST", [2]int64{1_021_139, 53_235}},
		{"LREM same 0 SIMILAR", [2]int64{1_017_041, 144_041}},
		{"LREM same 0 FIRST", [2]int64{1_017_343, 1_144_343}},
		{"LPOS list LAST", [2]int64{516_332, 47_428}},
		{"LINSERT list AFTER LAST x", [2]int64{522_155, 53_251}},
		{"SINTER a b", [2]int64{3_407_275, 736_111}},
		{"SINTER a few", [2]int64{40_292, 23_776}},
		{"SINTERCARD 2 a a", [2]int64{3_406_120, 734_757}},
		{"SDIFF a a", [2]int64{3_406_106, 734_743}},
		{"SUNIONSTORE c a b", [2]int64{4_483_878, 2_742_021}},
	} {
		args := strings.Fields(c.line)
		for i := range args {
			args[i] = jobs.Replace(args[i])
		}

		for i, want := range c.work {
			m.setLevel(i + 1)
			if _, work, reply := m.measure(args, 1); work != want || reply.IsError() {
				t.Errorf("%s at level %d: work %d, want %d", c.line, i+1, work, want)
			}
		}
	}
}

// Redisson's delayed queue moves 100 due jobs in one script, each with an LREM that passes all
// later jobs. The backlog and the limits on work and memory are a tenth of those in production.
func TestDelayedQueueMovesJobsBehindBacklog(t *testing.T) {
	const backlog, due = 40_000, 100
	const move = "for _, job in ipairs(redis.call('lrange', 'all', -100, -1)) do redis.call('lrem', 'all', 1, job) end " +
		"return redis.call('llen', 'all')"
	m := newMemory(t, 2)
	m.update(func(tx *store.Tx) {
		tx.Begin(0)
		tx.ChangeSystem(func(s *store.System) { s.Settings.ScriptMemoryBytes = 6 << 20 })
	})
	addJobs(t, m, "RPUSH all", 0, backlog+due, 200)

	if got := ask(t, m, "EVAL", move, "0"); got.Int() != backlog {
		t.Errorf("got %v, want %d jobs left", got, backlog)
	}
}

// P4, P6: from level 2 on, RANDOMKEY in a script finds the only live key among many expired ones.
func TestRandomKeyInScriptDuringMassExpiry(t *testing.T) {
	m := newMemory(t, 2)
	ask(t, m, "EVAL", "for i = 1, 15000 do redis.call('set', i, '', 'px', 1) end", "0")
	ask(t, m, "SET", "live", "v")
	m.now += 2

	const tries = 20
	for level, always := range map[int]bool{1: false, 2: true} {
		m.setLevel(level)
		found := 0
		for range tries {
			m.now++
			_, _, reply := m.measure([]string{"EVAL", "return redis.call('randomkey')", "0"}, 1)
			if string(reply.Bytes()) == "live" {
				found++
			}
		}
		if (found == tries) != always {
			t.Errorf("level %d: found the key in %d of %d tries", level, found, tries)
		}
	}
}

// P6: a script cannot call a command until the cluster has reached the command's level.
func TestScriptRejectsCommandOfHigherLevel(t *testing.T) {
	specs := command.DataSpecs()
	for _, s := range specs {
		if s.Name == "set" {
			s.Level = 2
		}
	}
	table, err := command.Join(specs)
	if err != nil {
		t.Fatal(err)
	}
	m := newMemory(t, 2)
	m.table = table

	for level, want := range map[int]string{1: string(resp.ErrScriptUnknown), 2: "OK"} {
		m.setLevel(level)
		reply := m.run("c", byteArgs([]string{"EVAL", "return redis.pcall('set', 'k', 'v')", "0"}))
		if got := string(reply.Bytes()); !strings.HasPrefix(got, want) {
			t.Errorf("level %d: got %q, want %q", level, got, want)
		}
	}
}
