package node

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/testkit"
)

// The status page at / loads /status.json, which holds the output of "holdfast status" and the last
// hour of statistics.
func TestStatusPage(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.dial().MustDo(t, "SET", "session", "x")
	if code, page := m.httpGet("/"); code != http.StatusOK || !strings.Contains(page, "<title>Holdfast</title>") {
		t.Errorf("the page: %d %.100s", code, page)
	}
	var page struct {
		Cluster status.Cluster
		Table   []status.Row
		Masters []string
		Trend   monitor.Trend
	}
	testkit.Eventually(t, soon, "the first point of the plots", func() error {
		_, text := m.httpGet("/status.json")
		if err := json.Unmarshal([]byte(text), &page); err != nil {
			return err
		}
		return testkit.Check(len(page.Trend.Memory) > 0 && len(page.Masters) == 1, "%s", text)
	})
	if advice := page.Cluster.Verdict.Advice; advice != "Healthy: n1 is master. A single node tolerates no failures." {
		t.Error(advice)
	}
	if row := page.Table[1]; row[0] != "n1" || row[1] != status.Master || row[2] != m.data() || row[3] != "test" || row[4] != "now" || row[6] == "-" || row[7] == "-" || !strings.HasSuffix(row[10], " ago") {
		t.Errorf("the node: %q", row)
	}
	if !strings.HasSuffix(page.Masters[0], "n1 is master: no previous master is known") {
		t.Errorf("the last master: %q", page.Masters)
	}
}
