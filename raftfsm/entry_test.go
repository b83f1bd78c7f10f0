package raftfsm

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/store"
)

func byteArgs(w ...string) [][]byte {
	var args [][]byte
	for _, s := range w {
		args = append(args, []byte(s))
	}
	return args
}

// sampleRequests returns requests of every shape that an entry can hold.
func sampleRequests() []command.Request {
	return []command.Request{
		{Call: command.Call{Spec: SpecSet, DB: 3, Args: byteArgs("SeT", "key", "")}},
		{Call: command.Call{Spec: SpecSet, Args: byteArgs("set", strings.Repeat("k", 300), strings.Repeat("v", 70000))}},
		{Call: command.Call{Spec: SpecDel, DB: 15, Args: byteArgs("DEL", "\x00\xff")}},
		{Call: command.Call{Spec: SpecExec}, Exec: &command.Exec{}},
		{Call: command.Call{Spec: SpecExec}, Exec: &command.Exec{
			Watch: []command.Watched{{DB: 2, Key: []byte("w"), Version: 1 << 60}, {Key: []byte{}}},
			Queue: []command.Call{
				{Spec: SpecGet, DB: 1, Args: byteArgs("GET", "k")},
				{Spec: SpecIncr, Args: byteArgs("incr", "n")},
			},
		}},
	}
}

// sampleEntry returns an entry with a unit of every kind.
func sampleEntry() []byte {
	const own = 8 // units that are not requests
	h := entryHeader{level: Level, timestamp: 1_700_000_000_000, seed: 1 << 63, proposal: proposalID{process: 7, seq: 300}}
	reqs := append(sampleRequests(), command.Request{
		Call: command.Call{Spec: SpecTake, DB: 1, User: "app", Args: byteArgs("take", "k")},
		Wait: store.WaitID{Process: 7, Seq: 1 << 40},
	})
	reqs[0].User, reqs[1].User, reqs[2].User = "app", "admin", "app"
	reqs[0].LowMemory, reqs[1].ClusterMode = true, true
	for i := range reqs {
		h.addUsers(&reqs[i])
	}
	data := appendHeader(nil, h, len(reqs)+own)
	data = appendTick(data, []store.ExpiredKey{{DB: 1, Key: "k", ExpireTime: 5}, {Key: "", ExpireTime: 1 << 40}})
	data = appendEstablish(data, establishment{
		node: "n1", clusterID: "c", hashSeed: [2]uint64{1, 2}, settings: store.Settings{Databases: 16, MaxEntryBytes: 1},
		restarted: true,
	})
	data = appendMember(append(data, byte(unitMember)), store.Member{ID: "n1", DataPort: 6379, SentinelPort: -1, Level: 1})
	data = appendSettings(append(data, byte(unitSettings)), store.Settings{
		MaxBulkBytes: 512 << 20, NotifyEvents: "K", MaxMemory: 1 << 40, Policy: "allkeys-lru",
		WorkLimitMilli: 60_000, ScriptMemoryBytes: 1 << 30,
	})
	data = append(data, byte(unitLevel))
	data = appendWait(data, unitEndWaits, store.WaitID{Process: 1 << 63})
	data = appendHealth(append(data, byte(unitHealth)), map[string]store.Health{"n2": {Down: true, Deposed: true, Process: 1 << 63}, "n1": {Process: 7}, "": {Down: true}})
	data = appendEviction(data, []store.EvictedKey{{DB: 3, Hash: 1 << 63, Version: 300}, {}})
	for i := range reqs {
		data = appendRequest(data, &reqs[i], &h)
	}
	return data
}

// encodeUnits re-encodes a decoded entry.
func encodeUnits(h entryHeader, units []unit) []byte {
	dst := appendHeader(nil, h, len(units))
	for i := range units {
		at := len(dst)
		switch u := &units[i]; u.kind {
		case unitCommand:
			dst = appendCall(append(dst, byte(unitCommand)), &u.cmd, &h)
		case unitExec:
			dst = appendWatch(append(dst, byte(unitExec)), u.watch)
			dst = appendInt(dst, len(u.queue))
			for k := range u.queue {
				dst = appendCall(dst, &u.queue[k], &h)
			}
		case unitTick:
			dst = appendTick(dst, u.expired)
		case unitEstablish:
			dst = appendEstablish(dst, u.establish)
		case unitMember:
			dst = appendMember(append(dst, byte(unitMember)), u.member)
		case unitSettings:
			dst = appendSettings(append(dst, byte(unitSettings)), u.settings)
		case unitEviction:
			dst = appendEviction(dst, u.evicted)
		case unitLevel, unitMaintenance:
			dst = append(dst, byte(u.kind))
		case unitWait:
			dst = appendCall(appendWait(dst, unitWait, u.wait), &u.cmd, &h)
		case unitEndWaits:
			dst = appendWait(dst, unitEndWaits, u.wait)
		case unitHealth:
			dst = appendHealth(append(dst, byte(unitHealth)), u.health)
		}
		if units[i].skipped {
			dst[at] |= unitSkipped
		}
	}
	return dst
}

