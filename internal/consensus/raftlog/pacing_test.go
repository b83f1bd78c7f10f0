package raftlog

import (
	"errors"
	"io"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

const pacedChunk = 256 << 10

// countingPacer returns a Pacer for a busy log that counts its pauses instead of sleeping.
func countingPacer(pauses *int) *durable.Pacer {
	p := durable.NewPacer(func() bool {
		*pauses++
		return true
	})
	p.BeginAppend()
	return p
}

func TestSnapshotsAreWrittenVerifiedAndReadThroughThePacer(t *testing.T) {
	for _, key := range []*seal.Key{nil, testKey} {
		s, err := OpenSnapshots(t.TempDir(), key, hclog.NewNullLogger())
		must(t, err)
		pauses := 0
		s.Pacer = countingPacer(&pauses)

		_, trans := raft.NewInmemTransport("")
		sink, err := s.Create(1, 1, 1, raft.Configuration{}, 1, trans)
		must(t, err)
		_, err = sink.Write(make([]byte, 4*pacedChunk))
		must(t, errors.Join(err, sink.Close()))

		_, contents, err := s.OpenNewest()
		must(t, err)
		_, err = io.Copy(io.Discard, contents)
		must(t, errors.Join(err, contents.Close()))

		if pauses != 3*4 {
			t.Errorf("got %d pauses, want 4 in each of 3 passes", pauses)
		}
	}
}

func TestOnlyFirstReadsForFollowersArePaced(t *testing.T) {
	l := New(mustStore(t, WAL, t.TempDir()), Config{
		MaxBytes: pacedChunk, Clock: clock.System{}, Fail: func(err error) { t.Error(err) },
		Replicating: func(index uint64) bool { return index == 1 },
	})
	defer l.Close()
	for _, e := range entries(1, 2) {
		e.Data = make([]byte, pacedChunk)
		must(t, l.StoreLog(e))
	}
	l.cache.clear()
	l.Start()
	pauses := 0
	l.cfg.Pacer = countingPacer(&pauses)

	for _, step := range []struct {
		reader string
		store  raft.LogStore
		index  uint64
		want   int
	}{
		{"the state machine", l, 1, 0},
		{"Raft's main loop", Headers{l}, 2, 0},
		{"replication", Headers{l}, 1, 1},
		{"replication, again", Headers{l}, 1, 0},
	} {
		pauses = 0
		must(t, step.store.GetLog(step.index, new(raft.Log)))
		if pauses != step.want {
			t.Errorf("%s: got %d pauses, want %d", step.reader, pauses, step.want)
		}
	}
}
