package respserver_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

func (r *testServer) dialRESP3(tb testing.TB) *peer {
	tb.Helper()
	p := r.dial(tb)
	p.send("HELLO 3")
	p.read()
	return p
}

// If a change is applied while a reader's pipeline is in flight, the invalidation follows the
// pipeline's replies, whether or not they reflect the change.
func TestInvalidationsFollowTheReply(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	a, b := w.dialRESP3(t), w.dial(t)
	b.want("MSET k 1 other 1", "OK")
	a.want("CLIENT TRACKING ON", "OK")
	w.loop.Hold()
	b.send("SET k 2")
	w.awaitHeld(t, 1)
	a.send("GET k", "SET mine 1", "GET other") // inline reads, ordered after the change
	eventually(t, "the reader's commands are queued", func() bool { return w.proposer.Stats().Queued == 1 })
	w.loop.Release()
	b.wantAll("OK")
	a.wantAll("2", "OK", "1", "<invalidate [k]>")
}

// All keys that a script reads are tracked, even undeclared ones. This holds whether the script
// runs through the log, as a read or in a transaction. Redis 7.0 tracks the declared keys; later
// versions track the keys actually read.
func TestKeysReadByScriptsAreInvalidated(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	a, b := w.dialRESP3(t), w.dial(t)
	b.want("SET k 1", "OK")
	a.want("CLIENT TRACKING ON OPTIN", "OK")
	for _, script := range []string{"EVAL", "EVAL_RO"} {
		read := script + " return(redis.call('get','k')) 0"
		a.want(read, "1") // not tracked
		b.want("SET k 1", "OK")
		a.send("CLIENT CACHING YES", read)
		a.wantAll("OK", "1")
		b.want("SET k 1", "OK")
		a.send("PING")
		a.wantAll("<invalidate [k]>", "PONG")
		a.send("CLIENT CACHING YES", "MULTI", read, "EXEC")
		a.wantAll("OK", "OK", "QUEUED", "[1]")
		b.want("SET k 1", "OK")
		a.send("PING")
		a.wantAll("<invalidate [k]>", "PONG")
	}
}

// A queued invalidation is sent before the replies to the next pipeline. So if a client learns of a
// change from another client, it receives the invalidation before its own next reply.
func TestAcknowledgedChangesAreInvalidated(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	a, b := w.dialRESP3(t), w.dial(t)
	a.want("CLIENT TRACKING ON", "OK")
	for i := range 200 {
		a.send("GET k")
		a.read()
		b.want("SET k "+strconv.Itoa(i), "OK")
		a.send("PING")
		a.wantAll("<invalidate [k]>", "PONG")
	}
}

// If the redirect target disconnects, the tracking client is notified on the next change, and
// CLIENT reports the broken redirection.
func TestBrokenRedirection(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	a, b, target := w.dialRESP3(t), w.dial(t), w.dial(t)
	id := strings.TrimPrefix(target.do("CLIENT ID"), ":")
	a.want("CLIENT TRACKING ON REDIRECT "+id, "OK")
	a.want("CLIENT GETREDIR", ":"+id)
	_ = target.conn.Close()
	eventually(t, "the target is unregistered", func() bool { return b.do("CLIENT LIST ID "+id) == "" })
	a.want("GET k", "null")
	b.want("SET k 1", "OK")
	a.wantAll("<tracking-redir-broken :" + id + ">")
	a.want("CLIENT TRACKINGINFO", "{flags ~on broken_redirect~ redirect :"+id+" prefixes []}")
	if got := a.do("CLIENT INFO"); !strings.Contains(got, " flags=tR ") || !strings.Contains(got, " redir="+id+" ") {
		t.Errorf("CLIENT INFO: %s", got)
	}
	a.want("CLIENT TRACKING ON REDIRECT "+id, "!ERR The client ID you want redirect to does not exist")
	a.want("CLIENT TRACKING ON", "OK")
	a.want("GET k", "1")
	b.want("SET k 2", "OK")
	a.wantAll("<invalidate [k]>")
}

