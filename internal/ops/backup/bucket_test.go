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

// half answers with half of what a handler says, and then closes the connection.
func half(w http.ResponseWriter, r *http.Request, handler http.Handler) {
	whole := httptest.NewRecorder()
	handler.ServeHTTP(whole, r)
	maps.Copy(w.Header(), whole.Header())
	w.Header().Set("Content-Length", strconv.Itoa(whole.Body.Len()))
	w.WriteHeader(whole.Code)
	_, _ = w.Write(whole.Body.Bytes()[:whole.Body.Len()/2]) // the client notices
}

// seen notes a path, and reports whether it was noted before.
func seen(paths *sync.Map, path string) bool {
	_, before := paths.LoadOrStore(path, true)
	return before
}

// fakeStore is an S3-compatible store with an empty bucket. While down is set it refuses everything. It cuts off the
// contents of each file that is read for the first time, and is busy once.
func fakeStore(t *testing.T, name string) (url string, down *atomic.Bool) {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket(name); err != nil {
		t.Fatal(err)
	}
	store := gofakes3.New(backend).Server()
	down = new(atomic.Bool)
	var asked atomic.Int64
	var cut sync.Map // by path
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case down.Load():
			http.Error(w, "down", http.StatusForbidden)
		case !strings.Contains(r.Header.Get("Authorization"), "Credential=backups/"):
			http.Error(w, "who are you?", http.StatusForbidden)
		case asked.Add(1) == 16:
			http.Error(w, "busy", http.StatusServiceUnavailable)
		case r.Method == http.MethodGet && r.URL.RawQuery == "" && !seen(&cut, r.URL.Path):
			half(w, r, store)
		default:
			if q := r.URL.Query(); q.Has("list-type") { // so that a few names need several pages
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

// A bucket keeps backups as a folder does, below a prefix. The credentials come from the environment,
// and are in no error.
func TestBucketsKeepBackups(t *testing.T) {
	url, down := fakeStore(t, "backups")
	place := open(t, url+"/holdfast/production")
	h := &history{first: 1, last: 10, term: 1, large: backup.PieceBytes}
	for range 8 {
		if _, err := writer(place, io.Discard).Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		h.last += 20
	}
	h.last -= 20
	for at := timeOf(10); at <= timeOf(h.last); at += 7000 {
		if err := h.check(place, nil, at); err != nil {
			t.Error(err)
		}
	}
	if all, err := backup.List(t.Context(), open(t, url)); err != nil || len(all) != 0 {
		t.Errorf("without the prefix there are %+v, %v", all, err)
	}
	if n, err := backup.PruneAll(t.Context(), place, time.Second); err != nil || n == 0 {
		t.Errorf("pruned %d files, %v", n, err)
	}
	if err := h.check(place, nil, timeOf(h.last)); err != nil {
		t.Error(err)
	}
	down.Store(true)
	h.last++
	if _, err := writer(place, io.Discard).Save(t.Context(), h); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("while the store is down: %v", err)
	}
}

// What does not name a bucket is refused. The error repeats no password.
func TestWrongPlacesAreRefused(t *testing.T) {
	for place, want := range map[string]string{
		"":                                  "a place for backups is needed",
		"s3://bucket/prefix":                "a bucket is named like https://",
		"https://host":                      "a bucket is named like https://",
		"https://key:hunter2@host/bucket":   "credentials do not belong in the URL",
		"https://key:hunter2@host:x/bucket": "cannot be read",
	} {
		if _, err := backup.Open(place); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", place, err)
		}
	}
}
