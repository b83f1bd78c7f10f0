package full

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/testkit"
)

// markTime returns a cluster time that is after all previous writes and before all later ones.
func (m *member) markTime() time.Time {
	m.tb.Helper()
	now := func() int64 {
		r, err := m.do("TIME")
		var s, us int64
		if fields := r.Strings(); err == nil && len(fields) == 2 {
			_, err = fmt.Sscan(fields[0]+" "+fields[1], &s, &us)
		}
		if err != nil {
			m.tb.Fatal(err)
		}
		return s*1000 + us/1000
	}
	at := now() + 1
	testkit.Eventually(m.tb, soon, "time passes", func() error { return testkit.Check(now() > at+1, "not yet") })
	return time.UnixMilli(at)
}

// listFiles returns the names, sizes and modification times of all files under dir.
func listFiles(tb testing.TB, dir string) string {
	tb.Helper()
	var b strings.Builder
	err := filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil {
			fmt.Fprintln(&b, path, info.Size(), info.ModTime().UnixNano())
		}
		return err
	})
	if err != nil {
		tb.Fatal(err)
	}
	return b.String()
}

// corruptNewestSnapshot modifies the first bytes of the newest snapshot.
func corruptNewestSnapshot(tb testing.TB, dir string) {
	tb.Helper()
	list, err := filepath.Glob(filepath.Join(dir, "raft", "snapshots", "*", "state.bin"))
	if err != nil || len(list) == 0 {
		tb.Fatalf("there are no snapshots: %v", err)
	}
	newest := slices.MaxFunc(list, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	f, err := os.OpenFile(newest, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt([]byte("damage"), 30)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		tb.Fatal(err)
	}
}

// The state before a FLUSHALL can be recovered from a stopped node's files, both as commands and as
// the data directory of a new cluster. This also works with the BoltDB log store and with
// encryption. The source files are not modified.
func TestPointInTimeRecovery(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte(strings.Repeat("0123456789abcdef", 4)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, directives := range [][]string{{"log-store", "boltdb"}, {"encryption-key-file", key}} {
		t.Run(directives[0], func(t *testing.T) {
			t.Parallel()
			m := single(t, directives...)
			m.must("SET", "sess:1", "ann", "EX", "1000")
			m.must("HSET", "sess:2", "user", "bob")
			m.must("SAVE")
			m.must("RPUSH", "list", "a", "b")
			m.must("COPY", "list", "elsewhere", "DB", "3")
			m.must("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 'called' end)")
			at := m.markTime()
			m.must("DEL", "sess:2")
			m.must("FLUSHALL")
			for i := range 3 { // log retention must preserve the old entries across these snapshots
				m.must("SET", "later", itoa(i))
				m.must("SAVE")
			}
			if _, _, err := Export(t.Context(), &m.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at}, &bytes.Buffer{}); err == nil || !strings.Contains(err.Error(), "in use by a running node") {
				t.Errorf("export from a running node: %v", err)
			}
			m.halt()
			// The recovery must not depend on the newest snapshot.
			corruptNewestSnapshot(t, m.cfg.Dir)
			before := listFiles(t, m.cfg.Dir)
			var out bytes.Buffer
			_, report, err := Export(t.Context(), &m.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, Match: []string{"sess:*"}, Undo: []string{"FLUSHALL:default"}}, &out)
			if err != nil || !strings.Contains(out.String(), "ann") || strings.Contains(out.String(), "bob") || strings.Contains(out.String(), "list") {
				t.Errorf("got %q, %v", out.String(), err)
			}
			for _, line := range []string{"Exported 1 key ", "Withheld 1 key ", "FLUSHALL by default: 2 keys, from", "DEL by default: 1 key, from"} {
				if !strings.Contains(report, line) {
					t.Errorf("%q is not in the report:\n%s", line, report)
				}
			}
			if _, _, err := Export(t.Context(), &m.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at.Add(-time.Hour)}, &out); err == nil || !strings.Contains(err.Error(), "the data directory only goes back to") {
				t.Errorf("time before the cluster existed: %v", err)
			}
			again := &member{tb: t, cfg: m.cfg}
			again.cfg.Dir = filepath.Join(t.TempDir(), "new")
			report, err = Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at}, false)
			if err == nil || !strings.Contains(err.Error(), "name the mistake") || !strings.Contains(report, "DEL by default: 1") {
				t.Errorf("restore without --undo: %v, %s", err, report)
			}
			if _, err = Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, Undo: []string{"DEL:app"}}, false); err == nil || !strings.Contains(err.Error(), "DEL:app matches no command") {
				t.Errorf("restore with a misspelled --undo: %v", err)
			}
			if _, err = Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at.Add(time.Hour)}, false); err == nil || !strings.Contains(err.Error(), "before the requested time") {
				t.Errorf("restore to a time after the end of the log: %v", err)
			}
			if _, err := Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, IncludeWithheld: true}, false); err != nil {
				t.Fatal(err)
			}
			if after := listFiles(t, m.cfg.Dir); after != before {
				t.Errorf("the files have changed from\n%s\nto\n%s", before, after)
			}
			if _, err := Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, IncludeWithheld: true}, false); err == nil || !strings.Contains(err.Error(), "is not empty") {
				t.Errorf("restore into a non-empty directory: %v", err)
			}
			joined := m.cfg // like a node that joined a cluster with a generated ID
			joined.Dir, joined.NodeID, joined.Join = filepath.Join(t.TempDir(), "new"), "", []string{"127.0.0.1:1"}
			if _, err := Restore(t.Context(), &joined, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, IncludeWithheld: true}, false); err != nil {
				t.Error(err)
			}
			again.start()
			waitMaster(t, again)
			for _, c := range []struct{ cmd, want string }{{"DBSIZE", "3"}, {"GET sess:1", "ann"}, {"HGET sess:2 user", "bob"}, {"LINDEX list 1", "b"}, {"SET more v", "OK"}, {"FCALL f 0", "called"}, {"SWAPDB 0 3", "OK"}, {"LINDEX elsewhere 1", "b"}} {
				if r, err := again.do(strings.Fields(c.cmd)...); err != nil || strings.Trim(r.String(), `:+$"`) != c.want {
					t.Errorf("%s: got %v, %v, want %s", c.cmd, r, err, c.want)
				}
			}
		})
	}
}

