package node

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/testkit"
)

// The status page at / loads /status.json, which holds the cluster's status, and /history.json,
// which holds the last hour of statistics.
func TestStatusPage(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.dial().MustDo(t, "SET", "session", "x")
	if code, page := m.httpGet("/"); code != http.StatusOK || !strings.Contains(page, "<title>Holdfast</title>") {
		t.Errorf("the page: %d %.100s", code, page)
	}
	var page struct {
		Cluster status.Cluster
		Overall status.Condition
	}
	var history struct {
		Nodes map[string][]struct{ At, Memory int64 }
	}
	testkit.Eventually(t, soon, "the first election and the first sample", func() error {
		_, statusText := m.httpGet("/status.json")
		_, historyText := m.httpGet("/history.json")
		if err := errors.Join(json.Unmarshal([]byte(statusText), &page), json.Unmarshal([]byte(historyText), &history)); err != nil {
			return err
		}
		return testkit.Check(len(history.Nodes["n1"]) > 0 && len(page.Cluster.Masters) == 1, "%s %s", statusText, historyText)
	})
	if p := history.Nodes["n1"][0]; p.At == 0 || p.At%10 != 0 || p.Memory == 0 {
		t.Errorf("the first sample: %+v", p)
	}
	if advice := page.Cluster.Verdict.Advice; advice != "Healthy: n1 is master. A single node tolerates no failures." {
		t.Error(advice)
	}
	if page.Overall.State != status.OK {
		t.Errorf("the overall condition: %+v", page.Overall)
	}
	n := page.Cluster.Nodes[0]
	if h := n.Health; n.ID != "n1" || n.Role != status.Master || n.Address != m.data() || n.Version != "test" || h.Free == nil || h.Clock == nil || h.Restorable == nil {
		t.Errorf("the node: %+v", n)
	}
	if got := page.Cluster.Masters[0].String(); got != "n1 is master: no previous master is known" {
		t.Errorf("the last master: %q", got)
	}
}
