package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// sampleSnapshot returns the snapshot of a small state.
func sampleSnapshot(tb testing.TB) []byte {
	tb.Helper()
	st := store.New(3)
	st.Update(5000, 1, func(tx *store.Tx) {
		tx.Begin(0)
		tx.ChangeSystem(func(s *store.System) {
			s.ClusterID, s.HashSeed, s.Settings = "c1", [2]uint64{3, 4}, store.Settings{Databases: 3, MaxEntryBytes: 1}
			s.Members["a"] = store.Member{ID: "a", DataPort: 1}
		})
		tx.Set([]byte("k"), store.StringValue([]byte("v")), 0)
		tx.Begin(2)
		tx.Set([]byte("e"), store.StringValue([]byte("until")), 9000)
		tx.Set([]byte("gone"), store.StringValue(nil), 0)
		tx.Begin(2)
		tx.Delete([]byte("gone"))
	})
	var buf bytes.Buffer
	f := st.Freeze()
	defer f.Release()
	h := snapshotHeader{clusterID: "c1", index: 9, term: 2, level: 1, clock: 5000, databases: 3}
	if _, err := writeSnapshot(&buf, h, f); err != nil {
		tb.Fatal(err)
	}
	return buf.Bytes()
}

func TestSnapshotContentsAreInOrder(t *testing.T) {
	var parts []string
	err := readSnapshot(bytes.NewReader(sampleSnapshot(t)), visitor{
		head: func(h snapshotHeader) error {
			if h != (snapshotHeader{clusterID: "c1", index: 9, term: 2, level: 1, clock: 5000, databases: 3}) {
				t.Errorf("header %+v", h)
			}
			parts = append(parts, "head")
			return nil
		},
		system: func(sys store.System) error {
			if sys.ClusterID != "c1" || sys.Timestamp != 5000 || sys.Members["a"].DataPort != 1 || sys.HashSeed != [2]uint64{3, 4} {
				t.Errorf("system %+v", sys)
			}
			parts = append(parts, "system")
			return nil
		},
		dbMeta: func(db int, s store.DBMeta) error {
			if (db == 2) != (len(s.Removals) > 0) {
				t.Errorf("database %d: %d removals", db, len(s.Removals))
			}
			parts = append(parts, "side")
			return nil
		},
		command: func(cmd []byte) error {
			parts = append(parts, strings.ReplaceAll(string(cmd), "\r\n", " "))
			return nil
		},
		trailer: func(uint64) error {
			parts = append(parts, "trailer")
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"head", "system", "side", "side", "side",
		"*2 $6 SELECT $1 0 ", "*3 $3 SET $1 k $1 v ",
		"*2 $6 SELECT $1 2 ", "*5 $3 SET $1 e $5 until $4 PXAT $4 9000 ",
		"trailer",
	}
	if strings.Join(parts, "|") != strings.Join(want, "|") {
		t.Fatalf("got  %q\nwant %q", parts, want)
	}
}

func TestVisitorErrorStopsReading(t *testing.T) {
	enough := errors.New("enough")
	for i, v := range []visitor{
		{head: func(snapshotHeader) error { return enough }},
		{system: func(store.System) error { return enough }},
		{dbMeta: func(int, store.DBMeta) error { return enough }},
		{command: func([]byte) error { return enough }},
		{key: func(store.Record) error { return enough }},
		{trailer: func(uint64) error { return enough }},
	} {
		if err := readSnapshot(bytes.NewReader(sampleSnapshot(t)), v); !errors.Is(err, enough) {
			t.Errorf("visitor %d: %v", i, err)
		}
	}
}

// forge builds a snapshot from arbitrary block contents, with valid checksums.
func forge(blocks ...any) []byte {
	var buf bytes.Buffer
	b := newBlockWriter(&buf)
	for i := 0; i < len(blocks); i += 2 {
		b.begin(blocks[i].(byte))
		b.write(blocks[i+1].([]byte))
	}
	b.flush()
	return buf.Bytes()
}

// Malformed contents are rejected even with valid checksums, and a forged length never causes a
// large allocation.
func TestMalformedSnapshotIsRejected(t *testing.T) {
	head := encodeSnapshotHeader(snapshotHeader{level: 1, databases: 1})
	system := encodeSystem(store.System{})
	// Offset of the member count, which precedes health, import and fence.
	members := len(system) - 4
	side := appendDBMeta(nil, 0, store.DBMeta{})
	end := encodeTrailer([]uint64{0}, 0)
	one := encodeTrailer([]uint64{1}, 0)
	record := func(kind byte, cmd string) []byte {
		return append(appendInt([]byte{kind, 1}, len(cmd)), cmd...)
	}
	pick := record(recordSelect, "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n")
	data := func(kind byte, cmd string) []byte { return append(bytes.Clone(pick), record(kind, cmd)...) }
	more := func(first, second string) []byte {
		return append(data(recordKey, encodeCommand(first)), record(recordMore, encodeCommand(second))...)
	}
	valid := more("HSET k f v", "HPEXPIREAT k 5 FIELDS 1 f")
	if err := readSnapshot(bytes.NewReader(forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, valid, blockTrailer, one)), visitor{}); err != nil {
		t.Fatalf("valid snapshot with a hash: %v", err)
	}
	if err := readSnapshot(bytes.NewReader(forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockTrailer, end)), visitor{}); err != nil {
		t.Fatalf("valid snapshot: %v", err)
	}
	stream := func(lines ...string) []byte {
		records := data(recordKey, encodeCommand("XSETID k 5 0 0 0 1"))
		for _, line := range lines {
			records = append(records, record(recordMore, encodeCommand(line))...)
		}
		return forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, records, blockTrailer, one)
	}
	group, consumer, pending := "XGROUP k g 5 0 1", "XCONSUMER k c 1 1", "XPENDING k c 5 0 1 1"
	if err := readSnapshot(bytes.NewReader(stream("XTEMPLATE k f", "XADD k 5 0 f v", group, consumer, pending)), visitor{}); err != nil {
		t.Fatalf("valid snapshot with a stream: %v", err)
	}
	for name, encoded := range map[string][]byte{
		"entry after last ID":   stream("XADD k 6 0 f v"),
		"too many entries":      stream("XADD k 4 0 f v", "XADD k 5 0 f v"),
		"entry twice":           stream("XADD k 4 0 f v", "XADD k 4 0 f v"),
		"odd entry":             stream("XADD k 4 0 f"),
		"group twice":           stream(group, group),
		"long group name":       stream("XGROUP k " + strings.Repeat("g", 513) + " 5 0 1"),
		"no group":              stream(consumer),
		"no consumer":           stream(group, pending),
		"pending twice":         stream(group, consumer, pending, pending),
		"no head":               forge(blockSystem, system, blockDBMeta, side, blockTrailer, end),
		"no system":             forge(blockHeader, head, blockDBMeta, side, blockTrailer, end),
		"no metadata":           forge(blockHeader, head, blockSystem, system, blockTrailer, end),
		"no trailer":            forge(blockHeader, head, blockSystem, system, blockDBMeta, side),
		"long head":             forge(blockHeader, append(bytes.Clone(head), 0), blockSystem, system, blockDBMeta, side, blockTrailer, end),
		"no databases":          forge(blockHeader, encodeSnapshotHeader(snapshotHeader{level: 1}), blockSystem, system, blockTrailer, end),
		"metadata twice":        forge(blockHeader, head, blockSystem, system, blockDBMeta, append(bytes.Clone(side), side...), blockTrailer, end),
		"wrong metadata":        forge(blockHeader, head, blockSystem, system, blockDBMeta, appendDBMeta(nil, 1, store.DBMeta{}), blockTrailer, end),
		"many removals":         forge(blockHeader, head, blockSystem, system, blockDBMeta, []byte{0, 0, 0xff, 0xff, 0xff, 7}, blockTrailer, end),
		"wrong count":           forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockTrailer, one),
		"other block":           forge(blockHeader, head, blockSystem, system, blockDBMeta, side, byte('?'), end, blockTrailer, end),
		"no select":             forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, record(recordKey, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"), blockTrailer, one),
		"no such db":            forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, record(recordSelect, "*2\r\n$6\r\nSELECT\r\n$1\r\n1\r\n"), blockTrailer, end),
		"other command":         forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data(recordKey, "*3\r\n$4\r\nHSET\r\n$1\r\nk\r\n$1\r\nv\r\n"), blockTrailer, one),
		"other record":          forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data(9, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"), blockTrailer, one),
		"short command":         forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data(recordKey, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$9\r\nv\r\n"), blockTrailer, one),
		"odd hash":              forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data(recordKey, encodeCommand("HSET k f v g")), blockTrailer, one),
		"field twice":           forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data(recordKey, encodeCommand("HSET k f v f v")), blockTrailer, one),
		"member twice":          forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data(recordKey, encodeCommand("SADD k a a")), blockTrailer, one),
		"no score":              forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data(recordKey, encodeCommand("ZADD k nan a")), blockTrailer, one),
		"no member":             forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data(recordKey, encodeCommand("ZADD k 1 a 2")), blockTrailer, one),
		"orphan continuation":   forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data(recordMore, encodeCommand("SADD k a")), blockTrailer, end),
		"continued SET":         forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, more("SET k v", "PEXPIREAT k 5"), blockTrailer, one),
		"another key":           forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, more("SADD k a", "SADD l b"), blockTrailer, one),
		"another type":          forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, more("SADD k a", "RPUSH k b"), blockTrailer, one),
		"no such field":         forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, more("HSET k f v", "HPEXPIREAT k 5 FIELDS 1 g"), blockTrailer, one),
		"bad field expire time": forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, more("HSET k f v", "HPEXPIREAT k 0 FIELDS 1 f"), blockTrailer, one),
		"bad key expire time":   forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, more("HSET k f v", "PEXPIREAT k -5"), blockTrailer, one),
		"bad PXAT":              forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data(recordKey, "*5\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n$4\r\nPXAT\r\n$2\r\n-1\r\n"), blockTrailer, one),
		"huge record":           forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, []byte{recordKey, 1, 0xff, 0xff, 0xff, 0xff, 3}, blockTrailer, one),
		"many members":          forge(blockHeader, head, blockSystem, append(system[:members:members], 0xff, 0xff, 3), blockDBMeta, side, blockTrailer, end),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := readSnapshot(bytes.NewReader(encoded), visitor{})
		runtime.ReadMemStats(&after)
		if !errors.Is(err, ErrBadSnapshot) && !errors.Is(err, ErrNewerSnapshot) && !errors.Is(err, ErrObsolete) {
			t.Errorf("%s: %v", name, err)
		}
		if used := after.TotalAlloc - before.TotalAlloc; used > 4<<20 {
			t.Errorf("%s: allocated %d bytes", name, used)
		}
	}
}

