package respserver

import (
	"context"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

func waitSpecs() []*command.Spec {
	frame := func(name string, arity int, since string, do body) *command.Spec {
		s := serverSpec(name, arity, command.FlagNoScript, since, do)
		s.Group = "generic"
		s.Tips = []string{"request_policy:all_shards", "response_policy:agg_min"}
		return s
	}
	replicas := documented(frame("wait", 3, "3.0.0", waitCommand), "numreplicas timeout",
		"Waits until replicas have this connection's writes.")
	logs := documented(frame("waitaof", 4, "7.2.0", waitAOF), "numlocal numreplicas timeout",
		"Waits until this connection's writes are on disk here and on replicas.")
	logs.Newer = true
	return []*command.Spec{replicas, logs}
}

// WAIT asks what the replicas have acknowledged: soon at first, since most follow within a moment,
// and then less and less often. If a replica is down, thousands of clients may wait for it.
const (
	firstPoll = 200 * time.Microsecond
	waitPoll  = 5 * time.Millisecond
	lastPoll  = time.Second
	lateBy    = 16 // a reply comes at most this part of the wait too late
)

// nextPoll is the pause before the next question of a client that has waited for some time. The last pause
// was every.
func nextPoll(every, waited time.Duration) time.Duration {
	return min(2*every, max(waitPoll, waited/lateBy), lastPoll)
}

// parseTimeout reads a timeout in ms, 0 for ever.
func parseTimeout(arg []byte) (time.Duration, error) {
	ms, err := resp.ParseInt(arg)
	switch {
	case err != nil || ms > int64(1<<62/time.Millisecond):
		return 0, resp.ErrTimeout
	case ms < 0:
		return 0, resp.ErrTimeoutSign
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// waitCommand answers how many replicas have acknowledged everything that this connection has
// written. It waits for the log index that this node has reached. That covers the connection's
// writes, since all of them were answered.
func waitCommand(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	want, err := resp.ParseInt(args[1])
	if err != nil {
		return resp.Err(err)
	}
	n, err := waitFor(c, want, args[2], resp.ErrWaitReplica)
	if err != nil {
		return resp.Err(err)
	}
	return resp.Int(n)
}

// waitAOF is WAIT for logs that are fsynced. Here every acknowledgement means that, this node's
// included.
func waitAOF(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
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
	if err != nil {
		return resp.Err(err)
	}
	return resp.Array(resp.One, resp.Int(n))
}

// written is a log index that covers all writes of a client with the given role that were answered.
func (s *Server) written(role *Role) (index uint64) {
	if s.cfg.Replication != nil {
		index = s.cfg.Replication.Index()
	}
	if role.Forward {
		index = max(index, s.cfg.Passed.Written())
	}
	return index
}

// acknowledged is the number of replicas whose log has reached index. If this node forwards, the
// master says so; it is 0 if the master does not answer.
func (s *Server) acknowledged(ctx context.Context, role *Role, index uint64) (n int64) {
	if role.Forward {
		n, err := s.cfg.Passed.Acknowledged(ctx, index)
		if err != nil {
			return 0
		}
		return n
	}
	for _, p := range s.replicas() {
		if p.Acked >= index {
			n++
		}
	}
	return n
}

// waitFor is awaitReplicas with a timeout as the client gave it. A replica refuses with notMaster.
func waitFor(c *client, want int64, timeout []byte, notMaster error) (n int64, refusal error) {
	bound, err := parseTimeout(timeout)
	switch {
	case err != nil:
		return 0, err
	case !c.state.role.serves():
		return 0, notMaster
	}
	return awaitReplicas(c, want, bound)
}

// awaitReplicas waits until want replicas have acknowledged the connection's writes, but no longer
// than timeout, 0 for ever. Inside EXEC it does not wait.
func awaitReplicas(c *client, want int64, timeout time.Duration) (n int64, refusal error) {
	index := uint64(0) // it has written nothing
	if c.seg.wrote {
		index = c.srv.written(&c.state.role)
	}
	acknowledged := func() int64 { return c.srv.acknowledged(c.life.ctx, &c.state.role, index) }
	if n = acknowledged(); n >= want || c.inExec() {
		return n, nil
	}
	var expired <-chan time.Time
	if timeout > 0 {
		t := time.NewTimer(timeout)
		defer t.Stop()
		expired = t.C
	}
	if c.replies.flush() != nil { // what was answered before need not wait
		return n, nil
	}
	c.replies.turn.Unlock() // messages are sent meanwhile
	defer c.replies.turn.Lock()
	every := firstPoll
	poll := time.NewTimer(every)
	defer poll.Stop()
	began := now()
	defer func() { c.idled += now() - began }()
	woken, unblocked := c.life.block()
	defer unblocked()
	for n < want {
		select {
		case <-poll.C:
			n = acknowledged()
			every = nextPoll(every, now()-began)
			poll.Reset(every)
		case <-expired:
			return n, nil
		case why := <-woken:
			c.life.ending = c.life.ending || why.ends()
			return n, why.reply()
		case <-c.life.ctx.Done():
			return n, resp.ErrForceUnblocked
		}
	}
	return n, nil
}

// reply is what a command that was woken answers, nil to answer as if its time was up.
func (w wakeup) reply() error {
	switch w {
	case wakeTimeout:
		return nil
	case wakeError:
		return resp.ErrUnblocked
	default:
		return resp.ErrForceUnblocked
	}
}
