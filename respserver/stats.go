package respserver

import (
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/frontend/activity"
	"github.com/holdfast/holdfast/internal/frontend/infoapi"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/crash"
)

// Stats returns the current statistics.
func (s *Server) Stats() activity.Stats {
	st, all := s.activity.Stats(), s.clientStats()
	st.Connected, st.Blocked, st.PubSub, st.MaxClients = all.connected, all.blocked, all.pubSub, s.runtimeConfig().MaxClients
	st.Buffers = activity.BufferStats{Pending: s.outputs.Pending(), Requests: s.limits.requests.Load(), MaxInput: all.input, MaxOutput: all.output}
	st.Net.Out, st.Tracking = s.outputs.Sent(), s.tracking.Stats()
	return st
}

// Reporter returns the source of the server's INFO and metrics.
func (s *Server) Reporter() *infoapi.Reporter { return &s.apis.info }

// RecordScriptCall records a command called by a client's script. reader is the client ID if the
// script's reads are tracked, and 0 otherwise. It is safe for concurrent use.
func (s *Server) RecordScriptCall(reader int64, c *command.Call, reply resp.Value, work int64) {
	if reader != 0 && !c.Rejected {
		rememberCall(s.tracking, reader, c)
	}
	s.activity.RecordScriptCall(c, reply, work)
}

// RecordScriptDenial adds an ACL LOG entry for a script that called a forbidden command. origin is
// the ID of the script's client, or 0 if another node forwarded the script. It is safe for
// concurrent use.
func (s *Server) RecordScriptDenial(origin int64, c *command.Call, why acl.Denial, object []byte) {
	var by aclapi.Client
	if local := s.client(origin); local != nil {
		by = local
	}
	s.apis.acl.Log.Add(by, aclapi.InScript, aclapi.Denied(c.User, c.Spec, why, object))
}

type clientStats struct {
	tick                       int64 // tick at which the statistics were collected
	connected, blocked, pubSub int
	input, output              int64
}

// minClientsForCache is the number of clients at which the result of clientStats starts being
// cached for a tick. This matters after a failover, when all clients reconnect at once and some
// libraries start by sending INFO.
const minClientsForCache = 500

// clientStats aggregates statistics over all clients. The result may be up to one tick old.
func (s *Server) clientStats() *clientStats {
	all := &clientStats{tick: s.tick.Load()}
	if last := s.lastStats.Load(); last != nil && last.tick == all.tick && last.connected >= minClientsForCache {
		return last
	}
	for _, c := range s.clients() {
		if c.info.psync.Load() != nil {
			continue // like Redis, do not count replicas as clients
		}
		all.connected++
		if c.lc.is(stateBlocked) {
			all.blocked++
		}
		if c.info.subscribed() {
			all.pubSub++
		}
		u := c.info.attrs().usage
		all.input, all.output = max(all.input, u.input()), max(all.output, c.out.Pending())
	}
	s.lastStats.Store(all)
	return all
}

func (s *Server) recordPanic(c *command.Call) {
	s.activity.Count.Panics.Add(1)
	s.cfg.Log.Error("read command panicked", "cmd", c.Spec.FullName(), "location", crash.Location())
}

// count records an executed command; share is its portion of the segment's time. If the command may
// have been slow, the caller must also pass it to Recorder.RecordSlow.
func (c *client) count(q *call, reply resp.Value, share time.Duration) {
	if c.record.Monitored() && !q.monitored {
		c.record.Monitor(q.entry.stats, &q.Call)
	}
	c.record.Count(q.entry.stats, reply, share)
}

// countSingle records a command that ran outside a segment.
func (c *client) countSingle(q *call, reply resp.Value, elapsed time.Duration) {
	c.count(q, reply, elapsed)
	c.audit(q, reply, c.via())
	c.record.Flush()
	if elapsed >= c.record.SlowThreshold {
		c.record.RecordSlow(q.entry.stats, &q.Call, &activity.Breakdown{Running: elapsed})
	}
}
