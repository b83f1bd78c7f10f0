package verify

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	eventsGuarantee = "messages and events"
	// keyspacePrefix also starts the channels used for PUBLISH, so that a single pattern covers
	// all messages.
	keyspacePrefix = "__keyspace@0__:"
)

// eventsWorkload checks the delivery of published messages and keyspace notifications to a
// subscriber on every node. A message is identified by its key, which is never reused, and its
// payload, as in "events:0:7 expired".
type eventsWorkload struct {
	mu      sync.Mutex
	sent    []sentMessage
	streams []*messageStream
}

// sentMessage is a message that enters the log either during its period or not at all.
type sentMessage struct {
	id      string
	outcome testkit.Outcome
	period
}

// messageStream is what one connection received.
type messageStream struct {
	node       Node
	subscribed time.Duration // when the subscription was confirmed
	ids        []string
	link       *link // remains open for Check if the connection outlasts Run
}

func (s *messageStream) String() string {
	return fmt.Sprintf("the subscriber on %s since %.3fs", s.node.ID, s.subscribed.Seconds())
}

// receive records a reply on the stream's connection if it is a message.
func (s *messageStream) receive(fields []string) {
	if len(fields) == 4 {
		s.ids = append(s.ids, strings.TrimPrefix(fields[2], keyspacePrefix)+" "+fields[3])
	}
}

func (w *eventsWorkload) Run(ctx context.Context, e *Env) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		e.onEachNode(ctx, func(ctx context.Context, n Node) {
			for e.pollPause(ctx) {
				w.subscribe(ctx, e, n)
			}
		})
	})
	c := e.Client(0)
	defer c.Close()
	for c.Do("CONFIG", "SET", "notify-keyspace-events", "K$x").Outcome != testkit.Done {
		if !e.Pause(ctx) {
			return
		}
	}
	wg.Go(func() { w.sendAnywhere(ctx, e) })
	w.expireKeys(ctx, e, c)
}

// subscribe records the messages of one connection to n.
func (w *eventsWorkload) subscribe(ctx context.Context, e *Env, n Node) {
	l := e.linkTo(n.Data)
	r := l.do("PSUBSCRIBE", keyspacePrefix+e.Name+":*")
	if r.Outcome != testkit.Done {
		l.close()
		return
	}
	s := &messageStream{node: n, subscribed: r.End, link: l}
	e.Event(e.Name, "subscribed on "+n.ID)
	if !listen(ctx, l.conn, s.receive) {
		l.close()
		e.Event(e.Name, fmt.Sprintf("%v was disconnected after %d messages", s, len(s.ids)))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.streams = append(w.streams, s)
}

func (w *eventsWorkload) record(id string, outcome testkit.Outcome, at period) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent = append(w.sent, sentMessage{id, outcome, at})
}

// sendAnywhere sends PUBLISH and SET to random nodes. A replica accepts the former but may reject
// the latter.
func (w *eventsWorkload) sendAnywhere(ctx context.Context, e *Env) {
	l := &link{dial: func() (*testkit.Client, error) { return e.Dial(e.anyNode().Data) }}
	defer l.close()
	for n := 0; e.pollPause(ctx); n++ {
		key := fmt.Sprint(e.Name, ":1:", n)
		command, id := []string{"PUBLISH", keyspacePrefix + key, "published"}, key+" published"
		if e.IntN(4) == 0 {
			command, id = []string{"SET", key, "1", "PX", "100"}, key+" set"
		}
		r := l.do(command...)
		e.Event(e.Name+"/1", fmt.Sprintf("%s -> %v (%v)", strings.Join(command, " "), r.Reply, r.End-r.Start))
		w.record(id, r.Outcome, r.period())
		if command[0] == "SET" && r.Outcome != testkit.Rejected {
			w.record(key+" expired", testkit.Unknown, r.period())
		}
		if e.IntN(10) == 0 {
			l.close()
		}
	}
}

// expireKeys sets keys with short TTLs and later deletes them. The reply to DEL tells whether a key
// had expired, and thus whether its notification is required or forbidden.
func (w *eventsWorkload) expireKeys(ctx context.Context, e *Env, c *Client) {
	type liveKey struct {
		name string
		set  Result
	}
	var live []liveKey
	for n := 0; e.pollPause(ctx); n++ {
		key := fmt.Sprint(e.Name, ":0:", n)
		r := c.Do("SET", key, "1", "PX", strconv.Itoa(1+e.IntN(1500)))
		w.record(key+" set", r.Outcome, r.period())
		if r.Outcome == testkit.Done {
			live = append(live, liveKey{key, r})
		} else {
			w.record(key+" expired", r.Outcome, r.period())
		}
		if len(live) > 8 {
			outcome, del := testkit.Unknown, c.Do("DEL", live[0].name)
			if del.Outcome == testkit.Done {
				outcome = []testkit.Outcome{testkit.Done, testkit.Rejected}[del.Int()]
			}
			w.record(live[0].name+" expired", outcome, period{live[0].set.Start, del.End})
			live = live[1:]
		}
	}
	for _, key := range live {
		w.record(key.name+" expired", testkit.Unknown, key.set.period())
	}
}

