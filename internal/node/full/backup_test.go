package full

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/testkit"
)

// modelState holds the keys that are expected to exist at a given cluster time.
type modelState struct {
	at   time.Time
	keys map[string]string
}

// write applies a few random changes to both the node and the model.
func (m *member) write(rng *rand.Rand, keys map[string]string) {
	m.tb.Helper()
	for range 1 + rng.IntN(4) {
		key, value := fmt.Sprint("k", rng.IntN(20)), fmt.Sprint("v", rng.Uint32())
		switch rng.IntN(4) {
		case 0:
			m.must("DEL", key)
			delete(keys, key)
		case 1:
			m.must("PUBLISH", "news", "hidden")
		default:
			m.must("SET", key, value)
			keys[key] = value
		}
	}
}

// exportStrings returns the string keys and their values as of the target time.
func (m *member) exportStrings(p pitr.Target) (map[string]string, error) {
	var out bytes.Buffer
	if _, _, err := Export(m.tb.Context(), &m.cfg, m.logger(), p, &out); err != nil {
		return nil, err
	}
	return testkit.ParseSetCommands(out.Bytes()), nil
}

func listBackups(tb testing.TB, target string) (backup.Store, []backup.Backup) {
	tb.Helper()
	s, err := backup.Open(target)
	if err != nil {
		tb.Fatal(err)
	}
	catalog, err := backup.List(tb.Context(), s)
	if err != nil {
		tb.Fatal(err)
	}
	return s, catalog.Backups
}

// Backups taken while the node is stopped can be restored to every recorded point in time, and
// their snapshots are consistent with the log. A corrupt backup is rejected.
func TestBackupsOfAStoppedNode(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(4, 47))
	m, target := single(t), testkit.MemoryDir(t)
	m.must("SET", "session", "ann", "EX", "1000")
	keys := map[string]string{"session": "ann"}
	var states []modelState
	for run := range 3 {
		if run > 0 {
			m.start()
			waitMaster(t, m)
			m.must("SAVE")
		}
		for range 7 {
			m.write(rng, keys)
			states = append(states, modelState{m.markTime(), maps.Clone(keys)})
		}
		m.must("SET", "later", "v")
		m.must("DEL", "later")
		m.halt()
		w := backup.Writer{Release: "test", Log: m.logger()}
		w.Store, _ = listBackups(t, target)
		if err := SaveBackup(t.Context(), &m.cfg, m.logger(), &w); err != nil {
			t.Fatal(err)
		}
	}
	s, all := listBackups(t, target)
	if len(all) != 1 || all[0].Snapshots() != 3 {
		t.Fatalf("got %+v", all)
	}
	for _, then := range states {
		if got, err := m.exportStrings(pitr.Target{Dir: target, At: then.at}); err != nil || !maps.Equal(got, then.keys) {
			t.Errorf("at %v: got %v, %v\nwant %v", then.at, got, err, then.keys)
		}
	}
	if err := VerifyBackup(t.Context(), &all[0], s, nil, m.logger()); err != nil {
		t.Error(err)
	}
	last := states[len(states)-1]
	if got, err := m.exportStrings(pitr.Target{Dir: target, At: last.at.AddDate(1, 0, 0)}); err != nil || !maps.Equal(got, last.keys) {
		t.Errorf("export at a time one year later: got %v, %v", got, err)
	}

	again := &member{tb: t, cfg: m.cfg}
	again.cfg.Dir = filepath.Join(testkit.MemoryDir(t), "new")
	if _, err := Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: target, At: last.at, IncludeWithheld: true}, false); err != nil {
		t.Fatal(err)
	}
	again.cfg.Backup.Retention = time.Millisecond
	again.start()
	waitMaster(t, again)
	if r, err := again.do("DBSIZE"); err != nil || r.Int() != int64(len(last.keys)) {
		t.Errorf("the restored node has %v keys, %v, want %d", r, err, len(last.keys))
	}
	if _, err := backup.Prune(t.Context(), s, again.monitor.Config().Raft.View().Cluster, again.cfg.Backup.Retention); err != nil {
		t.Error(err)
	}
	if _, now := listBackups(t, target); !reflect.DeepEqual(now, all) {
		t.Errorf("a restored copy pruned the original cluster's backups: %+v", now)
	}
	again.halt()
	if err := SaveBackup(t.Context(), &again.cfg, m.logger(), &backup.Writer{Store: s, Release: "test", Log: m.logger()}); err != nil {
		t.Fatal(err) // the restored cluster must be able to share the original's backup target
	}
	for _, id := range []string{"", all[0].Cluster} {
		if got, err := m.exportStrings(pitr.Target{Dir: target, At: states[0].at, Cluster: id}); err != nil || !maps.Equal(got, states[0].keys) {
			t.Errorf("export at a time before the restore: got %v, %v", got, err)
		}
	}
	_, both := listBackups(t, target)
	if _, err := m.exportStrings(pitr.Target{Dir: target, At: states[0].at, Cluster: both[len(both)-1].Cluster}); err == nil || !strings.Contains(err.Error(), "the backups only go back to") {
		t.Errorf("export at a time before the new cluster existed: %v", err)
	}
	if _, report, err := Export(t.Context(), &m.cfg, m.logger(), pitr.Target{Dir: target, At: states[0].at}, io.Discard); err != nil || !strings.Contains(report, "There are later backups") {
		t.Errorf("report does not mention the later backups: %s, %v", report, err)
	}

	files, err := filepath.Glob(filepath.Join(target, all[0].Cluster, "*", "*", "log-*"))
	if err != nil || len(files) != 3 {
		t.Fatal(files, err)
	}
	text, err := os.ReadFile(files[1])
	if err == nil {
		text[len(text)/2] ^= 4
		err = os.WriteFile(files[1], text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := VerifyBackup(t.Context(), &all[0], s, nil, m.logger()); !errors.Is(err, backup.ErrCorrupt) {
		t.Errorf("corrupt backup: %v", err)
	}
	if _, err := m.exportStrings(pitr.Target{Dir: target, At: last.at, Cluster: "other"}); err == nil {
		t.Error("export succeeded for an unknown cluster")
	}
}

func TestScheduledBackupIsAudited(t *testing.T) {
	t.Parallel()
	m := single(t, "backup-to", t.TempDir())
	testkit.Eventually(t, soon, "the first snapshot is saved", func() error {
		return checkContains(m.log.String(), "action=backup object=snapshot outcome=ok")
	})
}
