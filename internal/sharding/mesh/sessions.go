package mesh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/session"
	"github.com/holdfast/holdfast/store/slotmap"
)

const (
	// No round starts after gatherTimeout, but the last one has lastRoundGrace to finish. Under
	// overload, every round would otherwise get its turn just in time to be canceled.
	gatherTimeout  = 2 * time.Second
	lastRoundGrace = 500 * time.Millisecond
	// The delay between rounds grows, because every round of a revocation writes to every log.
	minGatherDelay = 20 * time.Millisecond
	maxGatherDelay = 300 * time.Millisecond
)

// part is one shard's answer to SHARD LIST or SHARD REVOKE.
type part struct {
	shard  string
	slots  slotmap.Set // served when the command executed
	target string      // of the migration in progress at that time
	reply  resp.Value
	err    error
}

// Gather executes a valid call of SESSION LIST or SESSION REVOKE by user u on all shards. It
// repeats the call until the answers from a single round cover all slots, so a session cannot
// escape by migrating. After gatherTimeout, the reply is an error, although some sessions may have
// been ended.
func (m *Mesh) Gather(ctx context.Context, c *command.Call, u *acl.User) resp.Value {
	if m.SlotMap().Offline() {
		return resp.Err(resp.ErrSlotUnserved)
	}
	if err := c.CheckSessionAccess(u, m.cfg.Store.Policies()); err != nil {
		return resp.Err(err)
	}
	request := []string{"SHARD"}
	for _, arg := range c.Args[1:] {
		request = append(request, string(arg))
	}

	ctx, cancel := context.WithTimeout(ctx, gatherTimeout+lastRoundGrace)
	defer cancel()
	starting, stopStarting := context.WithTimeout(ctx, gatherTimeout)
	defer stopStarting()

	var ended int64
	for problem, delay := "", minGatherDelay; ; delay = min(2*delay, maxGatherDelay) {
		parts := m.askAll(ctx, request, starting.Done())
		ended += sum(parts, "ended")
		switch missing := describeMissing(parts); {
		case missing == "" && c.Spec.IsWrite():
			return mergeRevocations(parts, ended)
		case missing == "":
			return mergeLists(parts)
		case starting.Err() == nil || problem == "": // a round that was cut short blames healthy shards
			problem = missing
		}
		if !clock.Sleep(starting, delay) {
			return resp.Err(resp.Incomplete(c.Spec.IsWrite(), problem))
		}
	}
}

// askAll executes one round, unless giveUp is closed while the round is waiting for its turn.
func (m *Mesh) askAll(ctx context.Context, request []string, giveUp <-chan struct{}) []part {
	s := m.SlotMap()
	parts := make([]part, len(s.Peers)+1)
	own := &parts[len(s.Peers)]
	*own = part{shard: s.ID, err: errors.New("too many concurrent requests")}
	select {
	case m.conns.turns <- struct{}{}:
		defer func() { <-m.conns.turns }()
	case <-giveUp:
		return parts[len(s.Peers):]
	}

	var asking sync.WaitGroup
	defer asking.Wait()
	for i := range s.Peers {
		p := &s.Peers[i]
		if parts[i] = (part{shard: p.ID, err: m.statusOf(p).err}); parts[i].err == nil {
			asking.Go(func() { parts[i].err = m.ask(ctx, &parts[i], m.MasterOf(p), p.Cluster, request) })
		}
	}
	if r := m.report.Load(); r == nil || r.Master == "" {
		own.err = ErrNoMaster
	} else {
		own.err = m.ask(ctx, own, m.server(&r.MasterNode().Node), r.Cluster, request)
	}
	return parts
}

// ask sends the request to the master of the given cluster, and stores the answer in p.
func (m *Mesh) ask(ctx context.Context, p *part, master *respclient.Server, cluster string, request []string) error {
	reply, err := m.conns.do(ctx, master, request)
	fields := reply.Elems()
	switch {
	case err != nil || len(fields) != 4:
		return cmp.Or(err, errBadReply)
	case string(fields[0].Bytes()) != cluster:
		return resp.ErrWrongCluster
	}
	p.target, p.reply = string(fields[2].Bytes()), fields[3]
	return p.slots.UnmarshalText(fields[1].Bytes())
}