// Export writes only RESP commands, and it fails if the snapshot is corrupt.
func TestExportWritesOnlyCommands(t *testing.T) {
	encoded := sampleSnapshot(t)
	var out bytes.Buffer
	if err := Export(&out, bytes.NewReader(encoded)); err != nil {
		t.Fatal(err)
	}
	want := "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n" +
		"*2\r\n$6\r\nSELECT\r\n$1\r\n2\r\n*5\r\n$3\r\nSET\r\n$1\r\ne\r\n$5\r\nuntil\r\n$4\r\nPXAT\r\n$4\r\n9000\r\n"
	if out.String() != want {
		t.Fatalf("got %q", out.String())
	}
	encoded[len(encoded)-1] ^= 1
	if err := Export(&out, bytes.NewReader(encoded)); !errors.Is(err, ErrBadSnapshot) {
		t.Fatal(err)
	}
	closed, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	if err := closed.Close(); err != nil {
		t.Fatal(err)
	}
	if err := Export(closed, bytes.NewReader(sampleSnapshot(t))); err == nil {
		t.Fatal("the write error was not reported")
	}
}

// encodeCommand returns the RESP encoding of a command line.
func encodeCommand(line string) string {
	list := strings.Split(line, " ")
	cmd := fmt.Appendf(nil, "*%d\r\n", len(list))
	for _, w := range list {
		cmd = resp.AppendBulk(cmd, w)
	}
	return string(cmd)
}

