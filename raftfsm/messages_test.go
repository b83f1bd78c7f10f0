package raftfsm_test

import (
	"bytes"
	"slices"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// Published messages are ordered with the keyspace events and get increasing sequence numbers, but
// never appear in snapshots.
func TestMessagesAreNotPartOfState(t *testing.T) {
	table, err := command.Join(command.DataSpecs(), command.PublishSpecs())
	if err != nil {
		t.Fatal(err)
	}
	r := newFSMWith(t, table.ByName)
	r.run()
	r.establish(1)
	r.watch.mu.Lock()
	r.watch.watching = true
	r.watch.mu.Unlock()
	call := func(args ...string) command.Request { return req(table.ByName(args[0]), args[1:]...) }
	b := r.submit(call("set", "a", "1"), call("publish", "c", "m1"), call("set", "b", "1"), call("spublish", "c", "m2"))
	if got, want := r.watch.take(), []string{"0 set(a)", "0 m1(c)", "0 set(b)", "0 m2(c)"}; !slices.Equal(got, want) {
		t.Errorf("received %q, want %q", got, want)
	}
	if first, second := b.Requests[1].Reply.Int64(), b.Requests[3].Reply.Int64(); first <= 0 || second <= first {
		t.Errorf("message sequence numbers are %d and %d", first, second)
	}
	if encoded := r.snapshot(); bytes.Contains(encoded, []byte("m1")) || bytes.Contains(encoded, []byte("m2")) {
		t.Error("a message is in the snapshot")
	}
}

// notify-keyspace-events is replicated, takes effect after the entry that changes it, and is
// preserved by snapshots.
func TestEventsAreAReplicatedSetting(t *testing.T) {
	chosen := settings
	chosen.NotifyEvents = "gxE"
	r := newMaster(t)
	if err := r.prop.PutSettings(t.Context(), chosen); err != nil || r.settings != chosen {
		t.Fatalf("error %v, reported settings %+v", err, r.settings)
	}
	other := newFSM(t)
	if err := other.restore(r.snapshot()); err != nil {
		t.Fatal(err)
	}
	if other.fsm.Digest() != r.fsm.Digest() || other.settings != chosen {
		t.Errorf("a restored node has %+v", other.settings)
	}
}

// Backups store entries with their messages redacted. Applying those entries must produce the same
// state as applying the originals.
func TestRedactedEntriesGiveSameState(t *testing.T) {
	table, err := command.Join(command.DataSpecs(), command.PublishSpecs())
	if err != nil {
		t.Fatal(err)
	}
	call := func(args ...string) command.Request { return req(table.ByName(args[0]), args[1:]...) }
	entry := raftfsm.Entry(wall, 1, call("set", "a", "kept"), call("publish", "news", "hidden"),
		transaction(nil, call("spublish", "news", "hidden"), call("set", "b", "publish")))
	blank, err := raftfsm.NewRedactor(table.ByName).Redact(entry)
	if err != nil || len(blank) != len(entry) || bytes.Contains(blank, []byte("hidden")) || !bytes.Contains(blank, []byte("kept")) {
		t.Errorf("got %q, %v", blank, err)
	}
	if n := bytes.Count(entry, []byte("hidden")); n != 2 {
		t.Errorf("the original entry was modified: %d messages left", n)
	}
	var digests []uint64
	for _, data := range [][]byte{entry, blank} {
		r := newFSMWith(t, table.ByName)
		r.apply(1, data)
		digests = append(digests, r.fsm.Digest())
	}
	if digests[0] != digests[1] {
		t.Errorf("the digests are %x", digests)
	}
}

// A snapshot holds the subscriber counts as of its freeze, and the digest covers them (P6).
func TestSnapshotsHoldSubscriptions(t *testing.T) {
	table, err := command.Join(command.DataSpecs(), command.InternalSpecs())
	if err != nil {
		t.Fatal(err)
	}
	r, twin := newFSMWith(t, table.ByName), newFSMWith(t, table.ByName)
	r.run()
	r.establish(1)
	set := func(process uint64, n int, subscribers int64) {
		var topics []store.Topic
		for i := range n {
			topics = append(topics, store.Topic{Kind: store.TopicKind(i % 3), Name: []byte(strconv.Itoa(i)), Subscribers: subscribers})
		}
		var q command.Request
		for _, arg := range command.SetSubscribers(process, topics) {
			q.Args = append(q.Args, []byte(arg))
		}
		q.Spec = table.ByName(string(q.Args[0]))
		r.submit(q)
	}
	set(9, 3000, 1)
	set(4, 5, 2)
	want, digest, frozen := r.snapshot(), r.fsm.Digest(), r.freeze()
	defer frozen.Release()
	set(9, 100, 0)
	var got memorySink
	if err := frozen.Persist(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Fatalf("the snapshot includes a later change (%v)", err)
	}
	if err := twin.restore(want); err != nil || twin.fsm.Digest() != digest || !bytes.Equal(twin.snapshot(), want) {
		t.Fatalf("the restored state differs (%v)", err)
	}
}