// A blocked client still receives invalidations.
func TestBlockedClientsReceiveInvalidations(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	a, b := w.dialRESP3(t), w.dial(t)
	a.want("CLIENT TRACKING ON", "OK")
	a.send("GET k", "WAIT 5 0")
	a.wantAll("null")
	eventually(t, "the client is blocked", func() bool { return w.Stats().Blocked == 1 })
	b.want("SET k 1", "OK")
	a.wantAll("<invalidate [k]>")
	b.want("CLIENT UNBLOCK "+strings.TrimPrefix(blockedClientID(a, b), ":"), ":1")
	a.wantAll(":0")
}

// blockedClientID returns the ID of the blocked tracking client.
func blockedClientID(_, asking *peer) string {
	asking.tb.Helper()
	for line := range strings.Lines(asking.do("CLIENT LIST")) {
		if strings.Contains(line, " flags=bt ") || strings.Contains(line, " flags=tb ") {
			id, _, _ := strings.Cut(strings.TrimPrefix(line, "id="), " ")
			return id
		}
	}
	asking.tb.Fatal("no tracking client is blocked")
	return ""
}

// A client that does not read its invalidations is disconnected when it exceeds the pubsub output
// limit. It does not block the writing client.
func TestSlowTrackingClientIsClosed(t *testing.T) {
	t.Parallel()
	w := startFullStack(t, func(c *respserver.Config, _ *raftfsm.ProposerConfig) {
		c.Runtime.PubSubOutput = clientconn.OutputLimit{Hard: 64 << 10}
		c.PendingBudget = 1 << 20 // stalls the output, so that invalidations queue up
	})
	a, b := w.dialRESP3(t), w.dial(t)
	a.want("CLIENT TRACKING ON BCAST", "OK")
	key := strings.Repeat("k", 8<<10)
	for i := 0; w.Stats().Closed.TooSlow == 0 && i < 20_000; i++ {
		b.want("SET "+key+" 1", "OK")
	}
	eventually(t, "the slow client is closed", func() bool { return w.Stats().Connected == 1 && w.Stats().Tracking.Clients == 0 })
	b.want("GET "+key, "1")
}

// CloseTracking, which runs after a snapshot restore, closes only the connections that expect
// change notifications.
func TestCloseTrackingClosesOnlyListeners(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	tracks, subscribed, target, redirects, plain := w.dialRESP3(t), w.dial(t), w.dial(t), w.dial(t), w.dial(t)
	tracks.want("CLIENT TRACKING ON", "OK")
	subscribed.want("SUBSCRIBE c", "[subscribe c :1]")
	redirects.want("CLIENT TRACKING ON REDIRECT "+strings.TrimPrefix(target.do("CLIENT ID"), ":"), "OK")
	w.CloseTracking()
	for _, p := range []*peer{tracks, subscribed, target, redirects} {
		p.wantClosed()
	}
	plain.want("PING", "PONG")
	eventually(t, "no client is tracking", func() bool { return !w.tracked.Watching() })
}

// Tracking clients appear in the statistics. Tracking stops on RESET and on disconnect.
func TestTrackingStopsOnResetAndDisconnect(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	a, b := w.dialRESP3(t), w.dialRESP3(t)
	a.want("CLIENT TRACKING ON", "OK")
	b.want("CLIENT TRACKING ON BCAST PREFIX x PREFIX y", "OK")
	a.want("MGET k l", "[null null]")
	if st := w.Stats().Tracking; st.Clients != 2 || st.Keys != 2 || st.Items != 2 || st.Prefixes != 2 {
		t.Errorf("tracking stats %+v", st)
	}
	text := a.do("INFO everything")
	for _, line := range []string{"tracking_clients:2", "tracking_total_keys:2", "tracking_total_items:2", "tracking_total_prefixes:2"} {
		if !strings.Contains(text, line+"\r\n") {
			t.Errorf("INFO has no %s", line)
		}
	}
	a.want("RESET", "RESET")
	a.want("CLIENT GETREDIR", ":-1")
	_ = b.conn.Close()
	eventually(t, "no client is tracking", func() bool { st := w.Stats().Tracking; return st.Clients == 0 && st.Keys == 0 && st.Prefixes == 0 })
}

