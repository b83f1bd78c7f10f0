package command_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/internal/testkit/differential"
)

// Values of all types, sizes and Redis encodings survive DUMP and RESTORE in both directions
// between Redis and the store.
func TestDumpRoundTripsThroughRedis(t *testing.T) {
	server := startOracle(t)
	client := testkit.MustDial(t, server.Addr())
	rnd := testkit.Rand(t)
	for _, settings := range [][]string{
		{"list-compress-depth", "0"},
		{"list-compress-depth", "1", "list-max-listpack-size", "-1"},
		{"rdbcompression", "no"},
		{"hash-max-listpack-entries", "0", "zset-max-listpack-entries", "0", "set-max-intset-entries", "0"},
	} {
		client.MustDo(t, append([]string{"CONFIG", "SET"}, settings...)...)
		for _, size := range []int{1, 5, 100, 700, 5000} {
			for _, value := range []func(*rand.Rand, int) []string{hashOf, listOf, setOf, numbersOf, sortedSetOf, stringOf} {
				args := value(rnd, size)
				mem := newMemory(t, 2)
				client.MustDo(t, "FLUSHALL")
				client.MustDo(t, args...)
				ask(t, mem, "RESTORE", "back", "0", string(client.MustDo(t, "DUMP", "k").Text))
				ask(t, mem, args...)
				for _, key := range []string{"k", "back"} {
					if r := client.MustDo(t, "RESTORE", key+"2", "0", string(ask(t, mem, "DUMP", key).Text)); r.Err() != nil {
						t.Fatal(r)
					}
				}
				digests := client.MustDo(t, "DEBUG", "DIGEST-VALUE", "k", "k2", "back2").Strings()
				if digests[0] != digests[1] || digests[0] != digests[2] {
					t.Fatalf("%s of %d elements, settings %q: the digests differ: %q", args[0], size, settings, digests)
				}
			}
		}
	}
}

// Streams survive DUMP and RESTORE in both directions, including empty ones and pending entries
// whose entries were deleted.
func TestStreamDumpsRoundTripThroughRedis(t *testing.T) { exchangeStreams(t, startOracle(t)) }

func TestStreamDumpsRoundTripThroughNewerServers(t *testing.T) {
	for _, o := range []testkit.Oracle{testkit.Redis72, testkit.Redis8} { // RESTORE rejects Valkey 9's version
		t.Run(o.String(), func(t *testing.T) { exchangeStreams(t, o.Start(t)) })
	}
}

func exchangeStreams(t *testing.T, server *testkit.Redis) {
	t.Helper()
	client, mem := testkit.MustDial(t, server.Addr()), newMemory(t, 2)
	client.MustDo(t, "CONFIG", "SET", "sanitize-dump-payload", "yes")
	d := dice.New(testkit.Seed(t))
	commands := [][]string{{"XGROUP", "CREATE", "empty", "g", "0", "MKSTREAM"}, randomArgs(d.Rand, 70_000, "XADD", "wide", "1-1")}
	for ms := uint64(1); len(commands) < 500; ms += 1 + d.Uint64()>>(10+d.IntN(54)) {
		id, value := fmt.Sprint(ms, "-", d.Uint64()>>d.IntN(64)), strings.Repeat("v", d.IntN(1<<d.IntN(14)))
		commands = append(commands, randomArgs(d.Rand, 2*d.IntN(2), "XADD", "long", id, "f", value))
	}
	for round := range 10 {
		if _, err := client.Pipeline(append(commands, d.StreamCommands(300)...)...); err != nil {
			t.Fatal(err)
		}
		for _, key := range client.MustDo(t, "SCAN", "0", "COUNT", "1000", "TYPE", "stream").Elems[1].Strings() {
			ask(t, mem, "RESTORE", key, "0", string(client.MustDo(t, "DUMP", key).Text), "REPLACE")
			client.MustDo(t, "RESTORE", "back", "0", string(ask(t, mem, "DUMP", key).Text), "REPLACE")
			describe := func(info testkit.Reply) string {
				return fmt.Sprint(differential.DescribeStream(info, differential.Copied))
			}
			want := describe(client.MustDo(t, differential.StreamQuery(key)...))
			here, back := describe(ask(t, mem, differential.StreamQuery(key)...)), describe(client.MustDo(t, differential.StreamQuery("back")...))
			if here != want || back != want {
				t.Fatalf("round %d: %s is\n%.2000s\nand back in Redis\n%.2000s\nwant\n%.2000s", round, key, here, back, want)
			}
			if client.MustDo(t, "XREVRANGE", "back", "+", "-").String() != client.MustDo(t, "XREVRANGE", key, "+", "-").String() {
				t.Fatalf("round %d: %s differs when read backward", round, key)
			}
		}
		commands = [][]string{{"FLUSHALL"}}
	}
}

