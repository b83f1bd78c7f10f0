package verify

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// The stream workload has two producers, two consumers in one group, and a reader outside it.
const (
	streamProducers = 2
	streamReader    = 4 // client number
	streamGroup     = "group"
)

// streamWorkload checks that a consumer group loses no entry and delivers none as new twice, and
// that XREAD returns all entries in order. Each round has its own stream, which is never trimmed.
type streamWorkload struct {
	keyRounds[streamOp]
	serial  atomic.Int64
	clients [streamReader + 1]streamClient // each is used only by the client with that number
}

// streamClient is the state of a client in its current round.
type streamClient struct {
	key    string   // the stream, whose group is known to exist
	cursor string   // ID of the last entry that XREAD returned
	held   []string // IDs of the entries to acknowledge
}

func (w *streamWorkload) Run(ctx context.Context, e *Env) {
	w.maxOps = 96
	w.reads = func(r *keyRound[streamOp]) [][]string {
		return [][]string{
			{"XRANGE", r.key, "-", "+"},
			{"XPENDING", r.key, streamGroup, "-", "+", strconv.Itoa(w.maxOps)},
			{"XINFO", "GROUPS", r.key},
		}
	}
	w.check = func(r *keyRound[streamOp], final Result) *anomaly {
		return checkStream(r.ops, parseStreamState(final.Elems), e.LocalReads)
	}
	w.run(ctx, e, len(w.clients), func(id int, c *Client) {
		r, s := w.begin(e, 1, 0), &w.clients[id]
		if !s.join(c, r.key) {
			w.end(r, 1, 0)
			return
		}
		args := w.command(e, id)
		op := newStreamOp(args, c.Do(args...))
		s.observe(e, op)
		w.end(r, 1, 0, op)
	})
}

// join creates the stream and its group if the client has not used them yet. It reports whether
// they are known to exist.
func (s *streamClient) join(c *Client, key string) bool {
	// Inside a transaction, BUSYGROUP does not make the client disconnect.
	if s.key != key && c.multiExec([]string{"XGROUP", "CREATE", key, streamGroup, "0", "MKSTREAM"}).Outcome == testkit.Done {
		*s = streamClient{key: key, cursor: "0"}
	}
	return s.key == key
}

// command returns the next command of a client.
func (w *streamWorkload) command(e *Env, id int) []string {
	s, consumer, count := &w.clients[id], "consumer"+strconv.Itoa(id), strconv.Itoa(1+e.IntN(3))
	// Timeouts are about as long as the interval between entries, so that the two often race.
	millis := strconv.FormatInt(1+min(time.Duration(e.IntN(int(3*e.Think))), time.Second).Milliseconds(), 10)
	switch choice := e.IntN(6); {
	case id < streamProducers:
		return []string{"XADD", s.key, "*", "serial", strconv.FormatInt(w.serial.Add(1), 10)}
	case id == streamReader:
		return []string{"XREAD", "COUNT", count, "BLOCK", millis, "STREAMS", s.key, s.cursor}
	case len(s.held) > 0 && e.IntN(2) == 0:
		return []string{"XACK", s.key, streamGroup, s.held[0]}
	case choice == 0:
		return []string{"XAUTOCLAIM", s.key, streamGroup, consumer, millis, "0", "COUNT", count}
	case choice == 1:
		return []string{"XREADGROUP", "GROUP", streamGroup, consumer, "COUNT", count, "STREAMS", s.key, ">"}
	}
	return []string{"XREADGROUP", "GROUP", streamGroup, consumer, "COUNT", count, "BLOCK", millis, "STREAMS", s.key, ">"}
}

// observe updates the client's state with the result of its command.
func (s *streamClient) observe(e *Env, op streamOp) {
	if op.is("XACK") {
		s.held = s.held[1:]
	}
	for _, entry := range op.entries {
		e.Count("stream: entries returned by " + op.args[0])
		if op.is("XREAD") {
			s.cursor = entry.id
		} else {
			s.held = append(s.held, entry.id)
		}
	}
	if op.is("XREADGROUP") && op.Outcome == testkit.Unknown {
		e.Count("stream: XREADGROUP in doubt")
	}
}

// streamEntry is an entry, whose only value is unique.
type streamEntry struct{ id, value string }

func parseEntries(list testkit.Reply) (entries []streamEntry) {
	for _, e := range list.Elems {
		entries = append(entries, streamEntry{string(e.Elems[0].Text), string(e.Elems[1].Elems[1].Text)})
	}
	return entries
}

// streamOp is a command of the stream workload.
type streamOp struct {
	Result
	args    []string
	entries []streamEntry // the entries in the reply
}

func newStreamOp(args []string, r Result) streamOp {
	op := streamOp{Result: r, args: args}
	switch {
	case len(r.Elems) == 0:
	case op.is("XAUTOCLAIM"):
		op.entries = parseEntries(r.Elems[1])
	default:
		op.entries = parseEntries(r.Elems[0].Elems[1])
	}
	return op
}

func (op streamOp) String() string { return describeCall(strings.Join(op.args, " "), op.Result) }

func (op streamOp) is(command string) bool { return op.args[0] == command }

// last returns the last argument: the value of XADD, or the ID of XACK or XREAD.
func (op streamOp) last() string { return op.args[len(op.args)-1] }

// option returns the number that follows an option, or 0 if the option is absent.
func (op streamOp) option(name string) (n int) {
	if i := slices.Index(op.args, name); i >= 0 {
		n, _ = strconv.Atoi(op.args[i+1]) // the workload wrote the number
	}
	return n
}

// streamState is the final state of a stream and its group.
type streamState struct {
	entries       []streamEntry
	pending       map[string]int // delivery counts, by ID
	lastDelivered string
}

// parseStreamState parses the replies to XRANGE, XPENDING and XINFO GROUPS. The last two are errors
// if the stream does not exist.
func parseStreamState(replies []testkit.Reply) streamState {
	s := streamState{entries: parseEntries(replies[0]), pending: map[string]int{}}
	for _, p := range replies[1].Elems {
		s.pending[string(p.Elems[0].Text)] = int(p.Elems[3].Int())
	}
	for _, group := range replies[2].Elems {
		s.lastDelivered = string(group.Map()["last-delivered-id"].Text)
	}
	return s
}
