package adminhttp

import (
	"context"
	"embed"
	"net/http"
	"path"
)

// assets holds the status page. All of its URLs are relative, so that it works under any prefix.
//
//go:embed assets
var assets embed.FS

// pagePolicy is the Content-Security-Policy. It allows only the node's own files, and its Trusted
// Types directive makes the browser reject any attempt by a script to parse a string as HTML.
const pagePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

// contentTypes replaces package mime, whose results depend on the host's configuration.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// handlePages registers the status page, its data and the documentation.
func handlePages(mux *http.ServeMux, cfg Config) {
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) { serveAsset(w, r, "status.html") })
	mux.HandleFunc("GET /assets/{name...}", func(w http.ResponseWriter, r *http.Request) { serveAsset(w, r, r.PathValue("name")) })
	mux.HandleFunc("GET /docs/{name...}", serveDocument)
	mux.Handle("GET /status.json", jsonHandler(cfg.Status))
	mux.Handle("GET /history.json", jsonHandler(cfg.History))
}

func serveAsset(w http.ResponseWriter, r *http.Request, name string) {
	content, err := assets.ReadFile("assets/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	writePage(w, path.Ext(name), content)
}

func writePage(w http.ResponseWriter, extension string, content []byte) {
	contentType, known := contentTypes[extension]
	if !known {
		contentType = "text/plain; charset=utf-8"
	}
	setHeaders(w, contentType)
	w.Header().Set("Content-Security-Policy", pagePolicy)
	w.Header().Set("Referrer-Policy", "no-referrer")
	_, _ = w.Write(content) //nolint:gosec // content is embedded; fails only if the client disconnected
}

func jsonHandler(source func(context.Context) []byte) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), checkTimeout)
		defer cancel()
		setHeaders(w, "application/json")
		_, _ = w.Write(source(ctx)) // fails only if the client disconnected
	})
}