// Broadcast prefixes are limited in length and number.
func TestPrefixesAreBounded(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	a := w.dialRESP3(t)
	a.want("CLIENT TRACKING ON BCAST PREFIX "+strings.Repeat("x", 513), "!"+string(resp.ErrPrefixTooLong))
	var line strings.Builder
	line.WriteString("CLIENT TRACKING ON BCAST")
	for i := range 1025 {
		fmt.Fprintf(&line, " PREFIX %05d", i)
	}
	a.want(line.String(), "!"+string(resp.ErrTooManyPrefixes))
	a.want("CLIENT GETREDIR", ":-1")
}

// Inside a transaction, CLIENT TRACKING is executed last, although it applies to the commands
// queued after it. The keys read by those commands are therefore invalidated immediately.
func TestTrackingSwitchedOnInATransaction(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	a := w.dialRESP3(t)
	for _, option := range []string{"", " BCAST"} {
		a.send("MULTI", "GET before", "CLIENT TRACKING ON"+option, "GET k", "SET s 1", "EXEC")
		a.wantAll("OK", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "[null OK null OK]", "<invalidate [k]>")
		a.want("CLIENT TRACKING OFF", "OK")
	}
}

// cachingClient caches the values that it reads until they are invalidated.
type cachingClient struct {
	*peer
	cache  map[string]string
	rnd    *rand.Rand
	optIn  bool
	noLoop bool
}

// next returns the next reply, applying any invalidations that precede it.
func (r *cachingClient) next() resp.Value {
	for {
		v := r.read()
		if v.Kind() != resp.KindPush {
			return v
		}
		if keys := v.Elems()[1]; keys.Kind() == resp.KindNull {
			clear(r.cache)
		} else {
			for _, k := range keys.Elems() {
				delete(r.cache, string(k.Bytes()))
			}
		}
	}
}

func (r *cachingClient) key() string { return "k" + strconv.Itoa(r.rnd.IntN(8)) }

// runPipeline sends one random pipeline of reads, writes and transactions.
func (r *cachingClient) runPipeline() {
	var lines []string
	var elapsed []func(v resp.Value)
	add := func(line string, take func(v resp.Value)) {
		lines, elapsed = append(lines, line), append(elapsed, take)
	}
	skip := func(resp.Value) {}
	keep := func(k string) func(v resp.Value) {
		return func(v resp.Value) { r.cache[k] = formatReply(v) }
	}
	for range 1 + r.rnd.IntN(4) {
		k, l := r.key(), r.key()
		if r.optIn {
			add("CLIENT CACHING YES", skip)
		}
		switch n := strconv.Itoa(r.rnd.IntN(1000)); r.rnd.IntN(10) {
		case 0:
			add("MGET "+k+" "+l, func(v resp.Value) {
				r.cache[k], r.cache[l] = formatReply(v.Elems()[0]), formatReply(v.Elems()[1])
			})
		case 1:
			add("MULTI", skip)
			add("GET "+k, skip)
			add("SET "+l+" "+n, skip)
			add("EXEC", func(v resp.Value) {
				if k != l {
					r.cache[k] = formatReply(v.Elems()[0])
				}
				delete(r.cache, l)
			})
		case 2:
			add("SET "+k+" "+n, func(resp.Value) {
				delete(r.cache, k)
				if r.noLoop {
					r.cache[k] = n
				}
			})
			add("GET "+k, skip)
			if !r.optIn {
				elapsed[len(elapsed)-1] = keep(k)
			}
		case 3:
			add("KEYS k*", skip) // a long read, which starts a new segment
			if r.optIn {
				add("CLIENT CACHING YES", skip)
			}
			add("GET "+k, keep(k))
		case 4:
			add("EVAL return(redis.call('get','"+k+"')) 0", keep(k)) // undeclared key
		case 5:
			add("EVAL_RO return(redis.call('get','"+k+"')) 0", keep(k))
		default:
			add("GET "+k, keep(k))
		}
	}
	r.send(lines...)
	for _, take := range elapsed {
		take(r.next())
	}
}

