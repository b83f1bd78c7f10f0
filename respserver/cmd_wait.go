package respserver

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func waitSpecs() []*command.Spec {
	base := func(name string, arity int, since string, do handler) *command.Spec {
		s := command.LocalSpec(name, arity, 0, since, do)
		s.Group = "generic"
		s.Tips = []string{"request_policy:all_shards", "response_policy:agg_min"}
		return s
	}
	replicas := base("wait", 3, "3.0.0", waitCommand).WithDocs("numreplicas timeout",
		"Blocks until replicas have acknowledged the connection's writes.")
	replicas.Do.InScript = waitInScript
	logs := base("waitaof", 4, "7.2.0", waitAOF).WithDocs("numlocal numreplicas timeout",
		"Blocks until the connection's writes are on disk locally and on replicas.")
	logs.Newer = true
	logs.Flags |= command.FlagNoScript | command.FlagDurable
	return []*command.Spec{replicas, logs}
}

// WAIT polls for acknowledgments with backoff: often at first, because most replicas respond
// promptly, and then less often, because thousands of clients may be waiting for a failed replica.
const (
	minPollInterval  = 200 * time.Microsecond
	waitPoll         = 5 * time.Millisecond
	maxPollInterval  = time.Second
	pollDelayDivisor = 16 // the poll interval may grow to 1/16 of the time waited so far

	minQueryTimeout = 250 * time.Millisecond
)

func nextPoll(interval, waited time.Duration) time.Duration {
	return min(2*interval, max(waitPoll, waited/pollDelayDivisor), maxPollInterval)
}

// waitCommand implements WAIT. All of the connection's writes have already completed, so it is
// enough to wait for replicas to acknowledge the node's applied index.
func waitCommand(c *client, args [][]byte) resp.Value {
	want, err := resp.ParseInt(args[1])
	if err != nil {
		return resp.Err(err)
	}
	n, err := waitFor(c, want, args[2], resp.ErrWaitReplica)
	return c.waitReply(err, resp.Int(n))
}

// waitReply returns the reply to WAIT or WAITAOF. As with other blocking commands, there is none if
// the connection closes during the wait, so that libraries retry instead of reporting an error.
// A drain is the exception: without a reply, Redisson would also repeat the preceding write.
func (c *client) waitReply(err error, reply resp.Value) resp.Value {
	if c.lc.closing && !c.lc.draining.Load() {
		return resp.None
	}
	return resp.ErrOr(err, reply)
}

// waitInScript implements WAIT in a script, where it does not block. It reports no replicas,
// because every node must compute the same reply.
func waitInScript(_ *store.Reader, args [][]byte) resp.Value {
	_, errCount := resp.ParseInt(args[1])
	_, errTimeout := resp.ParseTimeout(args[2])
	return resp.ErrOr(cmp.Or(errCount, errTimeout), resp.Zero)
}

// waitAOF implements WAITAOF. Every acknowledgment, including the local one, implies an fsync.
func waitAOF(c *client, args [][]byte) resp.Value {
	local, err := resp.ParseInt(args[1])
	if err != nil {
		return resp.Err(err)
	}
	if local < 0 || local > 1 {
		return resp.Err(resp.ErrNotZeroOrOne)
	}
	want, err := resp.ParseInt(args[2])
	switch {
	case err != nil:
		return resp.Err(err)
	case want < 0:
		return resp.Err(resp.ErrNotPositive)
	}
	n, err := waitFor(c, want, args[3], resp.ErrWaitAOFReplica)
	return c.waitReply(err, resp.Array(resp.One, resp.Int(n)))
}

// writtenIndex returns a log index that covers all completed writes, whether they were executed on
// this node or forwarded.
func (s *Server) writtenIndex() uint64 {
	index := s.cfg.Replication.Index()
	if s.cfg.Forwarder != nil {
		index = max(index, s.cfg.Forwarder.Written())
	}
	return index
}

// ackCount returns the number of replicas that have acknowledged the given index. It uses the
// current role, because the master may have changed since the write. Any other node queries the
// master and returns 0 if the query fails.
func (s *Server) ackCount(ctx context.Context, index uint64) int64 {
	if s.cfg.Forwarder == nil || s.cfg.Roles.Role().Master {
		return s.cfg.Replication.CountAcked(index)
	}

	n, err := s.cfg.Forwarder.Acknowledged(ctx, index)
	if err != nil {
		return 0
	}
	return n
}

func waitFor(c *client, want int64, timeout []byte, notMaster error) (n int64, rejection error) {
	d, err := resp.ParseTimeout(timeout)
	switch {
	case err != nil:
		return 0, err
	case !c.state.role.ActsAsMaster():
		return 0, notMaster
	}
	return awaitReplicas(c, want, d)
}

// awaitReplicas waits until the requested number of replicas have acknowledged the connection's
// writes, or until a nonzero timeout expires. Inside EXEC it does not block.
func awaitReplicas(c *client, want int64, timeout time.Duration) (n int64, rejection error) {
	index := uint64(0) // stays 0 if the client has not written
	if c.seg.wrote {
		index = c.srv.writtenIndex()
	}

	// A query to the master may wait for an election, but gets enough time for one round trip.
	queries := c.lc.ctx
	var expired <-chan time.Time
	if timeout > 0 {
		var cancel context.CancelFunc
		queries, cancel = context.WithTimeout(queries, max(timeout, minQueryTimeout))
		defer cancel()
		expired = time.After(timeout)
	}

	acknowledged := func() int64 { return c.srv.ackCount(queries, index) }
	n = acknowledged()
	if n >= want || c.inExec() {
		return n, nil
	}

	if c.replies.flush() != nil { // do not delay earlier replies
		return n, nil
	}
	c.replies.mu.Unlock() // allow push messages while blocked
	defer c.replies.mu.Lock()
	interval := minPollInterval
	poll := time.NewTimer(interval)
	defer poll.Stop()
	started := now()
	defer func() { c.blockedFor += now() - started }()
	woken, unblocked := c.lc.block()
	defer unblocked()
	for n < want {
		select {
		case <-poll.C:
			n = max(n, acknowledged()) // a new master starts counting from zero
			interval = nextPoll(interval, now()-started)
			poll.Reset(interval)
		case <-expired:
			return n, nil
		case why := <-woken:
			if why == wakeError {
				return n, resp.ErrUnblocked
			}
			c.lc.closing = c.lc.closing || why.closes()
			return n, nil
		case <-c.lc.ctx.Done():
			c.lc.closing = true
			return n, nil
		}
	}
	return n, nil
}
