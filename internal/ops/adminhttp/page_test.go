package adminhttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ops/adminhttp"
)

// statusJSON contains strings that would be dangerous if interpreted as HTML.
const statusJSON = `{
	"cluster": {"verdict": {"level": 2, "advice": "Start <img src=x onerror=alert(1)>."}, "seen-by": "n1"},
	"table": [["NODE", "ROLE"], ["n1", "master"], ["<script>alert(2)</script>", "down"]],
	"masters": ["n1 is master: <b>n2</b> has gone"],
	"trend": {"length": 360, "latency": [100, 250], "writes": [10, 1500], "memory": [5, 2000000], "keys": [1, 2]}}`

// A browser renders the advice, nodes, recent masters and plots, with all strings escaped. The CSP
// allows the page's own script.
func TestThePageInABrowser(t *testing.T) {
	const browser = "chromium-headless-shell"
	if _, err := exec.LookPath(browser); err != nil || testing.Short() {
		t.Skip("this test needs " + browser + ", which deploy/test-deps.sh installs")
	}
	cfg := config()
	cfg.Status = func(context.Context) []byte { return []byte(statusJSON) }
	server := httptest.NewServer(adminhttp.Handler(cfg))
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, browser, "--no-sandbox", "--disable-gpu", "--user-data-dir="+t.TempDir(), "--virtual-time-budget=2000", "--dump-dom", server.URL)
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	text := string(out)
	for _, want := range []string{
		`<h1 id="advice" class="level2">Start &lt;img src=x onerror=alert(1)&gt;.</h1>`,
		"<title>NO SERVICE: Holdfast</title>",
		"<tr><th>NODE</th><th>ROLE</th></tr><tr><td>n1</td><td>master</td></tr><tr><td>&lt;script&gt;alert(2)&lt;/script&gt;</td><td>down</td></tr>",
		"<li>n1 is master: &lt;b&gt;n2&lt;/b&gt; has gone</li>",
		"<span>now 250 µs, max 250 µs</span>", "<span>now 1.5 k/s, max 1.5 k/s</span>", "<span>now 2 MB, max 2 MB</span>",
		`points="358,60.4 359,4"`,
		"reported by n1 at ",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if t.Failed() {
		t.Log(text)
	}
}

// The page loads no external resources.
func TestThePageIsOneFile(t *testing.T) {
	w := get(config(), http.MethodGet, "/")
	for _, no := range []string{"http://", "https://", "//cdn", "src=", "@import", "innerHTML"} {
		if strings.Contains(strings.ReplaceAll(w.Body.String(), "http://www.w3.org/2000/svg", ""), no) {
			t.Errorf("the page has %q", no)
		}
	}
	if policy := w.Header().Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") || w.Code != http.StatusOK {
		t.Errorf("%d, policy %q", w.Code, policy)
	}
}
