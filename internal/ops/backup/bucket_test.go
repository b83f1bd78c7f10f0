package backup_test

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ops/backup"
)

// fakeS3 serves the S3 requests that backups use, for a single bucket. The integration tests use an
// independent implementation.
type fakeS3 struct {
	name    string
	mu      sync.Mutex
	objects map[string][]byte // guarded by mu
}

func (s *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key, ok := strings.CutPrefix(r.URL.Path, "/"+s.name+"/")
	switch contents, exists := s.objects[key]; {
	case !ok:
		http.NotFound(w, r)
	case r.URL.Query().Has("location"):
		io.WriteString(w, "<LocationConstraint/>")
	case key == "":
		s.list(w, r.URL.Query())
	case r.Method == http.MethodPut: // without TLS, the client sends signed chunks
		contents, err := io.ReadAll(httputil.NewChunkedReader(r.Body))
		if sum := md5.Sum(contents); err != nil || r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]) {
			http.Error(w, "checksum mismatch", http.StatusBadRequest)
			return
		}
		s.objects[key] = contents
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case exists:
		http.ServeContent(w, r, key, time.Now(), bytes.NewReader(contents))
	default:
		http.NotFound(w, r)
	}
}

// list responds to ListObjectsV2. Its pages are short, to force pagination.
func (s *fakeS3) list(w io.Writer, q url.Values) {
	prefix, last, n := q.Get("prefix"), q.Get("continuation-token"), 0
	io.WriteString(w, "<ListBucketResult>")
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		rest, matches := strings.CutPrefix(key, prefix)
		item := fmt.Sprintf("<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(s.objects[key]))
		if dir, _, nested := strings.Cut(rest, "/"); nested && q.Get("delimiter") == "/" {
			key = prefix + dir + "/"
			item = "<CommonPrefixes><Prefix>" + key + "</Prefix></CommonPrefixes>"
		}
		if !matches || key <= last {
			continue
		}
		if n++; n > 3 {
			fmt.Fprintf(w, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", last)
			break
		}
		io.WriteString(w, item)
		last = key
	}
	io.WriteString(w, "</ListBucketResult>")
}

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
func fakeStore(t *testing.T, name string) (location string, down *atomic.Bool) {
	t.Helper()
	store := &fakeS3{name: name, objects: map[string][]byte{}}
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
	location, down := fakeStore(t, "backups")
	target := open(t, location+"/holdfast/production")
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
	if all, err := listBackups(t.Context(), open(t, location)); err != nil || len(all) != 0 {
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
