package backup_test

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/holdfast/holdfast/internal/ops/backup"
)

// serveTruncated sends the first half of the handler's response and closes the connection.
func serveTruncated(w http.ResponseWriter, r *http.Request, handler http.Handler) {
	whole := httptest.NewRecorder()
	handler.ServeHTTP(whole, r)
	maps.Copy(w.Header(), whole.Header())
	w.Header().Set("Content-Length", strconv.Itoa(whole.Body.Len()))
	w.WriteHeader(whole.Code)
	_, _ = w.Write(whole.Body.Bytes()[:whole.Body.Len()/2]) // the client detects the truncated body
}

// seen records path and reports whether it was already recorded.
func seen(paths *sync.Map, path string) bool {
	_, before := paths.LoadOrStore(path, true)
	return before
}

// fakeStore starts an S3-compatible server with an empty bucket. The server truncates the first
// read of each file and responds with 503 once. It rejects all requests while down is set.
func fakeStore(t *testing.T, name string) (url string, down *atomic.Bool) {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket(name); err != nil {
		t.Fatal(err)
	}
	store := gofakes3.New(backend).Server()
	down = new(atomic.Bool)
	var requests atomic.Int64
	var truncated sync.Map // paths whose first read has been truncated
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case down.Load():
			http.Error(w, "down", http.StatusForbidden)
		case !strings.Contains(r.Header.Get("Authorization"), "Credential=backups/"):
			http.Error(w, "unknown credentials", http.StatusForbidden)
		case requests.Add(1) == 16:
			http.Error(w, "busy", http.StatusServiceUnavailable)
		case r.Method == http.MethodGet && r.URL.RawQuery == "" && !seen(&truncated, r.URL.Path):
			serveTruncated(w, r, store)
		default:
			if q := r.URL.Query(); q.Has("list-type") { // force pagination
				q.Set("max-keys", "3")
				r.URL.RawQuery = q.Encode()
			}
			store.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "backups")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "hunter2-of-the-store")
	return server.URL + "/" + name, down
}

// A bucket stores backups under a prefix, like a directory. Credentials come from the environment
// and never appear in errors.
func TestBucketStoresBackups(t *testing.T) {
	url, down := fakeStore(t, "backups")
	target := open(t, url+"/holdfast/production")
	h := &history{first: 1, last: 10, term: 1, large: backup.ChunkBytes}
	for range 8 {
		if _, err := writer(target, io.Discard).Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		h.last += 20
	}
	h.last -= 20
	for at := timeOf(10); at <= timeOf(h.last); at += 7000 {
		if err := h.check(target, nil, at); err != nil {
			t.Error(err)
		}
	}
	if all, err := listBackups(t.Context(), open(t, url)); err != nil || len(all) != 0 {
		t.Errorf("without the prefix there are %+v, %v", all, err)
	}
	if n, err := backup.PruneAll(t.Context(), target, time.Second); err != nil || n == 0 {
		t.Errorf("pruned %d files, %v", n, err)
	}
	if err := h.check(target, nil, timeOf(h.last)); err != nil {
		t.Error(err)
	}
	down.Store(true)
	h.last++
	if _, err := writer(target, io.Discard).Save(t.Context(), h); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("while the store is down: %v", err)
	}
}

// Invalid locations are rejected, and the error does not reveal the password.
func TestInvalidLocationsAreRejected(t *testing.T) {
	for target, want := range map[string]string{
		"":                                  "a backup location is required",
		"s3://bucket/prefix":                "must have the form https://",
		"https://host":                      "must have the form https://",
		"https://key:hunter2@host/bucket":   "must not contain credentials",
		"https://key:hunter2@host:x/bucket": "invalid bucket URL",
	} {
		if _, err := backup.Open(target); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", target, err)
		}
	}
}
