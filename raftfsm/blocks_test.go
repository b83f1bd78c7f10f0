package raftfsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

type block struct {
	kind    byte
	sum     uint32 // checksum from the original snapshot
	payload []byte
}

// magicSize is the size of the magic and format version.
const magicSize = len(snapshotMagic) + 1

// splitBlocks splits a valid snapshot into its blocks.
func splitBlocks(encoded []byte) (list []block) {
	for rest := encoded[magicSize:]; len(rest) > 0; {
		n := binary.LittleEndian.Uint32(rest[1:])
		list = append(list, block{rest[0], binary.LittleEndian.Uint32(rest[5:]), rest[blockHeadSize : blockHeadSize+n]})
		rest = rest[blockHeadSize+n:]
	}
	return list
}

// joinBlocks assembles blocks into a snapshot. If fixSums is set, it recomputes the checksums as an
// attacker would.
func joinBlocks(list []block, fixSums bool) []byte {
	out := append([]byte(snapshotMagic), snapshotFormat)
	for seq, b := range list {
		head := make([]byte, blockHeadSize)
		head[0] = b.kind
		binary.LittleEndian.PutUint32(head[1:], uint32(len(b.payload)))
		sum := b.sum
		if fixSums {
			sum = blockSum(head, b.payload, uint64(seq))
		}
		binary.LittleEndian.PutUint32(head[5:], sum)
		out = append(append(out, head...), b.payload...)
	}
	return out
}

// FixChecksums recomputes the checksums of a snapshot that has been modified.
func FixChecksums(encoded []byte) []byte { return joinBlocks(splitBlocks(encoded), true) }

// manyBlocks returns a snapshot and its digest. The snapshot's keys span several blocks, and some
// records end exactly at a block boundary.
func manyBlocks(t *testing.T) ([]byte, uint64) {
	t.Helper()
	st := store.New(2)
	for i := range 12 {
		st.Update(5000, 1, func(tx *store.Tx) {
			tx.Begin(i % 2)
			tx.Set(fmt.Appendf(nil, "key %d", i), store.StringValue(bytes.Repeat([]byte{byte(i)}, 300_000+i)), int64(i%3)*9000)
		})
	}
	var buf bytes.Buffer
	f := st.Freeze()
	defer f.Release()
	if _, err := writeSnapshot(&buf, snapshotHeader{index: 9, term: 2, level: 1, clock: 5000, databases: 2}, f); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes(), f.Digest()
}

// Writing a snapshot must create little garbage, because garbage collection is slow with a large
// dataset.
func TestSnapshotDoesNotAllocatePerKey(t *testing.T) {
	const keys = 5000
	st := store.New(1)
	for i := range keys {
		st.Update(5000, 1, func(tx *store.Tx) {
			tx.Begin(0)
			tx.Set(fmt.Appendf(nil, "key %d", i), store.StringValue([]byte("session")), int64(i%2)*9000)
		})
	}
	got := testing.AllocsPerRun(1, func() {
		f := st.Freeze()
		defer f.Release()
		if _, err := writeSnapshot(io.Discard, snapshotHeader{level: 1, databases: 1}, f); err != nil {
			t.Fatal(err)
		}
	})
	if got > keys/10 {
		t.Errorf("%v allocations for %d keys", got, keys)
	}
}

// tryRestore restores a snapshot and returns the resulting digest. It checks that an error leaves
// the state unchanged.
func tryRestore(t *testing.T, encoded []byte) (uint64, error) {
	t.Helper()
	st := store.New(2)
	before := st.Digest()
	f := New(Config{Store: st, Lookup: Lookup, Clock: &clock.Fake{}, Log: slog.New(slog.DiscardHandler)})
	err := f.Restore(io.NopCloser(bytes.NewReader(encoded)))
	if err != nil && (st.Digest() != before || f.Applied() != 0) {
		t.Fatalf("a rejected snapshot changed the state: %v", err)
	}
	return st.Digest(), err
}