func FuzzSnapshot(f *testing.F) {
	f.Add(sampleSnapshot(f))
	f.Add(SnapshotAtLevel(1))
	f.Add(SnapshotAtLevel(2))
	f.Fuzz(func(t *testing.T, data []byte) {
		err := readSnapshot(bytes.NewReader(data), visitor{})
		if err != nil && !errors.Is(err, ErrBadSnapshot) && !errors.Is(err, ErrNewerSnapshot) && !errors.Is(err, ErrObsolete) {
			t.Fatal(err)
		}
	})
}

// FuzzSnapshotContents fuzzes block contents, with valid checksums.
func FuzzSnapshotContents(f *testing.F) {
	head := encodeSnapshotHeader(snapshotHeader{level: 1, databases: 2})
	f.Add(head, encodeSystem(store.System{}), appendDBMeta(appendDBMeta(nil, 0, store.DBMeta{}), 1, store.DBMeta{Removals: []uint64{0, 5}}),
		append([]byte{recordSelect, 0, 23}, "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n"...), encodeTrailer([]uint64{0, 0}, 1))
	var data []byte
	for i, line := range []string{
		"SELECT 0", "HSET h f 1 g 2", "HPEXPIREAT h 9 FIELDS 1 f", "RPUSH l 1 2", "PEXPIREAT l 9", "SADD s a b", "ZADD z 1 a -inf b", "ZADD z 2.5 c",
	} {
		cmd := encodeCommand(line)
		data = append(data, appendInt([]byte{[]byte{recordSelect, recordKey, recordMore, recordKey, recordMore, recordKey, recordKey, recordMore}[i], 1}, len(cmd))...)
		data = append(data, cmd...)
	}
	f.Add(head, encodeSystem(store.System{}), appendDBMeta(appendDBMeta(nil, 0, store.DBMeta{}), 1, store.DBMeta{}), data, encodeTrailer([]uint64{4, 0}, 1))
	f.Fuzz(func(t *testing.T, head, system, side, data, end []byte) {
		encoded := forge(blockHeader, head, blockSystem, system, blockDBMeta, side, blockData, data, blockTrailer, end)
		err := readSnapshot(bytes.NewReader(encoded), visitor{})
		if err != nil && !errors.Is(err, ErrBadSnapshot) && !errors.Is(err, ErrNewerSnapshot) && !errors.Is(err, ErrObsolete) {
			t.Fatal(err)
		}
	})
}
