package backup_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/testkit"
)

// A log that does not reach back to the backup, or that is another one, begins a new backup. The time
// between them cannot be restored, and that is said, also by the next master. It is as short as the log allows.
func TestGapsAreReported(t *testing.T) {
	for name, change := range map[string]func(h *history) (said string, gap int64){
		"the log was cut": func(h *history) (string, int64) {
			h.first, h.last = 20, 30
			return "the backup has a gap", timeOf(30)
		},
		"the log was cut behind a state": func(h *history) (string, int64) {
			h.first, h.last, h.kept = 20, 30, []uint64{5, 19, 25}
			return "the backup has a gap", timeOf(19)
		},
		"nothing is missing": func(h *history) (string, int64) {
			h.first, h.last, h.kept = 13, 30, []uint64{12}
			return "", 0
		},
		"an older disk": func(h *history) (string, int64) {
			h.last = 11
			return "set back", 0
		},
		"another timeline": func(h *history) (string, int64) {
			h.last, h.term = 30, 2
			return "the backup has a gap", timeOf(30)
		},
	} {
		t.Run(name, func(t *testing.T) {
			place := open(t, testkit.MemoryDir(t))
			var journal bytes.Buffer
			h := &history{first: 1, last: 10, term: 1}
			for _, h.last = range []uint64{10, 12} {
				if _, err := writer(place, &journal).Save(t.Context(), h); err != nil || journal.Len() > 0 {
					t.Fatal(err, journal.String())
				}
			}
			said, end := change(h)
			var gap backup.Gap
			if end != 0 {
				gap = backup.Gap{Cluster: "c1", From: timeOf(12), To: end}
			}
			for range 2 { // masters
				w := writer(place, &journal)
				if _, err := w.Save(t.Context(), h); err != nil || w.Gap() != gap {
					t.Errorf("%v, the gap is %+v, want %+v", err, w.Gap(), gap)
				}
			}
			if lines := strings.Count(journal.String(), "\n"); !strings.Contains(journal.String(), said) || lines != min(1, len(said)) {
				t.Errorf("logged is %q", journal.String())
			}
			all, err := backup.List(t.Context(), place)
			if err != nil || len(all) != 2 {
				t.Fatalf("%+v, %v", all, err)
			}
			if gaps := backup.Gaps(all); (len(gaps) > 0) != (end != 0) || end != 0 && gaps[0] != gap {
				t.Errorf("listed are %+v, want %+v", gaps, gap)
			}
			if h.last < 30 {
				return
			}
			if _, err := backup.Choose(all, timeOf(15)); end != 0 && (err == nil || !strings.Contains(err.Error(), "no backup has")) {
				t.Errorf("in the gap: %v", err)
			}
			if err := h.check(place, nil, timeOf(31)); err != nil {
				t.Error(err)
			}
		})
	}
}
