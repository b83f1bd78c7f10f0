package raftfsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// filled returns a master that has been populated with a variety of state.
func filled(tb testing.TB) *rig {
	tb.Helper()
	r := newMaster(tb)
	other := setUntil("k", r.fsm.Now()+3_600_000)
	other.DB = 7
	swapped := set("", "empty name")
	r.submit(set("k", "v"), set("n", "12"), set("bin", "\x00\r\n\xff$3"), set("", ""), other, swapped,
		setUntil("e", r.fsm.Now()+60_000), set("gone", "x"), req(raftfsm.SpecDel, "gone"))
	if err := r.prop.PutMember(tb.Context(), store.Member{ID: "n1", RunID: "r", DataHost: "::1", DataPort: 1}); err != nil {
		tb.Fatal(err)
	}
	if err := r.prop.PutMember(tb.Context(), store.Member{ID: "n0", SentinelPort: 26379, Version: "1"}); err != nil {
		tb.Fatal(err)
	}
	return r
}

// A restored state has the same digest, index, cluster time and key versions as the original (P6).
func TestRestoredStateEqualsTheOriginal(t *testing.T) {
	r := filled(t)
	encoded := r.snapshot()
	twin := newFSM(t)
	if err := twin.restore(encoded); err != nil {
		t.Fatal(err)
	}
	if twin.fsm.Digest() != r.fsm.Digest() || twin.fsm.Applied() != r.fsm.Applied() {
		t.Fatalf("digest %x, want %x; index %d, want %d", twin.fsm.Digest(), r.fsm.Digest(), twin.fsm.Applied(), r.fsm.Applied())
	}
	for _, k := range []string{"k", "n", "bin", "", "e", "gone", "never"} {
		if r.value(k) != twin.value(k) {
			t.Errorf("%q is %q, want %q", k, twin.value(k), r.value(k))
		}
		var a, b uint64
		r.fsm.View(0, func(rd *store.Reader) { a = rd.Version([]byte(k)) })
		twin.fsm.View(0, func(rd *store.Reader) { b = rd.Version([]byte(k)) })
		if a != b {
			t.Errorf("%q has version %d, want %d", k, b, a)
		}
	}
	if twin.fsm.Now() < r.fsm.Now() {
		t.Error("cluster time went backward")
	}
	if !bytes.Equal(twin.snapshot(), encoded) {
		t.Error("the restored state produces a different snapshot")
	}
	u := twin.sink.updates
	if len(u) != 1 || !u[0].Restored || !u[0].SystemChanged || len(u[0].Events) != 0 {
		t.Errorf("the sink received %+v", u)
	}
}

func TestEmptySnapshotRestores(t *testing.T) {
	r := newFSM(t)
	if err := newFSM(t).restore(r.snapshot()); err != nil {
		t.Fatal(err)
	}
}

// mustReject checks that restoring a snapshot fails and changes nothing.
func mustReject(t *testing.T, r *rig, encoded []byte, what string, want ...error) {
	t.Helper()
	r.exclusively(func() {}) // wait for the last Apply to return
	digest, applied, seen := r.fsm.Digest(), r.fsm.Applied(), len(r.sink.updates)
	err := r.restore(encoded)
	if err == nil {
		t.Fatalf("%s: accepted", what)
	}
	for _, w := range want {
		if !errors.Is(err, w) {
			t.Fatalf("%s: %v", what, err)
		}
	}
	if r.fsm.Digest() != digest || r.fsm.Applied() != applied || len(r.sink.updates) != seen {
		t.Fatalf("%s: the failed restore changed the state", what)
	}
}

// A snapshot that is truncated anywhere, has any bit flipped or has trailing data is rejected and
// changes nothing.
func TestCorruptSnapshotIsRejected(t *testing.T) {
	testkit.SkipIfRace(t)
	encoded := filled(t).snapshot()
	r := newFSM(t)
	r.apply(1, raftfsm.Entry(1000, 1, set("mine", "1")))
	for n := range encoded {
		mustReject(t, r, encoded[:n], fmt.Sprint("truncated at ", n), raftfsm.ErrBadSnapshot)
	}
	mustReject(t, r, append(bytes.Clone(encoded), 0), "trailing byte", raftfsm.ErrBadSnapshot)
	mustReject(t, r, append(bytes.Clone(encoded), encoded...), "twice", raftfsm.ErrBadSnapshot)
	for i := range encoded {
		for bit := range 8 {
			flipped := bytes.Clone(encoded)
			flipped[i] ^= 1 << bit
			into := r
			if i == len("HOLDFAST") { // the format version may look newer, which halts the FSM
				into = newFSM(t)
			}
			mustReject(t, into, flipped, fmt.Sprintf("bit %d of byte %d", bit, i))
		}
	}
	if err := r.restore(encoded); err != nil {
		t.Fatal(err)
	}
}

