package sharding_test

import (
	"context"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store/slotmap"
)

// step is a point at which a gate can stop an incoming migration.
type step string

const (
	offered  step = "offered"  // the target has not received Open
	copying  step = "copying"  // the target has staged the first keys
	released step = "released" // the target has not received Adopt
	adopted  step = "adopted"  // the source has not learned of the adoption
	finished step = "finished" // the source is removing its keys, which a gate cannot stop
)

var steps = []step{offered, copying, released, adopted, finished}

// gate is a proxy in front of a shard's nodes that can delay the messages of a migration. The
// delayed messages are still delivered if their sender has been killed.
type gate struct {
	t    testing.TB
	hold atomic.Pointer[hold]
}

// hold stops all attempts at a migration at one step.
type hold struct {
	step    step
	matched atomic.Bool // the step's request has arrived
	reached atomic.Bool // the request or its reply is being delayed
	ended   <-chan struct{}
	end     func()
}

// newGate makes the nodes, which must not have started, advertise the ports of a new gate.
func newGate(t testing.TB, nodes []*testkit.Node) *gate {
	t.Helper()
	g, first := &gate{t: t}, testkit.Ports(t)
	g.open()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i, n := range nodes {
		n.AddArgs("--cluster-announce-port", strconv.Itoa(first+i))
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", testkit.Loopback(first+i))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		running.Go(func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				running.Go(func() { g.relay(c, n.Addr()) })
			}
		})
	}
	return g
}

// stopAt lets migrations proceed up to the given step.
func (g *gate) stopAt(s step) {
	ctx, end := context.WithCancel(g.t.Context())
	if last := g.hold.Swap(&hold{step: s, ended: ctx.Done(), end: end}); last != nil {
		last.end()
	}
}

func (g *gate) open() { g.stopAt(finished) }

func (g *gate) relay(client net.Conn, addr string) {
	defer client.Close()
	defer context.AfterFunc(g.t.Context(), func() { _ = client.Close() })()
	server, err := new(net.Dialer).DialContext(g.t.Context(), "tcp", addr)
	if err != nil {
		return
	}
	var replying sync.WaitGroup
	defer replying.Wait()
	defer server.Close()
	replies := &replyWriter{Writer: client, gate: g}
	replying.Go(func() {
		_, _ = io.Copy(replies, server)
		_ = client.Close()
	})
	for requests := testkit.NewClient(client, time.Hour); err == nil; {
		var request testkit.Reply
		if request, err = requests.Read(); err == nil {
			replies.admit(request.Strings())
			_, err = server.Write(testkit.AppendCommand(nil, request.Strings()...))
		}
	}
}

// replyWriter passes on the replies of one connection.
type replyWriter struct {
	io.Writer
	gate   *gate
	next   atomic.Pointer[hold] // delays the next reply
	isLink atomic.Bool
}

// admit returns when a request may be sent to the node.
func (w *replyWriter) admit(args []string) {
	is := func(sub string, i int, arg string) bool {
		return len(args) > 4 && args[0] == "SHARD" && args[1] == sub && args[i] == arg
	}
	w.isLink.Store(len(args) > 1 && args[0] == "SHARD" && args[1] == "WATCH")
	switch h := w.gate.hold.Load(); {
	case h.step == offered && is("CHANGE", 3, "Open"), h.step == released && is("CHANGE", 3, "Adopt"):
		h.reached.Store(true)
		if <-h.ended; w.gate.hold.Load() != h {
			w.admit(args) // the next step may concern the reply
		}
	case h.step == copying && is("STAGE", 4, "1"), h.step == adopted && is("CHANGE", 3, "Adopt"):
		h.matched.Store(true)
		w.next.Store(h)
	}
}

func (w *replyWriter) Write(p []byte) (int, error) {
	if h := w.next.Swap(nil); h != nil {
		h.reached.Store(true)
		<-h.ended
	}
	if h := w.gate.hold.Load(); h.step == adopted && h.matched.Load() && w.isLink.Load() {
		<-h.ended // the link would also report the adoption
	}
	return w.Writer.Write(p)
}

// migration is a move of the upper half of the slots, which must contain keys, to a gated shard.
type migration struct {
	tool
	source, target *shard
}

// startMigration returns when the migration has reached the given step.
func startMigration(source, target *shard, s step) migration {
	source.t.Helper()
	target.gate.stopAt(s)
	m := migration{source.move(target), source, target}
	m.await(s)
	return m
}

// advance lets the migration proceed to a later step.
func (m migration) advance(s step) {
	m.t.Helper()
	m.target.gate.stopAt(s)
	m.await(s)
}

func (m migration) await(s step) {
	m.t.Helper()
	eventually(m.t, "the migration is "+string(s), func() error {
		reached := m.target.gate.hold.Load().reached.Load() || s == finished && !m.source.slotMap().Holds(slotmap.SlotOf(high))
		return testkit.Check(reached, "output: %s", m.Tail(1000))
	})
}

func (m migration) finish() {
	m.t.Helper()
	m.target.gate.open()
	m.succeeds()
}

// killAndFinish kills the tool or a master, and waits until the migration has completed.
func (m migration) killAndFinish(victim *testkit.Process) {
	m.t.Helper()
	h := m.target.gate.hold.Load()
	h.reached.Store(false)
	victim.Kill9()
	switch {
	case victim == m.Process:
		m.advance(finished)
		m.tool = m.source.move(m.target)
	case h.step != adopted && h.step != finished:
		m.await(h.step) // the delayed message then races with a second attempt
	}
	m.finish()
}
