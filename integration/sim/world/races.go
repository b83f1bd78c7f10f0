//go:build linux

package world

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// races are faults that replace the master while it holds requests, and then send commands in the
// first moments of the next term. The workloads rarely hit that window, because their clients are
// still waiting for replies or looking for the new master.
var races = []*fault{
	{name: "master paused until deposed", inject: repeated(deposeMaster)},
	{name: "master replaced with a blocked client", inject: repeated(strandBlockedClient)},
	{name: "master deposed with a backlog", inject: repeated(deposeWithBacklog)},
}

// repeated makes several attempts, because the scheduler decides each race at random.
func repeated(attempt func(f *injection, master *server)) func(f *injection) {
	const attempts = 3
	return func(f *injection) {
		for range attempts {
			if m := f.master(); m != nil {
				attempt(f, m)
			}
			time.Sleep(between(f.rand, electionTimeout, failoverLimit)) // for the old master to rejoin
		}
	}
}

// nextMaster returns the winner of the next election as soon as it accepts writes, or nil if there
// is none in time.
func (c *cluster) nextMaster() *server {
	deadline := clock.Mono() + failoverLimit
	for s := c.elections.next(failoverLimit); s != nil && clock.Mono() < deadline; time.Sleep(time.Millisecond) {
		if s.writable() {
			return s
		}
	}
	return nil
}

// deposeMaster pauses the master while it awaits its peers' responses for a read or a write. Once
// a successor has written a key, the old master resumes with those responses and with reads of that
// key waiting in its sockets. The responses predate the reads, so they must not confirm them (P2).
func deposeMaster(f *injection, m *server) {
	const clients = 8 // they race with the responses, and with the timers that end the leadership
	var conns []*testkit.Client
	for range clients {
		conn, err := f.target.DialMaster(m.Data)
		if err != nil {
			return
		}
		defer conn.Close()
		conns = append(conns, conn)
	}
	key, request, window := fmt.Sprint("deposed:", f.rand.Uint64()), []string{"GET", "probe"}, f.plan.network
	if f.plan.readMode != "quorum" || f.rand.IntN(4) == 0 { // only a quorum read involves the peers
		request, window = []string{"SET", "probe", "1"}, 3*f.plan.network+f.plan.sync
	}
	f.begin("%s during %s", m.ID, request[0])
	_ = conns[0].Send(request...) // the outcome does not matter
	time.Sleep(f.plan.network*3/2 + between(f.rand, 0, window))
	m.pause()
	time.Sleep(3*f.plan.network + 2*f.plan.sync) // for the responses
	defer cut(f.linksBetween(hostsOf(m), hostsOf(f.except(m)...)))()
	readers := conns[1:]
	if s := f.nextMaster(); s == nil || s.admin("SET", key, "1") != nil || f.target.LocalReads {
		readers = nil
	}
	for _, conn := range readers {
		_ = conn.Send("GET", key) // if this fails, so does Read
	}
	time.Sleep(2 * f.plan.network)
	m.resume()
	for _, conn := range readers {
		if reply, err := conn.Read(); err == nil && reply.Null {
			f.Violation("P2", fmt.Sprintf("the deposed master %s did not find %s, which its successor had written", m.ID, key))
		}
		f.Count("check: read on a deposed master")
	}
}

// strandBlockedClient replaces the master while a client waits in BLPOP. The change of master
// disconnects the client, so an element that the successor pops for it is lost (P1).
func strandBlockedClient(f *injection, m *server) {
	key, via := fmt.Sprint("stranded:", f.rand.Uint64()), m
	if f.target.Forwarding {
		via = f.victim()
	}
	conn, err := f.target.Dial(via.Data)
	if err != nil {
		return
	}
	defer conn.Close()
	id, err := conn.Do("CLIENT", "ID")
	if err != nil || conn.Send("BLPOP", key, "0") != nil {
		return
	}
	time.Sleep(10*f.plan.network + 4*f.plan.sync)
	// A call that has not blocked yet may legitimately reach the successor.
	if info, _ := via.query("CLIENT", "LIST", "ID", string(id.Text)); !strings.Contains(string(info.Text), " flags=b ") {
		return
	}
	f.begin("%s, with the client on %s", m.ID, via.ID)
	defer f.oust(m)()
	s := f.nextMaster()
	if s == nil {
		return
	}
	producer, err := f.target.Dial(s.Data)
	if err != nil {
		return
	}
	defer producer.Close()
	push := []string{"RPUSH", key, "x"}
	if r, err := producer.Pipeline(push, push, []string{"DEL", key}); err == nil && r[0].Int() == 1 {
		if r[1].Int() == 1 {
			f.Violation("P1", fmt.Sprintf("%s popped an element of %s for a client that blocked before its election", s.ID, key))
		}
		f.Count("check: push to a new master")
	}
}

// deposeWithBacklog replaces the master while a connection has one write in the master's log only,
// and more behind it. Whatever becomes of the first, no later one may execute without it (P5).
func deposeWithBacklog(f *injection, m *server) {
	const writes = 3
	conn, err := f.target.DialMaster(m.Data)
	if err != nil {
		return
	}
	defer conn.Close()

	f.begin("%s", m.ID)
	key := fmt.Sprint("backlog:", f.rand.Uint64())
	heal := cut(f.linksBetween(hostsOf(m), hostsOf(f.except(m)...)))
	for range writes {
		_ = conn.Send("INCR", key) // if this fails, so does Read
		time.Sleep(2 * f.plan.network)
	}
	m.pause()
	f.nextMaster()
	heal()
	m.resume()

	for i := int64(1); i <= writes; i++ {
		reply, err := conn.Read()
		if err != nil {
			return
		}

		// As in Redis, a pipeline continues after an error such as OOM.
		text := string(reply.Text)
		if reply.Type == '-' && !strings.HasPrefix(text, "READONLY") && !strings.HasPrefix(text, "LOADING") {
			return
		}
		if reply.Type == ':' && reply.Int() != i {
			f.Violation("P5", fmt.Sprintf("increment %d of %s on one connection returned %d", i, key, reply.Int()))
		}
		f.Count("check: backlog on a deposed master")
	}
}

// oust makes the master lose its role in a random way, which the returned function undoes.
func (f *injection) oust(m *server) (undo func()) {
	switch f.rand.IntN(4) {
	case 0:
		m.crash()
		return m.release
	case 1:
		f.losePower(m)
		return m.release
	case 2:
		return cut(f.linksBetween(hostsOf(m), hostsOf(f.except(m)...)))
	}
	go m.admin("RAFT", "TRANSFER") //nolint:errcheck // it may be rejected
	return func() {}
}