func TestEntryRoundTrip(t *testing.T) {
	x := newEntryDecoder(Lookup)
	for range 2 { // the second round reuses the decoder's buffers
		data := sampleEntry()
		h, units, err := x.decode(data)
		if err != nil {
			t.Fatal(err)
		}
		if h.timestamp != 1_700_000_000_000 || h.seed != 1<<63 || h.proposal != (proposalID{7, 300}) || len(units) < 10 {
			t.Fatalf("header %+v, %d units", h, len(units))
		}
		if !bytes.Equal(encodeUnits(h, units), data) {
			t.Fatal("re-encoded entry differs")
		}
	}
}

// SizeOf returns a tight upper bound on the size of the entry.
func TestSizeOfBoundsTheEntry(t *testing.T) {
	for i, r := range sampleRequests() {
		r.User = strings.Repeat("u", 10*i)
		h := entryHeader{level: Level, timestamp: 1 << 62, seed: 1, proposal: proposalID{1, 1 << 63}}
		h.addUsers(&r)
		data := appendRequest(appendHeader(nil, h, 1024), &r, &h)
		if size := SizeOf(&r); size < len(data) || size > len(data)+100 {
			t.Errorf("request %d: size %d, encoded %d", i, size, len(data))
		}
		if n := len(appendRequest(nil, &r, &entryHeader{level: firstLevel})); n > unitSize(&r) || r.Exec == nil && n != unitSize(&r) {
			t.Errorf("request %d: unit size %d, encoded %d", i, unitSize(&r), n)
		}
	}
}

// Decoding a truncated entry, or one with a trailing byte, returns an error instead of panicking.
func TestTruncatedEntryIsRejected(t *testing.T) {
	x := newEntryDecoder(Lookup)
	data := sampleEntry()
	for n := range len(data) {
		if n > 400 && n < len(data)-400 {
			continue // skip the inside of the long value
		}
		if _, _, err := x.decode(data[:n]); !errors.Is(err, ErrBadEntry) {
			t.Fatalf("truncated at %d: %v", n, err)
		}
	}
	if _, _, err := x.decode(append(data, 0)); !errors.Is(err, ErrBadEntry) {
		t.Fatalf("trailing byte: %v", err)
	}
}

// An element count that exceeds the remaining data does not cause an allocation.
func TestHugeCountsAllocateNothing(t *testing.T) {
	x := newEntryDecoder(Lookup)
	huge := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f}
	head := appendHeader(nil, entryHeader{level: 1}, 1)
	for name, unit := range map[string][]byte{
		"units":   nil,
		"tick":    append([]byte{byte(unitTick)}, huge...),
		"watch":   append([]byte{byte(unitExec)}, huge...),
		"queue":   append([]byte{byte(unitExec), 0}, huge...),
		"args":    append([]byte("\x01\x03set\x00\x00"), huge...),
		"name":    append([]byte{byte(unitCommand)}, huge...),
		"member":  append([]byte{byte(unitMember)}, huge...),
		"cluster": append([]byte{byte(unitEstablish), 0}, huge...),
	} {
		data := append(bytes.Clone(head), unit...)
		if name == "units" {
			data = append(data[:len(data)-1], huge...)
		}
		allocs := testing.AllocsPerRun(10, func() {
			if _, _, err := x.decode(data); err == nil {
				t.Fatalf("%s: accepted", name)
			}
		})
		if allocs > 4 {
			t.Errorf("%s: %v allocations", name, allocs)
		}
	}
}

// Encodings are canonical, so equal entries have equal bytes.
func TestNonMinimalVarintIsRejected(t *testing.T) {
	d := decode([]byte{0x81, 0x00})
	if d.Uvarint(); !d.Bad {
		t.Fatal("accepted")
	}
	d = decode([]byte{0x80, 0x01})
	if n := d.Uvarint(); d.Bad || n != 128 {
		t.Fatalf("got %d", n)
	}
}

func TestReleaseDropsReferencesToEntry(t *testing.T) {
	x := newEntryDecoder(Lookup)
	if _, _, err := x.decode(sampleEntry()); err != nil {
		t.Fatal(err)
	}
	x.release()
	for _, a := range x.args[:cap(x.args)] {
		if a != nil {
			t.Fatal("an argument is still referenced")
		}
	}
	for _, u := range x.units[:cap(x.units)] {
		if u.kind != 0 || u.unitPayload != nil || u.cmd.Args != nil {
			t.Fatal("a unit is still referenced")
		}
	}
}

func FuzzEntry(f *testing.F) {
	f.Add(sampleEntry())
	for _, r := range sampleRequests() {
		f.Add(Entry(1000, 1, r))
	}
	f.Add(TickEntry(5, store.ExpiredKey{Key: "k", ExpireTime: 3}))
	f.Add(EstablishEntry(5, "c", store.Settings{}))
	f.Fuzz(func(t *testing.T, data []byte) {
		x := newEntryDecoder(Lookup)
		h, units, err := x.decode(data)
		if err != nil {
			if !errors.Is(err, ErrBadEntry) && !errors.Is(err, ErrNewerEntry) && !errors.Is(err, ErrObsolete) {
				t.Fatal(err)
			}
			return
		}
		if !bytes.Equal(encodeUnits(h, units), data) {
			t.Fatal("re-encoded entry differs")
		}
	})
}
