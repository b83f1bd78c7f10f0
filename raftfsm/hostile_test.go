package raftfsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"runtime"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// smallEntry returns an entry with several kinds of units and no long values.
func smallEntry() []byte {
	reqs := []command.Request{
		{Call: command.Call{Spec: SpecSet, DB: 3, Args: byteArgs("SET", "key", "v")}},
		{Call: command.Call{Spec: SpecIncr, Args: byteArgs("INCR", "n")}},
		{Call: command.Call{Spec: SpecExec}, Exec: &command.Exec{
			Watch: []command.Watched{{DB: 2, Key: []byte("w")}},
			Queue: []command.Call{{Spec: SpecGet, DB: 1, Args: byteArgs("GET", "k")}, {Spec: SpecRandom, Args: byteArgs("RANDOM", "r")}},
		}},
	}
	data := appendHeader(nil, entryHeader{level: 1, timestamp: 1000, seed: 5, proposal: proposalID{process: 7, seq: 3}}, len(reqs)+4)
	data = appendTick(data, []store.ExpiredKey{{DB: 1, Key: "k", ExpireTime: 5}, {Key: "", ExpireTime: 1 << 40}})
	data = appendEstablish(data, establishment{node: "n1", clusterID: "c", settings: store.Settings{Databases: 16}})
	data = appendMember(append(data, byte(unitMember)), store.Member{ID: "n1", DataPort: 6379})
	data = appendSettings(append(data, byte(unitSettings)), store.Settings{MaxBulkBytes: 512 << 20})
	for i := range reqs {
		data = appendRequest(data, &reqs[i], &entryHeader{level: 1})
	}
	return data
}

// hostileNumbers returns varints that are dangerous as a length, count or database number, and some
// invalid encodings.
func hostileNumbers() [][]byte {
	var list [][]byte
	for _, n := range []uint64{
		0, 1, 127, 128, 1000, maxDatabases, maxDatabases + 1, math.MaxInt32, math.MaxUint32, math.MaxInt64 - 1, math.MaxInt64, 1 << 63, math.MaxUint64,
	} {
		list = append(list, binary.AppendUvarint(nil, n))
	}
	return append(list, []byte{0x80, 0x00}, bytes.Repeat([]byte{0xff}, 11), bytes.Repeat([]byte{0x80}, 9))
}

// hostileEntries calls try with modified entries. At every byte position, each hostile number is
// tried twice: once in place of the byte, and once inserted before it.
func hostileEntries(try func(what string, data []byte)) {
	valid := smallEntry()
	for at := range valid {
		for _, number := range hostileNumbers() {
			for instead := range 2 {
				data := append(bytes.Clone(valid[:at]), number...)
				data = append(data, valid[at+instead:]...)
				try(fmt.Sprintf("%x at byte %d, replacing %d bytes", number, at, instead), data)
			}
		}
	}
}

// No matter what numbers an entry contains, it either fails to decode or survives a round trip.
// Decoding never allocates more than a small multiple of the entry's size (P7).
func TestHostileNumbersInEntries(t *testing.T) {
	x := newEntryDecoder(Lookup)
	tried, accepted := 0, 0
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	hostileEntries(func(what string, data []byte) {
		tried++
		h, units, err := x.decode(data)
		switch {
		case err == nil && !bytes.Equal(encodeUnits(h, units), data):
			t.Errorf("%s: re-encoded entry differs", what)
		case err == nil:
			accepted++
		case !errors.Is(err, ErrBadEntry) && !errors.Is(err, ErrNewerEntry) && !errors.Is(err, ErrObsolete):
			t.Errorf("%s: %v", what, err)
		}
	})
	runtime.ReadMemStats(&after)
	used := int(after.TotalAlloc-before.TotalAlloc) / tried
	t.Logf("%d entries, %d accepted, %d bytes allocated per entry", tried, accepted, used)
	if accepted < 100 || accepted > tried/4 {
		t.Errorf("%d of %d entries accepted: the test is not meaningful", accepted, tried)
	}
	if used > 50*len(smallEntry()) {
		t.Errorf("allocated %d bytes for an entry of %d bytes", used, len(smallEntry()))
	}
}

// Any entry that decodes can be applied, with the same result on every node (P6, P7).
func TestHostileEntriesApplyDeterministically(t *testing.T) {
	a, b := newQuiet(), newQuiet()
	x := newEntryDecoder(Lookup)
	index := uint64(0)
	hostileEntries(func(what string, data []byte) {
		if _, _, err := x.decode(data); err != nil {
			return
		}
		index++
		for _, f := range []*FSM{a, b} {
			if err := f.Apply(&raft.Log{Index: index, Term: 1, Data: data}); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
		}
		if a.Digest() != b.Digest() {
			t.Fatalf("%s: two nodes differ", what)
		}
	})
	if a.Stats() != b.Stats() || a.Applied() != index || index == 0 {
		t.Errorf("%+v and %+v after %d entries", a.Stats(), b.Stats(), index)
	}
}

func newQuiet() *FSM {
	return New(Config{Store: store.New(16), Lookup: Lookup, Clock: &clock.Fake{}, Log: slog.New(slog.DiscardHandler)})
}
