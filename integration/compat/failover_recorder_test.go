package compat_test

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// The roles of the machines in a failover, which are known only afterward.
const (
	oldMaster    = "old master"
	promoted     = "promoted replica"
	otherReplica = "other replica"
)

// A connectionKind is a state in which a failover can find a connection.
type connectionKind struct {
	name     string
	sentinel bool     // on the Sentinel port
	master   bool     // only possible on the master
	setup    []string // commands that are answered before the failover
	blocking string   // a command that is still blocked
	// probe is sent after the failover. Without one, the connection must receive what is published
	// or added on the new master.
	probe string
}

// connectionKinds starts with the idle connection, whose close is compared with +switch-master.
var connectionKinds = []connectionKind{
	{name: "idle", probe: "PING"},
	{name: "subscribed", setup: []string{"SUBSCRIBE news"}},
	{name: "tracking", setup: []string{"HELLO 3", "CLIENT TRACKING ON", "GET cached"}},
	{name: "blocked in BLPOP", master: true, blocking: "BLPOP list 0"},
	{name: "blocked in XREADGROUP", master: true, blocking: "XREADGROUP GROUP g c BLOCK 0 STREAMS stream >"},
	{name: "blocked in WAIT", master: true, setup: []string{"SET key 1"}, blocking: "WAIT 5 0"},
	{name: "blocked in XREAD", blocking: "XREAD BLOCK 0 STREAMS stream $"},
	{name: "watching", setup: []string{"WATCH key"}, probe: "PING"},
	{name: "in MULTI", setup: []string{"MULTI", "EXISTS absent"}, probe: "EXEC"},
	{name: "Sentinel idle", sentinel: true, probe: "PING"},
	{name: "Sentinel subscribed", sentinel: true, setup: []string{"PSUBSCRIBE *"}, probe: "PING"},
}

// tap records everything that arrives on a connection.
type tap struct {
	kind    connectionKind
	machine int
	client  *testkit.Client

	mu       sync.Mutex
	got      []testkit.Reply
	closed   bool
	closedAt time.Duration
	switchAt time.Duration // when +switch-master arrived
}

func openTap(t *testing.T, s *deployment.System, machine int, kind connectionKind) *tap {
	t.Helper()
	m := s.Machines[machine]
	addr, login := m.Data, m.Credentials.Data
	if kind.sentinel {
		addr, login = m.Sentinel, m.Credentials.Sentinel
	}
	client, err := m.Credentials.Dial(addr, login)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = client.Close(); wg.Wait() })
	for _, line := range kind.setup {
		client.MustDo(t, strings.Fields(line)...)
	}
	if kind.blocking != "" {
		if err := client.Send(strings.Fields(kind.blocking)...); err != nil {
			t.Fatal(err)
		}
	}
	p := &tap{kind: kind, machine: machine, client: client}
	wg.Go(func() {
		for closed := false; !closed; {
			r, err := client.ReadWithin(time.Hour)
			closed = err != nil
			p.mu.Lock()
			if p.closed = closed; closed {
				p.closedAt = testkit.Now()
			} else if p.got = append(p.got, r); isEvent(r) && string(r.Elems[2].Text) == "+switch-master" {
				p.switchAt = testkit.Now()
			}
			p.mu.Unlock()
		}
	})
	return p
}

func (p *tap) received() (got []testkit.Reply, closed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.got), p.closed
}

func isEvent(r testkit.Reply) bool { return len(r.Elems) == 4 && string(r.Elems[0].Text) == "pmessage" }

// outcome describes what the connection has received, apart from Sentinel events.
func (p *tap) outcome() string {
	got, closed := p.received()
	var parts []string
	for _, r := range slices.DeleteFunc(got, isEvent) {
		parts = append(parts, r.String())
	}
	if closed {
		parts = append(parts, "closed")
	}
	return strings.Join(parts, ", ")
}

// failoverRecording observes one failover on every kind of connection to every machine.
type failoverRecording struct {
	system *deployment.System
	taps   []*tap
	roles  []string // by machine
}

// recordFailover returns the transcript of a crash or of SENTINEL FAILOVER, up to the point where
// the old master is a healthy replica. Each line has the form "subject: observation".
func recordFailover(t *testing.T, s *deployment.System, crash bool) []string {
	t.Helper()
	old := s.WaitHealthy(t)
	r := &failoverRecording{system: s, roles: []string{otherReplica, otherReplica, otherReplica}}
	r.connect(t, old)
	if crash {
		s.Machines[old].Kill()
	} else {
		s.Failover(t)
	}
	next := s.WaitMaster(t, old)
	r.roles[old], r.roles[next] = oldMaster, promoted
	if crash {
		r.awaitEvent(t, "+sdown slave OLD")
		s.Machines[old].Start()
	}
	s.WaitHealthy(t)
	r.awaitEvent(t, "+role-change slave OLD")
	r.awaitDrained(t, old)
	r.probe(t, s.Machines[next])

	return r.transcript()
}

// awaitDrained waits until a machine has closed all connections to its data port.
func (r *failoverRecording) awaitDrained(t *testing.T, machine int) {
	t.Helper()
	for _, p := range r.taps {
		if p.machine == machine && !p.kind.sentinel {
			testkit.Eventually(t, harness.Timeout, "the old master disconnects its clients", func() error {
				_, closed := p.received()
				return testkit.Check(closed, "still connected: %s", p.kind.name)
			})
		}
	}
}

