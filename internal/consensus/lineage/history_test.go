package lineage

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/testkit"
)

// appendTerms returns a copy of log with a few more terms, each of which begins with a no-op entry.
// The last entry is a command.
func appendTerms(r *rand.Rand, log []*raft.Log) []*raft.Log {
	log = slices.Clone(log)
	term := log[len(log)-1].Term
	add := func(kind raft.LogType) {
		log = append(log, &raft.Log{Index: uint64(len(log) + 1), Term: term, Type: kind, Data: binary.AppendUvarint(nil, r.Uint64())})
	}

	for range 1 + r.IntN(3) {
		term += 1 + r.Uint64N(2)
		add(raft.LogNoop)
		for range r.IntN(4) {
			add([]raft.LogType{raft.LogCommand, raft.LogConfiguration}[r.IntN(2)])
		}
	}
	add(raft.LogCommand)
	raftlog.Sign(log)
	return log
}

// summarize returns the history of a node that received the entries from gapStart up to gapEnd in a
// snapshot.
func summarize(log []*raft.Log, gapStart, gapEnd int) (h history) {
	var previous uint64
	for i, e := range log {
		if e.Type != raft.LogCommand {
			continue
		}
		if i < gapStart || i >= gapEnd {
			h = h.extend(e, previous)
		}
		previous = e.Index
	}
	return h
}

// P1, P6: histories contradict each other if and only if their logs have forked.
func TestHistoriesContradictOnlyAfterAFork(t *testing.T) {
	r := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	for range 20_000 {
		log := appendTerms(r, []*raft.Log{{Index: 1, Term: 1, Type: raft.LogConfiguration}})
		replica := func() history { return summarize(log[:1+r.IntN(len(log))], r.IntN(len(log)), r.IntN(len(log))) }
		if a, b := replica(), replica(); a.contradicts(b) {
			t.Fatalf("%v and %v describe the same log, but contradict each other", a, b)
		}

		fork := appendTerms(r, log[:1+r.IntN(len(log)-1)])
		if a, b := summarize(log, 0, 0), summarize(fork, 0, 0); !a.contradicts(b) || !b.contradicts(a) {
			t.Fatalf("the fork between %v and %v was not detected", a, b)
		}
	}
}

func TestLongestReportFitsInAFrame(t *testing.T) {
	sent := &Report{Term: 1, JoinIndex: 2, Reverted: true, stored: 3, conflict: true}
	for i := range uint64(2 * maxSpans) {
		sent.history = sent.history.extend(&raft.Log{Index: i + 1, Term: i + 1, Extensions: []byte("1234")}, i)
	}

	frame := sent.encode()
	received, err := parseReport(frame)
	if len(frame) > peerconn.MaxFrame || err != nil || !reflect.DeepEqual(received, sent) {
		t.Errorf("a frame of %d bytes was parsed as %+v, %v", len(frame), received, err)
	}

	frame[len(frame)/2]++
	if _, err := parseReport(frame); err == nil {
		t.Error("a corrupt frame was accepted")
	}
}

// P7: any report that parses survives a round trip.
func FuzzReport(f *testing.F) {
	seed := (&Report{history: history{{Term: 1}}}).encode()
	f.Add(seed[:len(seed)-crc32.Size])
	f.Fuzz(func(t *testing.T, body []byte) {
		r, err := parseReport(binary.BigEndian.AppendUint32(slices.Clip(body), crc32.ChecksumIEEE(body)))
		if err != nil {
			return
		}
		if again, err := parseReport(r.encode()); err != nil || !reflect.DeepEqual(again, r) {
			t.Errorf("%+v became %+v, %v", r, again, err)
		}
	})
}