// describeMissing returns "" if the answers are complete, and otherwise says what is missing.
func describeMissing(parts []part) string {
	missing := slotmap.All()
	var reasons []string
	for i := range parts {
		switch p := &parts[i]; {
		case p.err != nil:
			reasons = append(reasons, fmt.Sprintf("shard %s: %v", p.shard, p.err))
		// A migration copies blocks when it starts, so its target must receive later ones directly.
		case p.target == "" || slices.ContainsFunc(parts, func(t part) bool { return t.shard == p.target && t.err == nil }):
			missing = missing.Minus(p.slots)
		}
	}
	if missing.IsZero() {
		return ""
	}
	return strings.Join(append([]string{fmt.Sprintf("no answer for %d slots", missing.Len())}, reasons...), "; ")
}

func sum(parts []part, name string) (total int64) {
	for i := range parts {
		total += parts[i].reply.Field(name).Int64()
	}
	return total
}

// mergeRevocations returns the reply to SESSION REVOKE, given the last round's answers and the
// number of sessions that all rounds have ended. It is certain only if every shard is.
func mergeRevocations(parts []part, ended int64) resp.Value {
	result := session.RevocationResult{
		Ended:      ended,
		Remaining:  sum(parts, "remaining"),
		Unreadable: sum(parts, "unreadable"),
		Certain:    true,
	}
	for i := range parts {
		// A shard that failed to answer serves no slots, or the round would have been repeated.
		if parts[i].err == nil && parts[i].reply.Field("certain").Int64() != 1 {
			result.Certain = false
		}
	}
	return command.RevokeReply(result, command.SupportedLevel())
}

// mergeLists returns the oldest sessions of all shards. Two shards may list a migrating session.
func mergeLists(parts []part) resp.Value {
	var list []resp.Value
	seen := map[string]bool{}
	for i := range parts {
		for _, s := range parts[i].reply.Elems() {
			if id := string(s.Field("id").Bytes()); !seen[id] && len(s.Elems())%2 == 0 {
				seen[id], list = true, append(list, resp.Map(s.Elems()...))
			}
		}
	}
	slices.SortStableFunc(list, func(a, b resp.Value) int { return cmp.Compare(a.Field("since").Int64(), b.Field("since").Int64()) })
	return resp.Array(list[:min(len(list), session.MaxBatch)]...)
}

const (
	maxRequests = 32 // concurrent rounds, and therefore connections to each master
	maxIdle     = 10 * time.Second
)

// pool reuses connections to the shards' masters.
type pool struct {
	turns chan struct{} // holds one value for each round in progress
	mu    sync.Mutex    // guards idle
	idle  []idleConn    // oldest first
}

type idleConn struct {
	*respclient.Client
	addr  string
	since time.Duration // clock.Mono
}

func (p *pool) do(ctx context.Context, server *respclient.Server, request []string) (reply resp.Value, err error) {
	c := p.take(func(c idleConn) bool { return c.addr == server.Addr })
	if c == nil {
		if c, err = server.Connect(ctx); err != nil {
			return reply, err
		}
	}
	if reply, err = c.Do(ctx, request...); err != nil && !respclient.IsReply(err) {
		_ = c.Close() // the first error takes precedence
		return reply, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, idleConn{c, server.Addr, clock.Mono()})
	return reply, err
}

// take removes a matching connection from the pool, or returns nil.
func (p *pool) take(match func(c idleConn) bool) (c *respclient.Client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.IndexFunc(p.idle, match); i >= 0 {
		c = p.idle[i].Client
		p.idle = slices.Delete(p.idle, i, i+1)
	}
	return c
}

func (p *pool) closeIdle(age time.Duration) {
	old := func(c idleConn) bool { return clock.Mono()-c.since >= age }
	for c := p.take(old); c != nil; c = p.take(old) {
		_ = c.Close() // nothing is in flight
	}
}