// Check publishes a last message, which every remaining subscriber must receive.
func (w *eventsWorkload) Check(e *Env) {
	c := e.Client(0)
	defer c.Close()
	var last string
	published := e.settle(eventsGuarantee, func() error {
		key := fmt.Sprint(e.Name, ":last:", len(w.sent))
		r := c.Do("PUBLISH", keyspacePrefix+key, "published")
		last = key + " published"
		w.record(last, r.Outcome, r.period())
		return testkit.Check(r.Outcome == testkit.Done, "cannot publish: %v", r.Reply)
	})
	for _, s := range w.streams {
		if published && s.link.conn != nil && slices.Contains(e.Nodes(), s.node) {
			e.settle(eventsGuarantee, func() error {
				return testkit.Check(!s.drain() || slices.Contains(s.ids, last), "%v never received %q", s, last)
			})
		}
		s.link.close()
		for _, id := range s.ids {
			e.Count("events: deliveries of " + id[strings.IndexByte(id, ' ')+1:])
		}
	}
	e.reportAnomalies(eventsGuarantee, checkDeliveries(w.sent, w.streams))
	e.reportAnomalies(eventsGuarantee, checkMessageOrder(w.streams))
}

// drain receives all messages that the node has applied. It returns false if the connection fails.
func (s *messageStream) drain() bool {
	token := clock.Mono().String()
	for err := s.link.conn.Send("PING", token); err == nil; {
		var r testkit.Reply
		r, err = s.link.conn.Read()
		if slices.Equal(r.Strings(), []string{"pong", token}) {
			return true
		} else if err == nil {
			s.receive(r.Strings())
		}
	}
	return false
}

// checkDeliveries returns the messages that are unexpected, duplicated, out of real-time order or
// missing in a stream.
func checkDeliveries(sent []sentMessage, streams []*messageStream) (anomalies []string) {
	byID := make(map[string]*sentMessage, len(sent))
	for i := range sent {
		byID[sent[i].id] = &sent[i]
	}
	for _, s := range streams {
		if err := s.check(sent, byID); err != nil {
			anomalies = append(anomalies, fmt.Sprintf("%v %v", s, err))
		}
	}
	return anomalies
}

func (s *messageStream) check(sent []sentMessage, byID map[string]*sentMessage) error {
	received := make(map[string]bool, len(s.ids))
	newest := &sentMessage{} // the received message that was sent last
	for _, id := range s.ids {
		m := byID[id]
		switch {
		case m == nil || m.outcome == testkit.Rejected:
			return fmt.Errorf("received %q, which no executed command caused", id)
		case received[id]:
			return fmt.Errorf("received %q twice", id)
		case m.outcome == testkit.Done && m.end < newest.start:
			return fmt.Errorf("received %q (sent at %v) after %q (sent at %v)", id, m.period, newest.id, newest.period)
		case m.start > newest.start:
			newest = m
		}
		received[id] = true
	}
	for _, m := range sent {
		if m.outcome == testkit.Done && m.start > s.subscribed && m.end < newest.start && !received[m.id] {
			return fmt.Errorf("missed %q (sent at %v) but received %q (sent at %v)", m.id, m.period, newest.id, newest.period)
		}
	}
	return nil
}

// checkMessageOrder returns evidence that the streams are not contiguous parts of one sequence.
func checkMessageOrder(streams []*messageStream) (anomalies []string) {
	type neighbor struct {
		id     string
		stream *messageStream
	}
	next, previous := map[string]neighbor{}, map[string]neighbor{}
	agrees := func(known map[string]neighbor, relation, id string, n neighbor) bool {
		other, ok := known[id]
		if ok && other.id != n.id {
			anomalies = append(anomalies, fmt.Sprintf("directly %s %q, %v received %q, but %v received %q",
				relation, id, other.stream, other.id, n.stream, n.id))
			return false
		}
		known[id] = n
		return true
	}
	for _, s := range streams {
		for i := 1; i < len(s.ids); i++ {
			a, b := s.ids[i-1], s.ids[i]
			if next[b].id == a {
				anomalies = append(anomalies, fmt.Sprintf("%v and %v received %q and %q in opposite orders", next[b].stream, s, a, b))
				break
			}
			if !agrees(next, "after", a, neighbor{b, s}) || !agrees(previous, "before", b, neighbor{a, s}) {
				break
			}
		}
	}
	return anomalies
}