// RESTORE APPEND adds to a stream, and changes nothing if it fails.
func TestRestoreAppendsToStreams(t *testing.T) {
	m := newMemory(t, 2)
	for _, line := range []string{"XADD a 1-1 f v", "XADD b 2-1 f v", "XADD b 3-1 f v", "XGROUP CREATE b g 0", "SET text v"} {
		ask(t, m, strings.Fields(line)...)
	}
	stream, text := string(ask(t, m, "DUMP", "b").Text), string(ask(t, m, "DUMP", "text").Text)
	for _, c := range []struct{ key, payload, option, want string }{
		{"a", stream, "ABSTTL", "+OK"},
		{"a", stream, "ABSTTL", "-" + string(resp.ErrPayloadData)}, // the IDs do not follow the last one
		{"a", text, "ABSTTL", "-" + string(resp.ErrPayloadData)},
		{"a", stream, "REPLACE", "-" + string(resp.ErrSyntax)},
		{"text", stream, "ABSTTL", "-" + string(resp.ErrWrongType)},
	} {
		if got := ask(t, m, "RESTORE", c.key, "0", c.payload, "APPEND", c.option).String(); got != c.want {
			t.Errorf("%q: got %s, want %s", c, got, c.want)
		}
		if info := ask(t, m, "XINFO", "STREAM", "a").Map(); info["length"].Int() != 3 || info["groups"].Int() != 1 {
			t.Errorf("%q: the stream is %v", c, info)
		}
	}
}

// P7: a payload is rejected if it is far larger when decompressed or if it has more elements than
// one command may write.
func TestRestoreRejectsOversizedPayloads(t *testing.T) {
	m := newMemory(t, 2)
	// Build an LZF-compressed list item in which every 3 bytes expand to 264.
	const copies = 8000
	packed := append([]byte{0, 'a'}, bytes.Repeat([]byte{0xe0, 0xff, 0x00}, copies)...)
	size := 1 + 264*copies
	item := []byte{0xc3, 0x80}
	item = binary.BigEndian.AppendUint32(item, uint32(len(packed)))
	item = binary.BigEndian.AppendUint32(append(item, 0x80), uint32(size))
	item = append(item, packed...)
	for items, want := range map[int]string{5: "+OK", 50: "-" + string(resp.ErrWork)} {
		body := append([]byte{1, byte(items)}, bytes.Repeat(item, items)...)
		if got := ask(t, m, "RESTORE", fmt.Sprint("list", items), "0", string(withFooter(body))).String(); got != want {
			t.Errorf("%d bytes expanding to %d: got %s, want %s", len(body), items*size, got, want)
		}
	}
	// Decompression is charged even if the result is invalid, as it is here: RDB type 16 requires a
	// listpack.
	if reply, work := workOf(t, m, "RESTORE", "hash", "0", string(withFooter(append([]byte{16}, item...)))); !reply.IsError() || work < int64(size) {
		t.Errorf("corrupt payload: charged %d work, want at least %d; reply: %s", work, size, reply.Bytes())
	}
	body := binary.BigEndian.AppendUint32([]byte{2, 0x80}, 1<<20)
	for i := range 1 << 20 {
		body = binary.BigEndian.AppendUint32(append(body, 4), uint32(i))
	}
	if got, want := ask(t, m, "RESTORE", "set", "0", string(withFooter(body))).String(), "-"+string(resp.ErrWork); got != want {
		t.Errorf("a set of a million members: got %s, want %s", got, want)
	}
}

