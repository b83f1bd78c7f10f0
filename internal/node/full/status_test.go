package full

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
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

// P7: Handler enforces metrics-requirepass as soon as it is set, and neither CONFIG GET nor SLOWLOG
// reveals the password.
func TestHandlerRequiresMetricsPassword(t *testing.T) {
	t.Parallel()
	m := single(t, "slowlog-log-slower-than", "0", "shown-arguments", "all")
	handler, c := m.node.Handler(), m.dial()
	c.MustDo(t, "CONFIG", "SET", "metrics-requirepass", "hunter2")
	for password, want := range map[string]int{"hunter2": http.StatusOK, "": http.StatusUnauthorized} {
		r, w := httptest.NewRequest(http.MethodGet, "/metrics", http.NoBody), httptest.NewRecorder()
		r.SetBasicAuth("any", password)
		if handler.ServeHTTP(w, r); w.Code != want {
			t.Errorf("password %q: status %d, want %d", password, w.Code, want)
		}
	}
	testkit.Eventually(t, soon, "the failed login is audited", func() error {
		return checkContains(m.log.String(), `action=auth object="" outcome=denied via=metrics`)
	})
	for _, command := range []string{"SLOWLOG GET", "CONFIG GET metrics-*"} {
		if r := c.MustDo(t, strings.Fields(command)...).String(); strings.Contains(r, "hunter2") || !strings.Contains(r, "metrics-requirepass") {
			t.Errorf("%s returned %s", command, r)
		}
	}
}

// A fenced cluster is alive and ready, but load balancers must not send clients to it.
func TestHealthEndpointsOfFencedCluster(t *testing.T) {
	t.Parallel()
	m := single(t)
	peer := primacy.Peer{Kind: primacy.Holdfast, ID: "peer", Addr: "127.0.0.1:1", Nodes: "127.0.0.1:1"}
	args := command.PrimacySet(&primacy.State{Phase: primacy.Fenced, Epoch: 1, Confirmed: true, Reason: "of a test", Peer: peer}, &store.Import{})
	b := command.NewBatch()
	b.Requests = []command.Request{{Call: command.Call{Spec: m.table.ByName(string(args[0])), Args: args}}}
	m.monitor.Config().Proposer.Submit(b)
	if <-b.Done(); b.Requests[0].Reply.IsError() {
		t.Fatalf("fence: %s", b.Requests[0].Reply.Bytes())
	}
	for path, want := range map[string]int{"/healthz": 200, "/readyz": 200, "/readable": 503, "/leader": 503} {
		if got, text := m.httpGet(path); got != want {
			t.Errorf("%s returned %d, want %d: %s", path, got, want, text)
		}
	}
}
