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

// shown is what the page gets, with names that would be dangerous as HTML.
const shown = `{
	"cluster": {"verdict": {"level": 2, "advice": "Start <img src=x onerror=alert(1)>."}, "seen-by": "n1"},
	"table": [["NODE", "ROLE"], ["n1", "master"], ["<script>alert(2)</script>", "down"]],
	"masters": ["n1 is master: <b>n2</b> has gone"],
	"trend": {"length": 360, "latency": [100, 250], "writes": [10, 1500], "memory": [5, 2000000], "keys": [1, 2]}}`

// A browser shows the advice, the nodes, the last masters and the plots. Names stay texts. The policy
// of the page lets its own script run.
func TestThePageInABrowser(t *testing.T) {
	const browser = "chromium-headless-shell"
	if _, err := exec.LookPath(browser); err != nil || testing.Short() {
		t.Skip("this needs " + browser + ", which deploy/test-deps.sh installs")
	}
	cfg := config()
	cfg.Status = func(context.Context) []byte { return []byte(shown) }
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
		"<span>250 µs, most 250 µs</span>", "<span>1.5 k/s, most 1.5 k/s</span>", "<span>2 MB, most 2 MB</span>",
		`points="358,60.4 359,4"`,
		"as n1 sees it at ",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if t.Failed() {
		t.Log(text)
	}
}

// The page is one file: it loads nothing from elsewhere.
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
