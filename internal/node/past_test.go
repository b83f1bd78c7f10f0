package node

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

// moment is a cluster time, ms, that is later than every write so far and earlier than all others.
func (m *member) moment() time.Time {
	m.tb.Helper()
	now := func() int64 {
		r, err := m.do("TIME")
		var s, us int64
		if words := r.Strings(); err == nil && len(words) == 2 {
			_, err = fmt.Sscan(words[0]+" "+words[1], &s, &us)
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

func (m *member) must(args ...string) {
	m.tb.Helper()
	if _, err := m.do(args...); err != nil {
		m.tb.Fatalf("%s: %v", args[0], err)
	}
}

// files are the names, sizes and times of all files below a directory.
func files(tb testing.TB, dir string) string {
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

// damageNewest changes the beginning of the newest snapshot.
func damageNewest(tb testing.TB, dir string) {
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

// The state before a FLUSHALL comes back from the files of a stopped node, with both kinds of log and
// with encryption: as commands, and as the directory of a new cluster. The files stay as they were.
func TestPastStates(t *testing.T) {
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
			at := m.moment()
			m.must("DEL", "sess:2")
			m.must("FLUSHALL")
			for i := range 3 { // snapshots of a node that keeps the past
				m.must("SET", "later", itoa(i))
				m.must("SAVE")
			}
			if _, _, err := Export(t.Context(), &m.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at}, &bytes.Buffer{}); err == nil || !strings.Contains(err.Error(), "in use by a node") {
				t.Errorf("the files of a node that runs: %v", err)
			}
			m.halt()
			damageNewest(t, m.cfg.Dir) // which is not needed
			before := files(t, m.cfg.Dir)
			var out bytes.Buffer
			_, report, err := Export(t.Context(), &m.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, Match: []string{"sess:*"}, Removed: []string{"DEL:default"}}, &out)
			if err != nil || !strings.Contains(out.String(), "ann") || strings.Contains(out.String(), "bob") || strings.Contains(out.String(), "list") {
				t.Errorf("got %q, %v", out.String(), err)
			}
			for _, line := range []string{"1 keys", "FLUSHALL by default: 3, the first", "DEL by default: 1, the first"} {
				if !strings.Contains(report, line) {
					t.Errorf("%q is not in the report:\n%s", line, report)
				}
			}
			if _, _, err := Export(t.Context(), &m.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at.Add(-time.Hour)}, &out); err == nil || !strings.Contains(err.Error(), "the data directory only goes back to") {
				t.Errorf("an instant before the cluster: %v", err)
			}
			again := &member{tb: t, cfg: m.cfg}
			again.cfg.Dir = filepath.Join(t.TempDir(), "new")
			listed, err := Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at}, false)
			if err == nil || !strings.Contains(err.Error(), "--keep-removed DEL:default") || !strings.Contains(listed, "DEL by default: 1") {
				t.Errorf("nobody has said what becomes of a logout: %v, %s", err, listed)
			}
			if _, err = Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, Removed: []string{"DEL:app"}}, false); err == nil || !strings.Contains(err.Error(), "DEL:app names none") {
				t.Errorf("a logout would be taken back because of a wrong name: %v", err)
			}
			if _, err := Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, Removed: []string{"none"}}, false); err != nil {
				t.Fatal(err)
			}
			if after := files(t, m.cfg.Dir); after != before {
				t.Errorf("the files have changed from\n%s\nto\n%s", before, after)
			}
			if _, err := Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, Removed: []string{"none"}}, false); err == nil || !strings.Contains(err.Error(), "is not empty") {
				t.Errorf("over a node's files: %v", err)
			}
			joined := m.cfg // as a node that has joined others, and has chosen its id itself
			joined.Dir, joined.NodeID, joined.Join = filepath.Join(t.TempDir(), "new"), "", []string{"127.0.0.1:1"}
			if _, err := Restore(t.Context(), &joined, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, Removed: []string{"none"}}, false); err != nil {
				t.Error(err)
			}
			again.start()
			again.waitRole("master")
			for _, c := range []struct{ ask, want string }{{"DBSIZE", "3"}, {"GET sess:1", "ann"}, {"HGET sess:2 user", "bob"}, {"LINDEX list 1", "b"}, {"SET more v", "OK"}, {"FCALL f 0", "called"}, {"SWAPDB 0 3", "OK"}, {"LINDEX elsewhere 1", "b"}} {
				if r, err := again.do(strings.Fields(c.ask)...); err != nil || strings.Trim(r.String(), `:+$"`) != c.want {
					t.Errorf("%s: got %v, %v, want %s", c.ask, r, err, c.want)
				}
			}
		})
	}
}

// P4: while a cluster was a standby, the logouts of the other one came to it without their users. A restore from its files
// does not take them back unless somebody says so.
func TestRestoresKnowTheLogoutsOfAnotherCluster(t *testing.T) {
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
	testkit.Eventually(t, soon, "the keys are there", has(2))
	at := m.moment()
	source.must("DEL", "sess:2")
	testkit.Eventually(t, soon, "the key has gone", has(1))
	m.halt()
	restored := m.cfg
	restored.Dir = filepath.Join(t.TempDir(), "new")
	if _, err := Restore(t.Context(), &restored, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at}, false); err == nil || !strings.Contains(err.Error(), "--keep-removed IMPORT.") {
		t.Errorf("nobody has said what becomes of a logout: %v", err)
	}
	report, err := Restore(t.Context(), &restored, m.logger(), pitr.Target{Dir: m.cfg.Dir, At: at, Removed: []string{"import"}}, false)
	if err != nil || !strings.HasPrefix(report, "1 keys ") {
		t.Errorf("got %v, %s", err, report)
	}
}
