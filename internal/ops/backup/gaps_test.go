package backup_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/testkit"
)

// If the log no longer reaches back to the backup, the writer starts a new backup. The gap is as
// short as the log allows, and the next master reports it too.
func TestGapsAreReported(t *testing.T) {
	for name, change := range map[string]func(h *history) (logged string, gap int64){
		"compacted log": func(h *history) (string, int64) {
			h.first, h.last = 20, 30
			return "the backup has a gap", timeOf(30)
		},
		"compacted log with a retained snapshot": func(h *history) (string, int64) {
			h.first, h.last, h.kept = 20, 30, []uint64{5, 19, 25}
			return "the backup has a gap", timeOf(19)
		},
		"nothing is missing": func(h *history) (string, int64) {
			h.first, h.last, h.kept = 13, 30, []uint64{12}
			return "", 0
		},
	} {
		t.Run(name, func(t *testing.T) {
			target := open(t, testkit.MemoryDir(t))
			var logs bytes.Buffer
			h := &history{first: 1, last: 10, term: 1}
			for _, h.last = range []uint64{10, 12} {
				if _, err := writer(target, &logs).Save(t.Context(), h); err != nil || logs.Len() > 0 {
					t.Fatal(err, logs.String())
				}
			}
			logged, end := change(h)
			var gap backup.Gap
			if end != 0 {
				gap = backup.Gap{Cluster: "c1", From: timeOf(12), To: end}
			}
			for range 2 { // the second writer simulates the next master
				w := writer(target, &logs)
				if got := save(t, w, h).Gap; got != gap {
					t.Errorf("the gap is %+v, want %+v", got, gap)
				}
			}
			if lines := strings.Count(logs.String(), "\n"); !strings.Contains(logs.String(), logged) || lines != min(1, len(logged)) {
				t.Errorf("logged %q", logs.String())
			}
			all, err := listBackups(t.Context(), target)
			if err != nil || len(all) != 2 {
				t.Fatalf("%+v, %v", all, err)
			}
			if gaps := backup.Gaps(all); (len(gaps) > 0) != (end != 0) || end != 0 && gaps[0] != gap {
				t.Errorf("Gaps() = %+v, want %+v", gaps, gap)
			}
			if _, err := backup.Choose(all, timeOf(15)); end != 0 && (err == nil || !strings.Contains(err.Error(), "no backup covers")) {
				t.Errorf("in the gap: %v", err)
			}
			if err := h.check(target, nil, timeOf(31)); err != nil {
				t.Error(err)
			}
		})
	}
}