// P4: deletions (logouts) reach a standby without the name of the user who made them. A restore
// from the standby's files still detects them and does not undo them without the operator's
// consent.
func TestStandbyRestoreDetectsReplicatedDeletions(t *testing.T) {
	t.Parallel()
	source, m := single(t), single(t)
	source.must("MSET", "sess:1", "ann", "sess:2", "bob")
	m.must("STANDBY", "START", source.data())
	has := func(keys int64) func() error {
		return func() error {
			r, err := m.do("DBSIZE")
			return cmp.Or(err, testkit.Check(r.Int() == keys, "%d keys", r.Int()))
		}
	}
	testkit.Eventually(t, soon, "the keys are replicated", has(2))
	at := m.markTime()
	source.must("DEL", "sess:2")
	source.must("FLUSHDB")
	testkit.Eventually(t, soon, "the keys are deleted", has(0))
	m.halt()
	restored := m.cfg
	restored.Dir = filepath.Join(t.TempDir(), "new")
	if _, err := Restore(t.Context(), &restored, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at}, false); err == nil || !strings.Contains(err.Error(), "name the mistake") {
		t.Errorf("restore without --undo: %v", err)
	}
	report, err := Restore(t.Context(), &restored, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, Undo: []string{"flushdb"}}, false)
	if err != nil || !strings.Contains(report, "Restored 1 key ") || !strings.Contains(report, "DEL (replicated") {
		t.Errorf("got %v, %s", err, report)
	}
}

// The latest state in a data directory includes the keys that are about to expire, and shifting
// extends their TTLs by the time since the end of the log.
func TestRestoreLatestFromDataDirectory(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.must("SET", "short", "v", "EX", "55")
	before, err := m.do("PEXPIRETIME", "short")
	if err != nil {
		t.Fatal(err)
	}
	m.markTime()
	m.halt()
	target := pitr.Target{Dir: m.cfg.Dir, Latest: true, Shift: true}
	m.cfg.Dir = filepath.Join(testkit.MemoryDir(t), "new")
	if report, err := Restore(t.Context(), &m.cfg, m.logger(), target, false); err != nil || !strings.Contains(report, "Restored 1 key ") {
		t.Fatalf("%v\n%s", err, report)
	}
	m.start()
	waitMaster(t, m)
	if after, err := m.do("PEXPIRETIME", "short"); err != nil || after.Int() <= before.Int() {
		t.Errorf("the expire time changed from %v to %v, %v", before, after, err)
	}
}