// In every tracking mode, once the writers have finished and a client has completed one more round
// trip, its cache holds only current values.
func TestCachesAreNeverStale(t *testing.T) {
	t.Parallel()
	const turns = 40
	rounds := 15
	if testing.Short() {
		rounds = 5
	}
	w := startFullStack(t)
	modes := []string{"", " OPTIN", " NOLOOP", " BCAST", " BCAST NOLOOP PREFIX k", " OPTOUT"}
	var readers []*cachingClient
	for i, mode := range modes {
		p := w.dialRESP3(t)
		p.want("CLIENT TRACKING ON"+mode, "OK")
		readers = append(readers, &cachingClient{
			peer: p, cache: map[string]string{}, rnd: rand.New(rand.NewPCG(uint64(i), 5)),
			optIn: mode == " OPTIN", noLoop: strings.Contains(mode, "NOLOOP"),
		})
	}
	cached := 0
	for round := range rounds {
		var group sync.WaitGroup
		for i := range 3 {
			p := w.dial(t)
			rnd := rand.New(rand.NewPCG(uint64(round), uint64(i)))
			group.Go(func() {
				for range turns {
					randomWrites(p, rnd)
				}
			})
		}
		for _, r := range readers {
			group.Go(func() {
				for range turns {
					r.runPipeline()
				}
			})
		}
		group.Wait()
		truth := w.dial(t)
		eventually(t, "all keys with a TTL have expired", func() bool {
			withTTL := 0
			for i := range 8 {
				if truth.do("PTTL k" + strconv.Itoa(i))[:2] != ":-" {
					withTTL++
				}
			}
			return withTTL == 0
		})
		for _, r := range readers {
			r.send("PING")
			r.next()
			for k, v := range r.cache {
				cached++
				if now := truth.do("GET " + k); now != v {
					t.Fatalf("round %d: mode %q caches %s = %s, want %s", round, modes[indexOf(readers, r)], k, v, now)
				}
			}
		}
	}
	if cached == 0 {
		t.Error("no client cached anything")
	}
}

func indexOf(all []*cachingClient, r *cachingClient) int {
	for i := range all {
		if all[i] == r {
			return i
		}
	}
	return -1
}

// randomWrites sends one pipeline of random writes and reads the replies.
func randomWrites(p *peer, rnd *rand.Rand) {
	var lines []string
	for range 1 + rnd.IntN(3) {
		k, l := "k"+strconv.Itoa(rnd.IntN(8)), "k"+strconv.Itoa(rnd.IntN(8))
		n := strconv.Itoa(rnd.IntN(1000))
		switch rnd.IntN(12) {
		case 0:
			lines = append(lines, "DEL "+k)
		case 1:
			lines = append(lines, "RENAME "+k+" "+l)
		case 2:
			lines = append(lines, "SET "+k+" "+n+" PX "+strconv.Itoa(1+rnd.IntN(3)))
		case 3:
			lines = append(lines, "MULTI", "SET "+k+" "+n, "COPY "+k+" "+l+" REPLACE", "EXEC")
		case 4:
			if rnd.IntN(6) == 0 {
				lines = append(lines, []string{"FLUSHALL", "FLUSHDB", "SWAPDB 0 1"}[rnd.IntN(3)])
			}
		default:
			lines = append(lines, "SET "+k+" "+n)
		}
	}
	p.send(lines...)
	for range lines {
		p.read()
	}
}

// A forwarding node serves a tracking client's reads locally after a read barrier, even between
// writes. It never forwards them.
func TestTrackedReadsAreNotForwarded(t *testing.T) {
	t.Parallel()
	r := start(t, withForwarding(fakeForwarder{}))
	a, plain := r.dialRESP3(t), r.dialRESP3(t)
	a.want("CLIENT TRACKING ON", "OK")
	before := r.node.confirms.Load()
	a.want("GET k", "null")
	if r.node.batches.Load() != 0 || r.node.confirms.Load() == before {
		t.Errorf("%d batches forwarded, %d read barriers", r.node.batches.Load(), r.node.confirms.Load()-before)
	}
	a.send("SET k 1", "GET k", "SET l 1", "MULTI", "GET k", "EXEC")
	a.wantAll("OK", "1", "OK", "OK", "QUEUED", "[1]")
	if sizes := r.node.batchSizes(); len(sizes) != 2 || sizes[0] != 1 || sizes[1] != 1 {
		t.Errorf("batches of %v requests forwarded, want only the two writes", sizes)
	}
	plain.want("GET k", "1")
	if n := r.node.batches.Load(); n != 3 {
		t.Errorf("%d batches, want 3, including the untracked read", n)
	}
}
