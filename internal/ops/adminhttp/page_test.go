package adminhttp_test

import (
	"io/fs"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/docs"
)

// The status page and every document refer only to URLs that the node serves, by relative paths.
// Links to other sites are the exception. The page's behavior is tested in integration/deploy.
func TestPagesAreSelfContained(t *testing.T) {
	pages := []string{"/"}
	_ = fs.WalkDir(docs.Documents, ".", func(file string, _ fs.DirEntry, _ error) error {
		if name, ok := strings.CutSuffix(file, ".md"); ok {
			pages = append(pages, "/docs/"+name)
		}
		return nil
	})
	reference := regexp.MustCompile(`<(\w+) [^>]*(?:href|src)="([^"#]+)`)
	cfg := config()
	for _, page := range pages {
		w := get(cfg, http.MethodGet, page)
		if policy := w.Header().Get("Content-Security-Policy"); w.Code != http.StatusOK || !strings.Contains(policy, "default-src 'none'") {
			t.Errorf("%s: status %d, policy %q", page, w.Code, policy)
		}
		base := url.URL{Path: "/prefix" + page}
		for _, m := range reference.FindAllStringSubmatch(w.Body.String(), -1) {
			target, err := base.Parse(m[2])
			if err != nil {
				t.Fatal(err)
			}
			if m[1] == "a" && target.Host != "" {
				continue
			}
			if path, ok := strings.CutPrefix(target.String(), "/prefix"); !ok || get(cfg, http.MethodGet, path).Code != http.StatusOK {
				t.Errorf("%s refers to %s, which the node does not serve", page, m[2])
			}
		}
	}
	for _, path := range []string{"/docs/nothing", "/docs/guides", "/assets/", "/assets/%2e%2e/page.go"} {
		if w := get(cfg, http.MethodGet, path); w.Code != http.StatusNotFound {
			t.Errorf("%s: status %d", path, w.Code)
		}
	}
}
