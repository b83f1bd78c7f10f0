package raftlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// segmentBytes is the WAL segment size in tests.
const segmentBytes = 8 << 20

// encrypted can be appended to a store kind to enable encryption with testKey.
const encrypted = " encrypted"

var testKey = seal.NewKey()

// TestDriver is set by the external test package, because package logstore imports this one.
var TestDriver Driver

func openWithKey(kind, dir string, key *seal.Key) (Store, error) {
	disk, err := TestDriver.Open(kind, dir, segmentBytes, hclog.NewNullLogger())
	if err != nil {
		return nil, err
	}
	return WithIntegrity(disk, key), nil
}

func openStore(kind, dir string) (Store, error) {
	kind, withKey := strings.CutSuffix(kind, encrypted)
	if withKey {
		return openWithKey(kind, dir, testKey)
	}
	return openWithKey(kind, dir, nil)
}

func mustStore(t *testing.T, kind, dir string) Store {
	t.Helper()
	disk, err := openStore(kind, dir)
	if err != nil {
		t.Fatal(err)
	}
	return disk
}

// mustOpen opens a log of the given kind. failed receives the first fatal error.
func mustOpen(t *testing.T, kind, dir string, failed *error) *Log {
	t.Helper()
	l := New(mustStore(t, kind, dir), Config{
		MaxBytes: 1 << 10, Clock: clock.System{}, SlowAfter: time.Hour,
		Fail: func(err error) {
			if *failed == nil {
				*failed = err
			}
		},
	})
	l.cache = newCache(8, 1<<10)
	return l
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func entries(from, to uint64) (list []*raft.Log) {
	for i := from; i <= to; i++ {
		list = append(list, &raft.Log{Index: i, Term: 1, Data: fmt.Appendf(nil, "entry %d", i)})
	}
	return list
}

// Both stores return entries from the cache, from disk and after reopening. They report missing
// entries with raft.ErrLogNotFound.
func TestEntriesRoundTrip(t *testing.T) {
	for _, kind := range []string{WAL, Bolt, WAL + encrypted, Bolt + encrypted} {
		t.Run(kind, func(t *testing.T) {
			dir := t.TempDir()
			var failed error
			s := mustOpen(t, kind, dir, &failed)
			if !s.IsMonotonic() {
				t.Error("the log is not monotonic")
			}
			must(t, s.StoreLogs(entries(1, 30)))
			must(t, s.DeleteRange(1, 5))
			must(t, s.StoreLog(entries(31, 31)[0]))
			check := func() {
				t.Helper()
				for i := uint64(6); i <= 31; i++ {
					var l raft.Log
					if err := s.GetLog(i, &l); err != nil || string(l.Data) != fmt.Sprintf("entry %d", i) {
						t.Fatalf("entry %d is %q, %v", i, l.Data, err)
					}
				}
				var l raft.Log
				if err := s.GetLog(40, &l); err != raft.ErrLogNotFound { //nolint:errorlint // Raft compares with ==
					t.Errorf("reading a missing entry: %v", err)
				}
				if first, err := s.FirstIndex(); err != nil || first != 6 {
					t.Errorf("first is %d, %v", first, err)
				}
				if last, err := s.LastIndex(); err != nil || last != 31 {
					t.Errorf("last is %d, %v", last, err)
				}
			}
			check()
			must(t, s.disk.Close())
			s = mustOpen(t, kind, dir, &failed)
			defer s.disk.Close()
			check()
			if failed != nil {
				t.Errorf("unexpected fatal error: %v", failed)
			}
		})
	}
}

// Appends must generate very little garbage, because garbage collection is slow with a large heap.
func TestAppendDoesNotAllocateForData(t *testing.T) {
	const size, times = 10_000, 50
	s := mustOpen(t, WAL, t.TempDir(), new(error)).disk
	defer s.Close()
	data := make([]byte, size)
	add := func(i uint64) { must(t, s.StoreLogs([]*raft.Log{{Index: i, Data: data}, {Index: i + 1, Data: data}})) }
	add(1)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range uint64(times) {
		add(3 + 2*i)
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > times*size/2 {
		t.Errorf("allocated %d bytes for %d bytes of entries", allocated, 2*times*size)
	}
}

// An entry too large to be read back stops the node instead of being written.
func TestOversizedEntryStopsTheNode(t *testing.T) {
	var failed error
	s := mustOpen(t, WAL, t.TempDir(), &failed)
	defer s.disk.Close()
	must(t, s.StoreLog(&raft.Log{Index: 1, Data: make([]byte, 1<<10+entryOverhead)}))
	if failed != nil {
		t.Fatal("an entry within the overhead allowance was rejected:", failed)
	}
	if err := s.StoreLog(&raft.Log{Index: 2, Data: make([]byte, 1<<10+entryOverhead+1)}); err == nil || failed == nil {
		t.Errorf("got %v, stopped with %v", err, failed)
	}
	if last, _ := s.LastIndex(); last != 1 {
		t.Errorf("last is %d", last)
	}
}

// brokenStore fails or blocks appends.
type brokenStore struct {
	Store
	err   error
	block chan struct{}
}

func (b brokenStore) StoreLogs([]*raft.Log) error {
	if b.block != nil {
		<-b.block
	}
	return b.err
}

func (b brokenStore) GetLog(uint64, *raft.Log) error { return b.err }

// After a failed append, nothing is appended or truncated even if the disk recovers, because the
// failed write may have been silently lost (P1).
func TestNothingIsAppendedAfterAFailure(t *testing.T) {
	var failed error
	s := mustOpen(t, WAL, t.TempDir(), &failed)
	defer s.disk.Close()
	must(t, s.StoreLogs(entries(1, 3)))
	healthy := s.disk
	s.disk = brokenStore{Store: healthy, err: errors.New("input/output error")}
	if err := s.StoreLogs(entries(4, 4)); err == nil || failed == nil {
		t.Fatal("the failure was not reported")
	}
	s.disk = healthy
	if err := s.StoreLogs(entries(4, 4)); !errors.Is(err, errBroken) {
		t.Errorf("append: %v", err)
	}
	if err := s.DeleteRange(1, 2); !errors.Is(err, errBroken) {
		t.Errorf("truncation: %v", err)
	}
	if last, err := s.LastIndex(); last != 3 || err != nil {
		t.Errorf("last is %d, %v", last, err)
	}
}

// Any log error stops the node and is returned to Raft.
func TestLogErrorsStopTheNode(t *testing.T) {
	broken := errors.New("input/output error")
	for name, act := range map[string]func(*Log) error{
		"append":   func(s *Log) error { return s.StoreLogs(entries(1, 1)) },
		"read":     func(s *Log) error { return s.GetLog(1, new(raft.Log)) },
		"truncate": func(s *Log) error { return s.DeleteRange(5, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			var failed error
			s := mustOpen(t, WAL, t.TempDir(), &failed)
			must(t, s.disk.Close())
			if name != "truncate" {
				s.disk = brokenStore{s.disk, broken, nil}
			}
			if err := act(s); err == nil || failed == nil {
				t.Errorf("got %v, stopped with %v", err, failed)
			}
		})
	}
}

// Once Raft is running, reading a corrupt entry terminates the calling goroutine.
func TestCorruptEntryExitsRaftGoroutine(t *testing.T) {
	var failed error
	s := mustOpen(t, WAL, t.TempDir(), &failed)
	defer s.disk.Close()
	s.disk = brokenStore{s.disk, errors.New("checksum"), nil}
	s.started.Store(true)
	returned, ended := false, make(chan struct{})
	go func() {
		defer close(ended)
		_ = s.GetLog(7, new(raft.Log))
		returned = true
	}()
	<-ended
	if returned || failed == nil || !strings.Contains(failed.Error(), "entry 7") {
		t.Errorf("returned %v, stopped with %v", returned, failed)
	}
}

// Raft gets only the header of a command. Loading it later never yields a different entry.
func TestLoadFailsIfEntryWasRemovedOrReplaced(t *testing.T) {
	var failed error
	s := mustOpen(t, WAL, t.TempDir(), &failed)
	defer s.disk.Close()
	must(t, s.StoreLogs(entries(1, 20)))
	s.Start()
	headers := make([]raft.Log, 21)
	for i := uint64(1); i <= 20; i++ {
		if must(t, Headers{s}.GetLog(i, &headers[i])); headers[i].Data != nil || headers[i].Term != 1 {
			t.Fatalf("header %d is %+v", i, headers[i])
		}
	}
	must(t, s.DeleteRange(1, 1))
	must(t, s.DeleteRange(19, 20))
	must(t, s.StoreLog(&raft.Log{Index: 19, Term: 2, Data: []byte("from another leader")}))
	for i := 1; i <= 20; i++ {
		e := &headers[i]
		switch err := s.Load(e); {
		case i == 1 || i >= 19:
			if !errors.Is(err, raft.ErrLogNotFound) {
				t.Errorf("entry %d: got %v, want %v", i, err, raft.ErrLogNotFound)
			}
		case err != nil || string(e.Data) != fmt.Sprint("entry ", i) || Check(e, uint64(i)) != nil:
			t.Errorf("entry %d: got %+v, %v", i, e, err)
		}
	}
	must(t, failed)
}

// An entry that is truncated while being read is not treated as corrupt.
func TestEntryTruncatedDuringReadIsNotFound(t *testing.T) {
	var failed error
	s := mustOpen(t, WAL, t.TempDir(), &failed)
	defer s.disk.Close()
	must(t, s.StoreLogs(entries(1, 9)))
	must(t, s.DeleteRange(1, 4))
	s.disk = brokenStore{s.disk, os.ErrClosed, nil}
	s.cache.clear()
	if err := s.GetLog(4, new(raft.Log)); err != raft.ErrLogNotFound || failed != nil { //nolint:errorlint // Raft compares with ==
		t.Errorf("truncated entry: %v, stopped with %v", err, failed)
	}
	if err := s.GetLog(5, new(raft.Log)); err == nil || failed == nil {
		t.Errorf("remaining entry: %v, stopped with %v", err, failed)
	}
}

// Outstanding grows while an append is blocked and returns to 0 afterward. A large append is
// allowed more time before it counts as stalled.
func TestOutstandingGrowsWhileAppendHangs(t *testing.T) {
	var failed error
	s := mustOpen(t, WAL, t.TempDir(), &failed)
	defer s.disk.Close()
	now := &clock.Fake{}
	now.Advance(time.Hour)
	block := make(chan struct{})
	s.cfg.MaxBytes, s.cfg.Clock, s.disk = 16<<20, now, brokenStore{s.disk, nil, block}
	done := make(chan error)
	go func() { done <- s.StoreLogs([]*raft.Log{{Index: 1, Term: 1, Data: make([]byte, 16<<20)}}) }()
	for s.appendStart.Load() == 0 {
		<-time.After(time.Millisecond)
	}
	now.Advance(3 * time.Second)
	if got := s.Outstanding(); got != 3*time.Second {
		t.Errorf("outstanding is %v", got)
	}
	if s.Stalled(3*time.Second-1) || !s.Stalled(2400*time.Millisecond) {
		t.Error("a 16 MiB append should be allowed exactly 500 ms extra")
	}
	close(block)
	must(t, <-done)
	if got := s.Outstanding(); got != 0 {
		t.Errorf("outstanding is %v after the append", got)
	}
}

// Every slow append is counted, but Config.Slow is called only if there was another slow append
// among the last thousand.
func TestSlowAppendsAreReported(t *testing.T) {
	var failed error
	s := mustOpen(t, WAL, t.TempDir(), &failed)
	defer s.disk.Close()
	reports := 0
	s.cfg.SlowAfter, s.cfg.Slow = -1, func(time.Duration) { reports++ }
	must(t, s.StoreLogs(entries(1, 1)))
	if reports != 0 {
		t.Error("a single slow append was reported")
	}
	s.cfg.SlowAfter = time.Hour
	for i := uint64(2); i < 1000; i++ {
		must(t, s.StoreLogs(entries(i, i)))
	}
	s.cfg.SlowAfter = -1
	must(t, s.StoreLogs(entries(1000, 1000)))
	if got := s.Stats(); reports != 1 || got.Slow != 2 || got.Appends != 1000 {
		t.Errorf("%d reports, stats %+v", reports, got)
	}
}

// The bytes since the last snapshot are counted, including those appended before a restart.
func TestBytesSinceSnapshotAreCounted(t *testing.T) {
	dir := t.TempDir()
	var failed error
	s := mustOpen(t, WAL, dir, &failed)
	var size int64
	for _, e := range entries(1, 20) {
		size += int64(len(e.Data))
		must(t, s.StoreLog(e))
	}
	if got := s.Stats().SinceSnapshot; got != size {
		t.Errorf("counted %d of %d", got, size)
	}
	must(t, s.disk.Close())
	s = mustOpen(t, WAL, dir, &failed)
	defer s.disk.Close()
	for i := uint64(1); i <= 20; i++ {
		must(t, s.GetLog(i, new(raft.Log)))
	}
	s.started.Store(true)
	must(t, s.GetLog(1, new(raft.Log)))
	if got := s.Stats().SinceSnapshot; got != size {
		t.Errorf("counted %d of %d after a restart", got, size)
	}
	s.Snapshotted(size - 1)
	if got := s.Stats().SinceSnapshot; got != 1 {
		t.Errorf("%d left after a snapshot", got)
	}
}

// For any sequence of operations, the cache stays within its byte limit and never returns a stale
// entry.
func TestCacheAgreesWithModel(t *testing.T) {
	const maxBytes = 500
	rng := rand.New(rand.NewPCG(1, 2))
	c := newCache(16, maxBytes)
	model := map[uint64]*raft.Log{}
	next := uint64(1)
	for range 5000 {
		switch rng.IntN(20) {
		case 0:
			c.clear()
		case 1:
			next = 1 + rng.Uint64N(next) // replace the tail
		case 2:
			next += rng.Uint64N(40)
		default:
			e := &raft.Log{Index: next, Data: make([]byte, rng.IntN(120))}
			if rng.IntN(50) == 0 {
				e.Data = make([]byte, maxBytes+1)
			}
			c.add([]*raft.Log{e})
			model[next] = e
			next++
		}
		var held int64
		for i := max(next, 40) - 40; i < next+20; i++ {
			var l raft.Log
			if c.get(i, &l) {
				held += int64(len(l.Data))
				if model[i] == nil || len(model[i].Data) != len(l.Data) || l.Index != i {
					t.Fatalf("index %d returned %d bytes of entry %d", i, len(l.Data), l.Index)
				}
			}
		}
		if held > maxBytes || c.bytes > maxBytes || c.bytes < held {
			t.Fatalf("cache holds %d bytes but accounts for %d", held, c.bytes)
		}
	}
}

func TestCacheHoldsNewestEntries(t *testing.T) {
	c := newCache(16, 1<<20)
	for i := uint64(1); i < 100; i++ {
		c.add(entries(i, i))
		for j := max(i, 16) - 15; j <= i; j++ {
			if !c.get(j, new(raft.Log)) {
				t.Fatalf("after adding entry %d, entry %d is missing", i, j)
			}
		}
	}
}

// The 99.9th percentile ignores the slowest of every thousand appends, and old samples age out.
func TestLatencyP999(t *testing.T) {
	var l latencies
	if got := l.p999(); got != 0 {
		t.Errorf("no samples: %v", got)
	}
	l.add(3)
	if got := l.p999(); got != 3 {
		t.Errorf("one sample: %v", got)
	}
	for range 1998 {
		l.add(1)
	}
	l.add(9)
	if got := l.p999(); got != 1 {
		t.Errorf("two slow samples in 2000: %v", got)
	}
	l.add(8) // overwrites the first sample
	l.add(7)
	if got := l.p999(); got != 7 {
		t.Errorf("three slow samples: %v", got)
	}
	for range 2000 {
		l.add(2)
	}
	if got := l.p999(); got != 2 {
		t.Errorf("after the slow samples aged out: %v", got)
	}
}

// Compaction must not make the leader read the entries that it is replicating from disk.
func TestCompactionKeepsCache(t *testing.T) {
	var failed error
	l := mustOpen(t, WAL, t.TempDir(), &failed)
	defer l.Close()
	must(t, l.StoreLogs(entries(1, 10)))
	must(t, l.DeleteRange(1, 5))
	l.disk = brokenStore{Store: l.disk, err: errors.New("read from disk")}
	must(t, l.GetLog(10, new(raft.Log)))
}