// Truncation is detected, as are lost, duplicated, reordered and relabeled blocks, even though each
// remaining block keeps its original checksum (P6).
func TestBlockSequenceIsVerified(t *testing.T) {
	testkit.SkipIfRace(t)
	encoded, digest := manyBlocks(t)
	list := splitBlocks(encoded)
	if len(list) < 7 {
		t.Fatalf("only %d blocks", len(list))
	}
	if got, err := tryRestore(t, joinBlocks(list, false)); err != nil || got != digest {
		t.Fatalf("valid snapshot: digest %x, error %v", got, err)
	}
	mustFail := func(what string, corrupt []block) {
		t.Helper()
		if _, err := tryRestore(t, joinBlocks(corrupt, false)); !errors.Is(err, ErrBadSnapshot) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for i := range list {
		mustFail(fmt.Sprint("without block ", i), slices.Delete(slices.Clone(list), i, i+1))
		mustFail(fmt.Sprint("duplicate block ", i), slices.Insert(slices.Clone(list), i, list[i]))
		mustFail(fmt.Sprint("truncated before block ", i), list[:i])
		if i > 0 {
			swapped := slices.Clone(list)
			swapped[i-1], swapped[i] = swapped[i], swapped[i-1]
			mustFail(fmt.Sprint("swapped with its predecessor: block ", i), swapped)
		}
		for _, kind := range []byte{blockHeader, blockSystem, blockDBMeta, blockData, blockTrailer, 0} {
			if kind != list[i].kind {
				renamed := slices.Clone(list)
				renamed[i].kind = kind
				mustFail(fmt.Sprintf("block %d as %c", i, kind), renamed)
			}
		}
	}
}

// A snapshot whose contents were changed and whose checksums were recomputed is rejected, unless it
// still restores the original state (P6).
func TestValidChecksumsCannotHideCorruption(t *testing.T) {
	testkit.SkipIfRace(t)
	encoded, digest := manyBlocks(t)
	list := splitBlocks(encoded)
	same := 0
	try := func(what string, corrupt []block) {
		t.Helper()
		switch got, err := tryRestore(t, joinBlocks(corrupt, true)); {
		case err == nil && got == digest:
			same++
		case err == nil:
			t.Errorf("%s: restored a state with a different digest", what)
		case !errors.Is(err, ErrBadSnapshot) && !errors.Is(err, ErrNewerSnapshot) && !errors.Is(err, ErrObsolete):
			t.Errorf("%s: %v", what, err)
		}
	}
	try("nothing", list)
	if same != 1 {
		t.Fatal("the valid snapshot was rejected")
	}
	for i := range list {
		payload := list[i].payload
		try(fmt.Sprint("without block ", i), slices.Delete(slices.Clone(list), i, i+1))
		try(fmt.Sprint("duplicate block ", i), slices.Insert(slices.Clone(list), i, list[i]))
		for _, other := range [][]byte{
			payload[1:], payload[:len(payload)-1], append(bytes.Clone(payload), 0), append([]byte{0}, payload...), payload[:1],
			bytes.Repeat([]byte{0xff}, min(len(payload), 1000)), make([]byte, min(len(payload), 1000)),
		} {
			changed := slices.Clone(list)
			changed[i].payload = other
			try(fmt.Sprintf("block %d with %d of %d bytes", i, len(other), len(payload)), changed)
		}
		for at := 0; at < len(payload); at += 1 + len(payload)/10 {
			changed := slices.Clone(list)
			changed[i].payload = bytes.Clone(payload)
			changed[i].payload[at] ^= 0x41
			try(fmt.Sprintf("byte %d of block %d", at, i), changed)
		}
	}
	// Only the block boundaries may change without affecting the result.
	halved := slices.Clone(list)
	for i := len(halved) - 1; i >= 0; i-- {
		if b := halved[i]; b.kind == blockData {
			halved[i].payload = b.payload[:len(b.payload)/2]
			halved = slices.Insert(halved, i+1, block{kind: b.kind, payload: b.payload[len(b.payload)/2:]})
		}
	}
	before := same
	try("different block boundaries", halved)
	if same != before+1 {
		t.Error("the same data in smaller blocks was rejected")
	}
}

// An invalid block length is rejected before the payload is read or allocated (P7).
func TestInvalidBlockLengthIsRejected(t *testing.T) {
	encoded := sampleSnapshot(t)
	for _, length := range []uint32{0, maxPayload + 1, 1 << 31, 1<<32 - 1} {
		corrupt := bytes.Clone(encoded)
		binary.LittleEndian.PutUint32(corrupt[magicSize+1:], length)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		r := bytes.NewReader(corrupt)
		if _, err := openSnapshot(r); !errors.Is(err, ErrBadSnapshot) {
			t.Fatalf("length %d: %v", length, err)
		}
		if read := len(corrupt) - r.Len(); read > magicSize+blockHeadSize {
			t.Fatalf("length %d: %d bytes were read", length, read)
		}
		runtime.ReadMemStats(&after)
		// The total includes other goroutines' allocations.
		if got := after.TotalAlloc - before.TotalAlloc; got > maxPayload/2 {
			t.Errorf("length %d: %d bytes were allocated", length, got)
		}
	}
}