func TestNewerSnapshotIsRejected(t *testing.T) {
	encoded := filled(t).snapshot()
	format := bytes.Clone(encoded)
	format[8]++
	mustReject(t, newFSM(t), format, "format", raftfsm.ErrNewerSnapshot)
	mustReject(t, newFSM(t), raftfsm.SnapshotAtLevel(raftfsm.Level+1), "level", raftfsm.ErrNewerSnapshot)
	obsolete := raftfsm.SnapshotAtLevel(1)
	obsolete[len("HOLDFAST")]--
	mustReject(t, newFSM(t), obsolete, "obsolete format", raftfsm.ErrObsolete)
}

// A snapshot from a newer release halts the FSM, because Raft would otherwise fall back to the
// previous snapshot or receive this one repeatedly. A corrupt snapshot does not halt the FSM,
// because falling back is the right response to corruption (P7).
func TestNewerSnapshotHaltsFSM(t *testing.T) {
	old := filled(t)
	before := old.snapshot()
	old.submit(set("k", "newer"))
	encoded := old.snapshot()

	corrupt := newFSM(t)
	mustReject(t, corrupt, encoded[:len(encoded)-1], "corrupt", raftfsm.ErrBadSnapshot)
	if corrupt.fatal != nil {
		t.Fatalf("a corrupt snapshot halted the FSM: %v", corrupt.fatal)
	}
	if err := corrupt.restore(before); err != nil {
		t.Fatal(err)
	}

	r := newFSM(t)
	encoded[8]++ // the format version
	mustReject(t, r, encoded, "newer", raftfsm.ErrNewerSnapshot)
	if !errors.Is(r.fatal, raftfsm.ErrNewerSnapshot) {
		t.Fatalf("the FSM halted with %v", r.fatal)
	}
	mustReject(t, r, before, "previous snapshot", raftfsm.ErrNewerSnapshot)
	if r.apply(1, raftfsm.Entry(1000, 1, set("k", "v"))) == nil {
		t.Fatal("an entry was applied")
	}
}

func TestForeignAndStaleSnapshotsAreRejected(t *testing.T) {
	r := filled(t)
	old := r.snapshot()
	if err := r.restore(old); err != nil {
		t.Fatalf("restoring the current state: %v", err)
	}
	r.submit(set("k", "newer"))
	mustReject(t, r, old, "stale", raftfsm.ErrStale)

	foreign := newFSM(t)
	foreign.apply(1, raftfsm.EstablishEntry(1000, "another", settings))
	mustReject(t, foreign, old, "foreign", raftfsm.ErrForeign)
}

// A read error is returned and leaves the state unchanged.
func TestFailingReaderChangesNothing(t *testing.T) {
	encoded := filled(t).snapshot()
	r := newFSM(t)
	broken := errors.New("broken disk")
	err := r.fsm.Restore(io.NopCloser(io.MultiReader(bytes.NewReader(encoded[:len(encoded)/2]), failing{broken})))
	if !errors.Is(err, broken) || r.fsm.Applied() != 0 {
		t.Fatal(err)
	}
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error)  { return 0, f.err }
func (f failing) Write([]byte) (int, error) { return 0, f.err }

// failingSink fails every write.
type failingSink struct {
	memorySink
	err error
}

func (f *failingSink) Write([]byte) (int, error) { return 0, f.err }

func TestFailedPersistCancelsSink(t *testing.T) {
	r := filled(t)
	snap := r.freeze()
	defer snap.Release()
	full := &failingSink{err: errors.New("disk full")}
	if err := snap.Persist(full); !errors.Is(err, full.err) || !full.canceled || full.closed {
		t.Fatalf("%v, canceled %v, closed %v", err, full.canceled, full.closed)
	}
}

func TestSnapshotIgnoresLaterWrites(t *testing.T) {
	r := filled(t)
	snap := r.freeze()
	digest, index := r.fsm.Digest(), r.fsm.Applied()
	r.submit(set("k", "later"), set("new", "1"), req(raftfsm.SpecDel, "n"))
	var buf memorySink
	if err := snap.Persist(&buf); err != nil {
		t.Fatal(err)
	}
	snap.Release()
	twin := newFSM(t)
	if err := twin.restore(buf.Bytes()); err != nil {
		t.Fatal(err)
	}
	if twin.fsm.Digest() != digest || twin.fsm.Applied() != index || twin.value("k") != "v" {
		t.Fatal("the snapshot includes later writes")
	}
}

// Keys and values whose size is close to the block size survive a round trip.
func TestRecordsMayCrossBlocks(t *testing.T) {
	testkit.SkipIfRace(t)
	r := newFSM(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	for i, size := range []int{0, 1, 1<<20 - 60, 1<<20 - 1, 1 << 20, 1<<20 + 1, 3<<20 + 7, 5, 9 << 20, 17} {
		value := make([]byte, size)
		for k := range value {
			value[k] = byte(rnd.Uint32())
		}
		r.apply(uint64(i+1), raftfsm.Entry(1000, 1, set(fmt.Sprint("k", i), string(value)), set(string(value[:min(size, 2<<20)]), "x")))
	}
	twin := newFSM(t)
	if err := twin.restore(r.snapshot()); err != nil {
		t.Fatal(err)
	}
	if twin.fsm.Digest() != r.fsm.Digest() || len(twin.value("k8")) != 9<<20 {
		t.Fatal("the restored state differs")
	}
}
