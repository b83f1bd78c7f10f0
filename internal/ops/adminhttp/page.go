package adminhttp

import (
	"crypto/sha256"
	_ "embed" // for the page
	"encoding/base64"
	"io"
	"net/http"
	"strings"
)

// statusPage is the page at /. It loads nothing but /status.json.
//
//go:embed status.html
var statusPage string

// pagePolicy lets the browser run the page's script and nothing else.
var pagePolicy = "default-src 'none'; style-src 'unsafe-inline'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"script-src 'sha256-" + hashOfScript(statusPage) + "'"

// hashOfScript is the hash by which a browser recognizes the one script of a page.
func hashOfScript(page string) string {
	_, rest, _ := strings.Cut(page, "<script>")
	script, _, _ := strings.Cut(rest, "</script>")
	sum := sha256.Sum256([]byte(script))
	return base64.StdEncoding.EncodeToString(sum[:])
}

// page serves the page for people.
func page(w http.ResponseWriter, _ *http.Request) {
	head(w, "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", pagePolicy)
	_, _ = io.WriteString(w, statusPage) // it fails if the client has gone
}