// Payloads from Redis 8.8 are accepted.
func TestNewestPayloadsAreAccepted(t *testing.T) {
	m := newMemory(t, 2)
	library := "#!lua name=l\nredis.register_function('f', function() return 1 end)"
	value := string(withVersion([]byte("\x00\x05hello"), 14))
	functions := string(withVersion(append([]byte{245, 0x40, byte(len(library))}, library...), 14))
	for _, args := range [][]string{{"RESTORE", "k", "0", value}, {"FUNCTION", "RESTORE", functions}} {
		if got := ask(t, m, args...).String(); got != "+OK" {
			t.Errorf("%s: got %s, want +OK", args[0], got)
		}
	}
}

// LPOS rejects a rank that cannot be negated, and ZADD NX INCR ignores an existing member even if
// the sum would be NaN.
func TestExtremeRankAndScore(t *testing.T) {
	m := newMemory(t, 2)
	ask(t, m, "ZADD", "z", "inf", "x")
	ask(t, m, "RPUSH", "l", "x")
	got := ask(t, m, "LPOS", "l", "x", "RANK", "-9223372036854775808").String()
	if want := "-" + string(resp.ErrCountRange); got != want {
		t.Errorf("LPOS: got %s, want %s", got, want)
	}
	if got := ask(t, m, "ZADD", "z", "NX", "INCR", "-inf", "x").String(); got != "$null" {
		t.Errorf("ZADD: got %s, want null", got)
	}
}

// withFooter appends a version 9 footer to a payload body.
func withFooter(body []byte) []byte { return withVersion(body, 9) }

// withVersion appends a footer with the given version to a payload body.
func withVersion(body []byte, version byte) []byte {
	body = append(body, version, 0)
	sum := ^crc64.Update(^uint64(0), crc64.MakeTable(0x95ac9329ac4bc9b5), body)
	return binary.LittleEndian.AppendUint64(body, sum)
}

// randomString returns a string that is often a number, and sometimes long and compressible.
func randomString(rnd *rand.Rand) string {
	switch rnd.IntN(10) {
	case 0:
		b := make([]byte, rnd.IntN(300))
		for i := range b {
			b[i] = byte(rnd.IntN(1 + rnd.IntN(256)))
		}
		return string(b)
	case 1, 2, 3:
		return strconv.FormatInt(int64(rnd.Uint64())>>rnd.IntN(64), 10)
	}
	return fmt.Sprint("w", rnd.IntN(10000))
}

func randomArgs(rnd *rand.Rand, n int, command ...string) []string {
	for range n {
		command = append(command, randomString(rnd))
	}
	return command
}

func hashOf(rnd *rand.Rand, n int) []string { return randomArgs(rnd, 2*n, "HSET", "k") }

func listOf(rnd *rand.Rand, n int) []string { return randomArgs(rnd, n, "RPUSH", "k") }

func setOf(rnd *rand.Rand, n int) []string { return randomArgs(rnd, n, "SADD", "k") }

func numbersOf(rnd *rand.Rand, n int) []string {
	args := []string{"SADD", "k"}
	bits := 16 * (1 + rnd.IntN(3))
	for range n {
		args = append(args, strconv.FormatInt(int64(rnd.Uint64())>>(64-bits), 10))
	}
	return args
}

func sortedSetOf(rnd *rand.Rand, n int) []string {
	args := []string{"ZADD", "k"}
	for range n {
		score := []string{"1", "-2.5", "inf", "-inf", strconv.FormatFloat(rnd.NormFloat64(), 'g', -1, 64), "1e300"}[rnd.IntN(6)]
		args = append(args, score, randomString(rnd))
	}
	return args
}

func stringOf(rnd *rand.Rand, n int) []string {
	text := ""
	for range n {
		text += randomString(rnd)
	}
	return []string{"SET", "k", text}
}
