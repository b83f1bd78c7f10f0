package adminapi

import (
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// FailoverRequest holds the arguments of FAILOVER.
type FailoverRequest struct {
	Host    string // data port address of the target node; empty for any node
	Port    int
	Timeout time.Duration // how long the target may take to start its election; 0 for the default
	Abort   bool
}

type failoverArgs struct {
	FailoverRequest
	to, force bool
}

// parseFailover parses the options of FAILOVER. Each may appear once, in any order. ABORT cannot be
// combined with other options.
func parseFailover(args [][]byte) (f failoverArgs, err error) {
	for i := 0; i < len(args); i++ {
		more := len(args) - i - 1
		switch option := strings.ToUpper(string(args[i])); {
		case option == "ABORT" && len(args) == 1:
			f.Abort = true
		case option == "TIMEOUT" && more >= 1 && f.Timeout == 0:
			i++
			ms, err := resp.ParseInt(args[i])
			switch {
			case err != nil:
				return f, err
			case ms <= 0:
				return f, resp.ErrFailoverTimeout
			}
			f.Timeout = time.Duration(min(ms, int64(maxFailoverTimeout/time.Millisecond))) * time.Millisecond
		case option == "TO" && more >= 2 && !f.to:
			port, err := resp.ParseInt(args[i+2])
			if err != nil {
				return f, err
			}
			f.to, f.Host, f.Port = true, string(args[i+1]), int(port)
			i += 2
		case option == "FORCE" && !f.force:
			f.force = true
		default:
			return f, resp.ErrSyntax
		}
	}
	return f, nil
}

const maxFailoverTimeout = time.Hour

// failover starts or aborts a handover. FORCE has no effect, because Raft never elects a node whose
// log is incomplete.
func (a api) failover(_ command.Conn, args [][]byte) resp.Value {
	f, err := parseFailover(args[1:])
	switch {
	case err != nil:
		return resp.Err(err)
	case a.cfg.Failover == nil && f.Abort:
		return resp.Err(resp.ErrNoFailover)
	case a.cfg.Failover == nil:
		return resp.Err(resp.ErrFailoverNoReplicas)
	case f.force && (f.Timeout == 0 || !f.to):
		return resp.Err(resp.ErrFailoverForce)
	}
	return resp.ErrOr(a.cfg.Failover(f.FailoverRequest), resp.OK)
}

func (a api) failoverSpec() *command.Spec {
	return &command.Spec{
		Name: "failover", Arity: -1, Flags: adminFlags, Since: "6.2.0", Group: "server", Complexity: "O(1)",
		Syntax:  "[TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]",
		Summary: "Starts a coordinated handover of the master role to another node.", Do: command.Locally(a.failover),
		Audit: command.Audit{Describe: command.DescribeArguments},
	}
}
