package node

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

// instantOf is a cluster time, and the keys that a model has then.
type instantOf struct {
	at   time.Time
	keys map[string]string
}

// write has a node and a model change a few keys at random.
func (m *member) write(dice *rand.Rand, keys map[string]string) {
	m.tb.Helper()
	for range 1 + dice.IntN(4) {
		key, value := fmt.Sprint("k", dice.IntN(20)), fmt.Sprint("v", dice.Uint32())
		switch dice.IntN(4) {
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

// exported are the strings of a past state.
func (m *member) exported(p pitr.Target) (map[string]string, error) {
	var out bytes.Buffer
	if _, _, err := Export(m.tb.Context(), &m.cfg, m.logger(), p, &out); err != nil {
		return nil, err
	}
	return testkit.Strings(out.Bytes()), nil
}

// listed are the backups in a place.
func listed(tb testing.TB, place string) (backup.Store, []backup.Backup) {
	tb.Helper()
	s, err := backup.Open(place)
	if err != nil {
		tb.Fatal(err)
	}
	all, err := backup.List(tb.Context(), s)
	if err != nil {
		tb.Fatal(err)
	}
	return s, all
}

// Backups of a stopped node, made between its runs, give back every instant of a recorded run, as a
// model has it. Their states follow from each other. What is damaged is refused.
func TestBackupsOfAStoppedNode(t *testing.T) {
	t.Parallel()
	dice := rand.New(rand.NewPCG(4, 47))
	m, place := single(t), testkit.MemoryDir(t)
	m.must("SET", "session", "ann", "EX", "1000")
	keys := map[string]string{"session": "ann"}
	var instants []instantOf
	for run := range 3 {
		if run > 0 {
			m.start()
			m.waitRole("master")
			m.must("SAVE")
		}
		for range 7 {
			m.write(dice, keys)
			instants = append(instants, instantOf{m.moment(), maps.Clone(keys)})
		}
		m.must("SET", "later", "v")
		m.must("DEL", "later")
		m.halt()
		w := backup.Writer{Release: "test", Log: m.logger()}
		w.Store, _ = listed(t, place)
		if err := SaveBackup(t.Context(), &m.cfg, m.logger(), &w); err != nil {
			t.Fatal(err)
		}
	}
	s, all := listed(t, place)
	if len(all) != 1 || all[0].States() != 3 {
		t.Fatalf("got %+v", all)
	}
	for _, then := range instants {
		if got, err := m.exported(pitr.Target{Dir: place, At: then.at}); err != nil || !maps.Equal(got, then.keys) {
			t.Errorf("at %v: got %v, %v\nwant %v", then.at, got, err, then.keys)
		}
	}
	if err := VerifyBackup(t.Context(), &all[0], s, nil, m.logger()); err != nil {
		t.Error(err)
	}
	last := instants[len(instants)-1]
	if got, err := m.exported(pitr.Target{Dir: place, At: last.at.AddDate(1, 0, 0)}); err != nil || !maps.Equal(got, last.keys) {
		t.Errorf("a year later: got %v, %v", got, err)
	}

	again := &member{tb: t, cfg: m.cfg}
	again.cfg.Dir = filepath.Join(testkit.MemoryDir(t), "new")
	if _, err := Restore(t.Context(), &again.cfg, m.logger(), pitr.Target{Dir: place, At: last.at, Removed: []string{"none"}}, false); err != nil {
		t.Fatal(err)
	}
	again.cfg.Backup.Keep = time.Millisecond
	again.start()
	again.waitRole("master")
	if r, err := again.do("DBSIZE"); err != nil || r.Int() != int64(len(last.keys)) {
		t.Errorf("the restored node has %v keys, %v, want %d", r, err, len(last.keys))
	}
	if _, err := backup.Prune(t.Context(), s, again.node.raft.View().Cluster, again.cfg.Backup.Keep); err != nil {
		t.Error(err)
	}
	if _, now := listed(t, place); !reflect.DeepEqual(now, all) {
		t.Errorf("a copy that was restored to try it out has removed backups of the real cluster: %+v", now)
	}
	again.halt()
	if err := SaveBackup(t.Context(), &again.cfg, m.logger(), &backup.Writer{Store: s, Release: "test", Log: m.logger()}); err != nil {
		t.Fatal(err) // the new cluster goes on in the same place, beside the old one
	}
	for _, id := range []string{"", all[0].Cluster} {
		if got, err := m.exported(pitr.Target{Dir: place, At: instants[0].at, Cluster: id}); err != nil || !maps.Equal(got, instants[0].keys) {
			t.Errorf("before the restore: got %v, %v", got, err)
		}
	}
	_, both := listed(t, place)
	if _, err := m.exported(pitr.Target{Dir: place, At: instants[0].at, Cluster: both[len(both)-1].Cluster}); err == nil || !strings.Contains(err.Error(), "the backups only go back to") {
		t.Errorf("the new cluster before its beginning: %v", err)
	}
	if _, report, err := Export(t.Context(), &m.cfg, m.logger(), pitr.Target{Dir: place, At: instants[0].at}, io.Discard); err != nil || !strings.Contains(report, "There are later backups") {
		t.Errorf("it does not say that logouts since the restore are unknown: %s, %v", report, err)
	}

	files, err := filepath.Glob(filepath.Join(place, all[0].Cluster, "*", "*", "log-*"))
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
	if err := VerifyBackup(t.Context(), &all[0], s, nil, m.logger()); !errors.Is(err, backup.ErrDamaged) {
		t.Errorf("of a damaged backup: %v", err)
	}
	if _, err := m.exported(pitr.Target{Dir: place, At: last.at, Cluster: "other"}); err == nil {
		t.Error("another cluster has a past here")
	}
}
