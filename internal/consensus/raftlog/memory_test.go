package raftlog

import (
	"io"
	"testing"

	"github.com/hashicorp/raft"
)

func TestMemorySnapshotsListOnlyTheNewestCompleteSnapshot(t *testing.T) {
	s := MemorySnapshots()
	create := func(index uint64, contents string) raft.SnapshotSink {
		sink, err := s.Create(1, index, 1, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(sink, contents)
		return sink
	}
	older, newer, canceled := create(1, "older"), create(2, "newer"), create(3, "canceled")
	create(4, "unfinished")
	canceled.Cancel()
	for _, sink := range []raft.SnapshotSink{newer, older, canceled} {
		if err := sink.Close(); err != nil {
			t.Fatal(err)
		}
	}
	meta, from, err := s.OpenNewest()
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := io.ReadAll(from); string(got) != "newer" || meta.Index != 2 || meta.Size != int64(len(got)) {
		t.Errorf("got %q with metadata %+v", got, meta)
	}
}

func TestMemoryStoreStaysEmptyAfterCompaction(t *testing.T) {
	s := MemoryStore()
	if err := s.DeleteRange(0, 10); err != nil {
		t.Fatal(err)
	}
	if last, err := s.LastIndex(); last != 0 || err != nil {
		t.Errorf("LastIndex = %d, %v; want 0", last, err)
	}
}