func (r *failoverRecording) transcript() (lines []string) {
	for _, role := range []string{oldMaster, promoted, otherReplica} {
		for _, p := range r.taps {
			if r.roles[p.machine] == role {
				lines = append(lines, fmt.Sprintf("%s, %s: %s", role, p.kind.name, p.outcome()))
			}
		}
	}
	leader, events := r.events()
	for _, role := range []string{oldMaster, promoted} {
		idle := r.taps[slices.IndexFunc(r.taps, func(p *tap) bool { return r.roles[p.machine] == role })]
		order := "after"
		if closed, _ := idle.times(); closed != 0 {
			if _, switched := leader.times(); closed < switched {
				order = "before"
			}
			lines = append(lines, fmt.Sprintf("order: the %s closes idle connections %s +switch-master", role, order))
		}
	}
	// Sentinel checks other Sentinels independently of a failover, so these events have no fixed
	// position. Any one Sentinel converts the old master, which is not always the leader.
	var unordered []string
	for _, event := range events {
		switch line := "event: " + event; {
		case slices.Contains(lines, line), strings.HasPrefix(event, "+convert-to-slave"):
		case strings.Contains(event, "sdown sentinel"):
			unordered = append(unordered, line)
		default:
			lines = append(lines, line)
		}
	}
	return append(lines, unordered...)
}

func (p *tap) times() (closed, switched time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closedAt, p.switchAt
}

func mustQuery(t *testing.T, m *deployment.Machine, line string) testkit.Reply {
	t.Helper()
	r, err := m.Query(strings.Fields(line)...)
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return r
}

func (r *failoverRecording) connect(t *testing.T, master int) {
	t.Helper()
	mustQuery(t, r.system.Machines[master], "XGROUP CREATE stream g $ MKSTREAM")
	for i, m := range r.system.Machines {
		blocked := 0
		for _, kind := range connectionKinds {
			if kind.master && i != master {
				continue
			}
			r.taps = append(r.taps, openTap(t, r.system, i, kind))
			if kind.blocking != "" {
				blocked++
			}
		}
		testkit.Eventually(t, harness.Timeout, "the commands are blocked", func() error {
			got := testkit.ParseInfo(string(mustQuery(t, m, "INFO clients").Text))["blocked_clients"]
			return testkit.Check(got == fmt.Sprint(blocked), "%s of %d", got, blocked)
		})
	}
}

// probe makes every connection that is still open receive something. Nodes whose role has changed
// may let a transaction finish first, so probe waits a limited time for their connections to close.
func (r *failoverRecording) probe(t *testing.T, master *deployment.Machine) {
	t.Helper()
	ctx, cancel := harness.WithTimeout(t, harness.Timeout)
	defer cancel()
	_ = testkit.Poll(ctx, func() error {
		return r.checkTaps(func(p *tap) bool {
			_, closed := p.received()
			return closed || p.kind.sentinel || r.roles[p.machine] == otherReplica
		})
	})
	for _, line := range []string{"PUBLISH news hello", "SET cached 1", "XADD stream 1-1 a b"} {
		mustQuery(t, master, line)
	}
	for _, p := range r.taps {
		if p.kind.probe != "" {
			_ = p.client.Send(p.kind.probe) // fails if the connection is closed
		}
	}
	testkit.Eventually(t, harness.Timeout, "every connection is closed or served", func() error {
		return r.checkTaps(func(p *tap) bool { return p.outcome() != "" })
	})
}

func (r *failoverRecording) checkTaps(ok func(*tap) bool) error {
	var errs []error
	for _, p := range r.taps {
		errs = append(errs, testkit.Check(ok(p), "%s, %s", r.roles[p.machine], p.kind.name))
	}
	return errors.Join(errs...)
}

// awaitEvent waits for an event that starts with prefix.
func (r *failoverRecording) awaitEvent(t *testing.T, prefix string) {
	t.Helper()
	testkit.Eventually(t, deployment.HealthyTimeout, prefix, func() error {
		_, events := r.events()
		found := slices.ContainsFunc(events, func(event string) bool { return strings.HasPrefix(event, prefix) })
		return testkit.Check(found, "got %q", events)
	})
}

// variableText matches the parts of events that differ between runs: run IDs, epochs and votes.
var variableText = regexp.MustCompile(`\b[0-9a-f]{40}\b|\b\d+\b`)

// events returns the subscriber of the Sentinel that led the failover, and its events with names
// for the addresses. Every Holdfast node publishes a leader's events.
func (r *failoverRecording) events() (leader *tap, its []string) {
	var pairs []string
	for i, m := range r.system.Machines {
		name := map[string]string{oldMaster: "OLD", promoted: "NEW", otherReplica: "OTHER"}[r.roles[i]]
		for _, addr := range []string{m.Data, m.Sentinel} {
			host, port, _ := net.SplitHostPort(addr)
			pairs = append(pairs, addr+" "+host+" "+port, name, host+" "+port, name)
		}
	}
	names := strings.NewReplacer(pairs...)
	for _, p := range r.taps {
		got, _ := p.received()
		var events []string
		for _, m := range got {
			if isEvent(m) {
				text := names.Replace(string(m.Elems[2].Text) + " " + string(m.Elems[3].Text))
				events = append(events, variableText.ReplaceAllString(text, "?"))
			}
		}
		if slices.Contains(events, "+promoted-slave slave NEW @ mymaster OLD") {
			return p, events
		}
	}
	return nil, nil
}
