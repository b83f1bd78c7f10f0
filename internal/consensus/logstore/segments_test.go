package logstore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/walfs"
)

// segmentBytes is the WAL segment size in tests.
const segmentBytes = 8 << 20

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// big returns an entry that fills an eighth of a segment.
func big(i uint64) *raft.Log {
	return &raft.Log{Index: i, Term: 1, Data: bytes.Repeat([]byte{byte(i)}, segmentBytes/8)}
}

func mustWAL(t *testing.T, dir string) raftlog.Store {
	t.Helper()
	w, err := openWAL(dir, segmentBytes, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// mustHold checks that the log contains exactly the entries up to the given index, then closes it.
func mustHold(t *testing.T, w raftlog.Store, last uint64) {
	t.Helper()
	if got, err := w.LastIndex(); got != last || err != nil {
		t.Errorf("the last entry is %d, want %d: %v", got, last, err)
	}
	for i := uint64(1); i <= last; i++ {
		var e raft.Log
		if err := w.GetLog(i, &e); err != nil || !bytes.Equal(e.Data, big(i).Data) {
			t.Errorf("entry %d: %v", i, err)
		}
	}
	if err := w.Close(); err != nil {
		t.Error(err)
	}
}

// sealTail appends entry i, which seals the tail segment of a closed log. This simulates a node
// that was killed before it created the next segment. sealTail returns the segment's path and the
// byte range written.
func sealTail(t *testing.T, dir string, i uint64) (path string, from, to int64) {
	t.Helper()
	var meta metadb.BoltMetaDB
	state, err := meta.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	must(t, meta.Close())
	files, err := walfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	info := state.Segments[len(state.Segments)-1]
	path = filepath.Join(dir, segment.FileName(info))
	before := mustRead(t, path)
	info.SizeLimit = 1
	tail, err := segment.NewFiler(dir, files).RecoverTail(info)
	if err != nil {
		t.Fatal(err)
	}
	var data bytes.Buffer
	must(t, (&wal.BinaryCodec{}).Encode(big(i), &data))
	must(t, tail.Append([]types.LogEntry{{Index: i, Data: data.Bytes()}}))
	if sealed, _, err := tail.Sealed(); !sealed || err != nil {
		t.Fatalf("sealed: %v, %v", sealed, err)
	}
	must(t, tail.Close())
	must(t, files.Close())
	return path, int64(len(bytes.TrimRight(before, "\x00"))), int64(len(bytes.TrimRight(mustRead(t, path), "\x00")))
}

func mustRead(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The log recovers from a crash between sealing a segment and creating the next one, and from a
// crash during the sealing write.
func TestSealedTailIsOpenedForAppends(t *testing.T) {
	tests := []struct {
		name   string
		before uint64 // entries in the segment
		torn   func(from, to int64) (at int64, bytes int)
		kept   bool // the entry that sealed the segment survives
	}{
		{"complete", 5, nil, true},
		{"complete, single entry", 0, nil, true},
		{"a sector is missing", 5, func(from, _ int64) (int64, int) { return from/512*512 + 2*512, 512 }, false},
		{"the end is missing", 5, func(_, to int64) (int64, int) { return (to - 1) / 512 * 512, 512 }, false},
		{"a sector of the only entry is missing", 0, func(int64, int64) (int64, int) { return 4096, 512 }, false},
		{"the end of the only entry is missing", 0, func(_, to int64) (int64, int) { return (to - 1) / 512 * 512, 512 }, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			w := mustWAL(t, dir)
			for i := uint64(1); i <= tt.before; i++ {
				must(t, w.StoreLog(big(i)))
			}
			mustHold(t, w, tt.before)
			path, from, to := sealTail(t, dir, tt.before+1)
			last := tt.before
			if tt.kept {
				last++
			}
			if tt.torn != nil {
				tear(t, path, from, to, tt.torn)
			}
			must(t, os.MkdirAll(filepath.Join(dir, raftlog.WALCopyDir, "left"), 0o750))
			w = mustWAL(t, dir)
			for range 2 {
				last++
				if err := w.StoreLog(big(last)); err != nil {
					t.Errorf("append: %v", err)
				}
			}
			mustHold(t, w, last)
			mustHold(t, mustWAL(t, dir), last)
			if _, err := os.Stat(filepath.Join(dir, raftlog.WALCopyDir)); tt.kept && !os.IsNotExist(err) {
				t.Errorf("%s is left behind: %v", raftlog.WALCopyDir, err)
			}
		})
	}
}

// tear zeroes part of the write in the given byte range.
func tear(t *testing.T, path string, from, to int64, torn func(from, to int64) (int64, int)) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	at, n := torn(from, to)
	if _, err := f.WriteAt(make([]byte, n), at); err != nil {
		t.Fatal(err)
	}
	must(t, f.Close())
}

// If the next segment cannot be created, appends report that error rather than ErrSealed.
func TestSegmentCreationErrorIsReported(t *testing.T) {
	const fill = 8
	dir := t.TempDir()
	w := mustWAL(t, dir)
	next := types.SegmentInfo{ID: 1, BaseIndex: fill + 1}
	// Creating the segment file fails because a directory has its name.
	must(t, os.Mkdir(filepath.Join(dir, segment.FileName(next)), 0o750))
	for i := uint64(1); i <= fill; i++ {
		must(t, w.StoreLog(big(i)))
	}
	for range 2 {
		if err := w.StoreLog(big(fill + 1)); !errors.Is(err, os.ErrExist) {
			t.Errorf("append failed with %v, want ErrExist", err)
		}
	}
	must(t, w.Close())
}

// Sealed segments release their write buffers and remain readable throughout.
func TestSealedSegmentsReleaseTheirWriteBuffers(t *testing.T) {
	const segments, perSegment = 6, 8
	w := mustWAL(t, t.TempDir())
	liveHeap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	must(t, w.StoreLog(big(1)))
	before := liveHeap()
	for i := uint64(2); i <= segments*perSegment; i++ {
		must(t, w.StoreLog(big(i)))
		must(t, w.GetLog(i, new(raft.Log))) // races with the creation of the next segment
	}
	if grown := liveHeap() - before; grown > 2*segmentBytes/perSegment {
		t.Errorf("the heap grew by %d bytes for %d segments", grown, segments)
	}
	mustHold(t, w, segments*perSegment)
}

// Deleted segment files are tolerated unless their entries are needed.
func TestDropLostSegments(t *testing.T) {
	raftDir := t.TempDir()
	dir := filepath.Join(raftDir, raftlog.WALDir)
	must(t, os.Mkdir(dir, 0o700))
	w := mustWAL(t, dir)
	for i := uint64(1); i <= 40; i++ {
		must(t, w.StoreLogs([]*raft.Log{big(i)}))
	}
	must(t, w.Close())
	list, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(list) < 4 {
		t.Fatalf("segments: %v, %v", list, err)
	}
	must(t, os.Remove(list[1]))
	if lost, err := (Driver{}).DropLostSegments(raftDir, 2); lost != 0 || err != nil {
		t.Errorf("dropped %d segments that are needed, %v", lost, err)
	}
	if lost, err := (Driver{}).DropLostSegments(raftDir, 40); lost != 2 || err != nil {
		t.Errorf("dropped %d segments, %v; want 2", lost, err)
	}
	w = mustWAL(t, dir)
	first, otherErr := w.FirstIndex()
	last, err := w.LastIndex()
	if err = errors.Join(otherErr, err); first < 3 || last != 40 || err != nil {
		t.Errorf("the log spans %d to %d, %v", first, last, err)
	}
	for i := first; i <= last; i++ {
		var e raft.Log
		must(t, w.GetLog(i, &e))
	}
	must(t, w.Close())
}
