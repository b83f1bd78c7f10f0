package adminhttp

import (
	"crypto/sha256"
	_ "embed" // for the page
	"encoding/base64"
	"io"
	"net/http"
	"strings"
)

// statusPage is served at /. The only resource that it loads is /status.json.
//
//go:embed status.html
var statusPage string

// pagePolicy is the Content-Security-Policy, which allows only the page's inline script.
var pagePolicy = "default-src 'none'; style-src 'unsafe-inline'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"script-src 'sha256-" + hashOfScript(statusPage) + "'"

func hashOfScript(page string) string {
	_, rest, _ := strings.Cut(page, "<script>")
	script, _, _ := strings.Cut(rest, "</script>")
	sum := sha256.Sum256([]byte(script))
	return base64.StdEncoding.EncodeToString(sum[:])
}

func page(w http.ResponseWriter, _ *http.Request) {
	setHeaders(w, "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", pagePolicy)
	_, _ = io.WriteString(w, statusPage) // fails only if the client disconnected
}
