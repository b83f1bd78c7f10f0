package command_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/store"
)

// cpuTime returns the CPU time that this process has used so far. Unlike wall time, it is not
// inflated by other load on the machine.
func cpuTime(tb testing.TB) time.Duration {
	tb.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		tb.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkWork reports nanoseconds per unit of work (see store.Meter), which should be about 1. A
// command with a much higher ratio can block others for too long. One with a much lower ratio can
// be rejected even though it would finish quickly.
func BenchmarkWork(b *testing.B) {
	const large, many = 300_000, 50_000
	m := newMemory(b, 2)
	rnd := rand.New(rand.NewPCG(1, 2))
	do := func(args ...string) {
		if reply := m.run("c", byteArgs(args)); reply.IsError() {
			b.Fatalf("%.80q: %s", args, reply.Bytes())
		}
	}
	name := func(i int) string { return fmt.Sprintf("%016x", uint64(i)*0x9e3779b97f4a7c15) }
	// The with helper appends more(i) to args for i = from, ..., from+n-1.
	with := func(from, n int, more func(i int) []string, args ...string) []string {
		args = slices.Clip(args)
		for i := from; i < from+n; i++ {
			args = append(args, more(i)...)
		}
		return args
	}
	one := func(i int) []string { return []string{name(i)} }
	old := func(int) []string { return []string{name(rnd.IntN(large))} }
	field := func(i int) []string { return []string{name(i), "value"} }
	member := func(i int) []string { return []string{strconv.Itoa(i), name(i)} }
	for from := 0; from < large; from += many {
		do(with(from, many, one, "SADD", "set")...)
		do(with(from+large/2, many, one, "SADD", "set2")...)
		do(with(from, many, field, "HSET", "hash")...)
		do(with(from, many, one, "RPUSH", "list")...)
		do(with(from, many, member, "ZADD", "zset")...)
		do(with(from+large/2, many, member, "ZADD", "zset2")...)
	}
	do(with(0, many, member, "ZADD", "zsmall")...)
	do(with(0, many, func(i int) []string { return []string{strconv.Itoa(rnd.IntN(1e9))} }, "RPUSH", "numbers")...)
	do(with(0, many, func(i int) []string {
		return []string{strconv.FormatFloat(rnd.Float64()*10, 'f', 6, 64), strconv.FormatFloat(rnd.Float64()*10, 'f', 6, 64), name(i)}
	}, "GEOADD", "geo")...)
	for i := range many {
		do("SET", "w_"+name(i), strconv.Itoa(rnd.IntN(1e9)))
	}
	do(with(0, many, one, "SADD", "small")...)
	do("SET", "string", strings.Repeat("x", 10<<20))
	do("SET", "a", strings.Repeat("ab", 5000))
	do("SET", "b", strings.Repeat("ba", 5000))
	do("SET", "thin", "abcd")
	do(with(0, 1500, one, "PFADD", "sparse")...)
	do(with(0, many, one, "PFADD", "dense")...)
	do("SET", "corrupt", "HYLL\x01\x00\x00\x00"+strings.Repeat("\x80", 8)+strings.Repeat("\x80", 16384))
	huge := strings.Repeat("h", 10<<20)
	do("HSET", "hhuge", huge, "v")
	do("ZADD", "zhuge", "1", huge)
	do("SADD", "shuge", huge)
	do("SADD", "shuge2", huge)
	do("RPUSH", "lhuge", huge, huge)
	digits := "9007199254740993." + strings.Repeat("0", 780) + "1"
	do(with(0, many/10, func(i int) []string { return []string{digits + strconv.Itoa(i)} }, "RPUSH", "digits")...)
	// Long elements show whether a command is charged for bytes that it never reads.
	const wideCount = 10_000
	padding := strings.Repeat("p", 1000)
	wide := func(i int) []string { return []string{name(i) + padding} }
	widePair := func(i int) []string { return []string{strconv.Itoa(i), name(i) + padding} }
	job := func(i int) []string { return []string{name(i) + padding[:184]} }
	for from := 0; from < large; from += many {
		do(with(from, many, job, "RPUSH", "wide-jobs")...)
	}
	do(with(0, wideCount, wide, "RPUSH", "wide-list")...)
	do(with(0, wideCount, func(i int) []string { return []string{padding + name(i)} }, "RPUSH", "wide-alike")...)
	do(with(0, wideCount, func(i int) []string { return wide(i % 10) }, "RPUSH", "wide-repeats")...)
	do(with(0, wideCount, wide, "SADD", "wide-set")...)
	do(with(wideCount-10, wideCount, wide, "SADD", "wide-set2")...)
	do(with(0, wideCount, widePair, "HSET", "wide-hash")...)
	do(with(0, wideCount, widePair, "ZADD", "wide-zset")...)
	for i := range wideCount {
		do("XADD", "wide-stream", strconv.Itoa(i+1), "f", padding)
	}
	dumped := func(key string) string { return string(m.run("c", byteArgs([]string{"DUMP", key})).Bytes()) }
	for _, args := range [][]string{
		with(large*4, many, one, "SADD", "new"),
		with(large*4, many, one, "SADD", "set"),
		with(0, many, old, "SADD", "set"),
		with(0, many, old, "SREM", "set"),
		with(0, 1000, old, "SREM", "set"),
		with(large*4, many, field, "HSET", "new"),
		with(large*4, many, field, "HSET", "hash"),
		with(large*4, 1000, field, "HSET", "hash"),
		with(0, many, old, "HDEL", "hash"),
		with(0, many, old, "HMGET", "hash"),
		with(large*4, many, one, "RPUSH", "new"),
		with(large*4, many, one, "RPUSH", "list"),
		with(large*4, many, one, "LPUSH", "list"),
		with(large*4, many, member, "ZADD", "new"),
		with(large*4, many, member, "ZADD", "zset"),
		with(0, many, func(int) []string { return []string{strconv.Itoa(rnd.IntN(large)), name(rnd.IntN(large))} }, "ZADD", "zset"),
		with(0, 1000, func(int) []string { return []string{strconv.Itoa(rnd.IntN(large)), name(rnd.IntN(large))} }, "ZADD", "zset"),
		with(0, many, old, "ZREM", "zset"),
		{"ZREMRANGEBYRANK", "zset", "0", "999"},
		{"ZREMRANGEBYRANK", "zset", "0", "99999"},
		{"ZRANGESTORE", "new", "zset", "0", "-1"},
		{"ZUNIONSTORE", "new", "2", "zset", "zset2"},
		{"ZUNIONSTORE", "new", "1", "zset"},
		{"ZINTERSTORE", "new", "2", "zset", "zset2"},
		{"ZINTERSTORE", "new", "2", "zsmall", "zset2"},
		{"ZDIFFSTORE", "new", "2", "zset", "zset2"},
		{"SUNIONSTORE", "new", "set", "set2"},
		{"SINTERSTORE", "new", "set", "set2"},
		{"SDIFFSTORE", "new", "set", "set2"},
		{"SPOP", "set", "10000"},
		{"SPOP", "set", "100000"},
		{"SRANDMEMBER", "set", "-100000"},
		{"SRANDMEMBER", "set", "100000"},
		{"SORT", "numbers"},
		{"SORT", "numbers", "STORE", "new"},
		{"SORT", "small", "ALPHA"},
		{"SORT", "small", "BY", "w_*"},
		{"SORT", "small", "BY", "nosort", "GET", "w_*"},
		{"SORT", "small", "BY", "nosort", "GET", "#", "GET", "#"},
		{"SORT", "small", "BY", "nosort", "GET", "x", "GET", "x"},
		{"SORT", "digits"},
		{"GEOSEARCH", "geo", "FROMLONLAT", "5", "5", "BYRADIUS", "2000", "km"},
		{"GEOSEARCH", "geo", "FROMLONLAT", "5", "5", "BYBOX", "2000", "2000", "km"},
		{"GEOSEARCH", "geo", "FROMLONLAT", "5", "5", "BYRADIUS", "2000", "km", "ASC"},
		{"LPOS", "list", "none"},
		{"LPOS", "list", "none", "RANK", "-1"},
		{"LREM", "list", "0", "none"},
		{"LREM", "wide-jobs", "1", job(large - 1)[0]},
		{"LREM", "wide-list", "0", wide(0)[0]},
		{"LREM", "wide-alike", "0", padding + name(0)},
		{"LREM", "wide-repeats", "0", wide(0)[0]},
		{"LPOS", "wide-jobs", job(large)[0]},
		{"LPOS", "wide-jobs", job(large)[0], "RANK", "-1"},
		{"LPOS", "wide-list", "none"},
		{"LTRIM", "wide-list", "5000", "5001"},
		{"LPOP", "wide-list", "5000"},
		{"SORT", "wide-list", "ALPHA", "LIMIT", "0", "1"},
		{"SORT", "wide-list", "BY", "w_*", "LIMIT", "0", "1"},
		{"SINTER", "wide-set", "wide-set2"},
		{"SINTERCARD", "2", "wide-set", "wide-set"},
		{"SINTERCARD", "2", "wide-set", "wide-set2", "LIMIT", "100"},
		{"SDIFF", "wide-set", "wide-set"},
		{"SUNIONSTORE", "new", "wide-set", "wide-set2"},
		{"SSCAN", "wide-set", "0", "MATCH", "none*", "COUNT", "10000"},
		{"SPOP", "wide-set", "5000"},
		{"HSCAN", "wide-hash", "0", "MATCH", "none*", "COUNT", "10000"},
		{"ZINTERCARD", "2", "wide-zset", "wide-set2"},
		{"ZDIFF", "2", "wide-zset", "wide-set"},
		{"ZUNION", "2", "wide-zset", "wide-set"},
		{"ZRANGESTORE", "new", "wide-zset", "0", "-1"},
		{"ZREMRANGEBYRANK", "wide-zset", "0", "3999"},
		{"XRANGE", "wide-stream", "-", "+"},
		{"XTRIM", "wide-stream", "MAXLEN", "1"},
		{"DUMP", "wide-hash"},
		{"LCS", "a", "b"},
		{"LCS", "a", "b", "LEN"},
		{"LCS", "string", "thin"},
		{"LCS", "thin", "string"},
		{"LCS", "missing", "string"},
		{"PFCOUNT", "dense"},
		{"PFCOUNT", "dense", "dense", "dense"},
		{"PFCOUNT", "sparse"},
		{"PFMERGE", "new", "sparse"},
		{"PFMERGE", "new", "dense"},
		{"PFMERGE", "new", "corrupt"},
		{"PFMERGE", "sparse", "corrupt"},
		with(0, many, one, "PFADD", "new"),
		with(0, 1000, one, "PFADD", "new"),
		with(0, many, one, "PFADD", "dense"),
		with(0, many, one, "PFADD", "corrupt"),
		{"DUMP", "set"},
		{"DUMP", "hash"},
		{"RESTORE", "new", "0", dumped("set")},
		{"RESTORE", "new", "0", dumped("hash")},
		{"RESTORE", "new", "0", dumped("list")},
		{"RESTORE", "new", "0", dumped("zset")},
		{"RESTORE", "new", "0", dumped("string")},
		{"BITOP", "AND", "new", "string", "string"},
		{"BITOP", "NOT", "new", "string"},
		{"BITCOUNT", "string"},
		{"BITPOS", "string", "1", "5000000"},
		{"SETBIT", "string", "5", "1"},
		{"OBJECT", "ENCODING", "hash"},
		{"HSET", "hhuge", "small", "v"},
		{"ZADD", "zhuge", "2", "small"},
		{"SADD", "shuge", "small"},
		{"SINTER", "shuge", "shuge2", "shuge2", "shuge2", "shuge2"},
		{"RPUSH", "lhuge", "small"},
		{"LPOS", "lhuge", huge[1:] + "x"},
		with(0, 10000, func(i int) []string { return []string{"GET", "i64", strconv.Itoa(i)} }, "BITFIELD", "string"),
		with(0, 10000, func(i int) []string { return []string{"SET", "i64", strconv.Itoa(i), "5"} }, "BITFIELD", "string"),
	} {
		b.Run(fmt.Sprintf("%.50q %d", strings.Join(args[:min(len(args), 8)], " "), len(args)), func(b *testing.B) {
			spec, err := m.table.Lookup(byteArgs(args))
			if err != nil {
				b.Fatal(err)
			}
			argv, work, start := byteArgs(args), int64(0), cpuTime(b)
			best := time.Hour
			for b.Loop() {
				m.update(func(tx *store.Tx) {
					tx.Begin(0)
					tx.Spend(spec.Work(argv))
					at := cpuTime(b)
					if spec.Do.Apply != nil {
						sink = spec.Do.Apply(tx, argv)
					} else {
						sink = spec.Do.Read(&tx.Reader, argv)
					}
					best = min(best, cpuTime(b)-at)
					work = limits.WorkLimit() - tx.Left()
					tx.Undo()
				})
			}
			if sink.IsError() {
				b.Logf("%s", sink.Bytes())
			}
			took := cpuTime(b) - start
			b.ReportMetric(float64(took)/float64(b.N)/float64(work), "ns/unit")
			b.ReportMetric(float64(best)/1e6, "ms")
			b.ReportMetric(float64(best)/float64(work), "best/unit")
			b.ReportMetric(float64(work)/1e6, "Mwork")
			b.ReportMetric(0, "ns/op")
		})
	}
}
