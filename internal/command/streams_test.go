package command_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// For small entries, approximate trimming keeps as many entries as in Redis.
func TestApproximateTrimmingMatchesRedis(t *testing.T) {
	oracle, err := script.DialWatched(startOracle(t).Addr(), 2)
	if err != nil {
		t.Fatal(err)
	}
	defer oracle.CloseAll()
	mem := newMemory(t, 2)
	rnd := testkit.Rand(t)
	for i := 1; i <= 2000; i++ {
		add := fmt.Sprintf("XADD s MAXLEN ~ %d %d f v", 500+rnd.IntN(100), i)
		trim := "XLEN s"
		switch i % 250 {
		case 0:
			trim = fmt.Sprintf("XTRIM s MINID ~ %d", i-50-rnd.IntN(400))
		case 125:
			trim = fmt.Sprintf("XTRIM s MAXLEN ~ 1 LIMIT %d", rnd.IntN(250))
		}
		for _, line := range []string{add, trim} {
			if got, want := ask(t, mem, strings.Fields(line)...), ask(t, oracle, strings.Fields(line)...); got.String() != want.String() {
				t.Fatalf("entry %d: %s: got %s, want %s", i, line, got, want)
			}
		}
	}
}

// An operator can find and list the consumers that workers have leaked. Polling for pending entries
// costs nothing for idle consumers.
func TestLeakedConsumersCanBeListed(t *testing.T) {
	const leaked = 40_000
	m := newMemory(t, 2)
	ask(t, m, "XGROUP", "CREATE", "jobs", "workers", "0", "MKSTREAM")
	for i, name := range []string{"b", "aa", "b", ""} {
		ask(t, m, "XADD", "jobs", strconv.Itoa(i+1), "f", "v")
		ask(t, m, "XREADGROUP", "GROUP", "workers", name, "STREAMS", "jobs", ">")
	}
	for i := range leaked {
		ask(t, m, "XGROUP", "CREATECONSUMER", "jobs", "workers", fmt.Sprintf("worker-%029d", i))
	}
	if reply, work := workOf(t, m, "XINFO", "CONSUMERS", "jobs", "workers"); len(reply.Elems()) != leaked+3 || work > 2000*leaked {
		t.Errorf("XINFO CONSUMERS listed %d consumers for %d units of work", len(reply.Elems()), work)
	}
	if _, work := workOf(t, m, "XPENDING", "jobs", "workers"); work > leaked {
		t.Errorf("XPENDING costs %d units of work", work)
	}
	const want = `[:4 "1-0" "4-0" [["" "1"] ["aa" "1"] ["b" "2"]]]`
	if got := script.Render(ask(t, m, "XPENDING", "jobs", "workers")); got != want {
		t.Errorf("XPENDING replied %s, want %s", got, want)
	}
}

// For entries of any size, approximate trimming stays within its documented bounds.
func TestApproximateTrimmingIsBounded(t *testing.T) {
	mem := newMemory(t, 2)
	rnd := testkit.Rand(t)
	for i := 1; i <= 3000; i++ {
		size := []int{1, 100, 5000}[i/500%3]
		ask(t, mem, "XADD", "s", strconv.Itoa(i), "f", strings.Repeat("v", rnd.IntN(size)))
		ask(t, mem, "XDEL", "s", strconv.Itoa(rnd.IntN(5*i)))
		if rnd.IntN(100) > 0 {
			continue
		}
		before, threshold, limit := ask(t, mem, "XLEN", "s").Int(), rnd.Int64N(200), 1+rnd.Int64N(300)
		removed := ask(t, mem, "XTRIM", "s", "MAXLEN", "~", fmt.Sprint(threshold), "LIMIT", fmt.Sprint(limit)).Int()
		excess, bytes := min(max(before-threshold, 0), limit)-removed, 0
		for _, e := range ask(t, mem, "XRANGE", "s", "-", "+", "COUNT", fmt.Sprint(excess)).Elems {
			bytes += len(e.Elems[1].Elems[1].Text)
		}
		if excess < 0 || excess >= 100 || bytes > 4096 {
			t.Fatalf("trimming %d entries to %d with limit %d left %d too many, with %d bytes", before, threshold, limit, excess, bytes)
		}
	}
}

// A consumer without COUNT gets a large backlog in several parts, instead of an error.
func TestLargeBacklogIsDeliveredInParts(t *testing.T) {
	testkit.SkipIfRace(t)
	const entries = 50_000
	run := runner(t, dataTable(t), newStore())
	do := func(line string) resp.Value { return run(byteArgs(strings.Fields(line))) }
	do("XGROUP CREATE s g 0 MKSTREAM")
	for range entries {
		do("XADD s 1-* f v")
	}
	delivered := 0
	for reply := do("XREADGROUP GROUP g c STREAMS s >"); reply.Len() > 0; reply = do("XREADGROUP GROUP g c STREAMS s >") {
		n := reply.Elems()[1].Len()
		if delivered += n; n > 20_000 || n < 17_000 && delivered < entries {
			t.Errorf("one call delivered %d entries, but the documentation says about 180 per ms of work-limit", n)
		}
	}
	claimed := 0
	for cursor := "-"; cursor != "0-0"; {
		reply := do("XAUTOCLAIM s g d 0 " + cursor + " COUNT 1000000").Elems()
		cursor, claimed = string(reply[0].Bytes()), claimed+reply[1].Len()
	}
	if delivered != entries || claimed != entries {
		t.Errorf("delivered %d and claimed %d of %d entries", delivered, claimed, entries)
	}
}

func BenchmarkStreams(b *testing.B) {
	for _, n := range []int{1000, 1_000_000} {
		run := runner(b, dataTable(b), newStore())
		add := byteArgs([]string{"XADD", "s", "MAXLEN", "~", strconv.Itoa(n), "*", "event", "completed", "jobId", "123456"})
		read := byteArgs(strings.Fields("XREADGROUP GROUP workers worker-1 COUNT 1 STREAMS s >"))
		ack, rewind := byteArgs([]string{"XACK", "s", "workers", ""}), byteArgs(strings.Fields("XGROUP SETID s workers 0"))
		run(byteArgs(strings.Fields("XGROUP CREATE s workers 0 MKSTREAM")))
		for range n {
			run(add)
		}
		b.Run(fmt.Sprint("XADD/", n), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				sink = run(add)
			}
		})
		b.Run(fmt.Sprint("XREADGROUP+XACK/", n), func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if i%n == 0 {
					run(rewind)
				}
				ack[3] = run(read).Elems()[1].Elems()[0].Elems()[0].Bytes()
				sink = run(ack)
			}
		})
	}
}
