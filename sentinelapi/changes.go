package sentinelapi

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// changes returns the subcommands that would reconfigure a real Sentinel. A node only ever monitors
// its own cluster, so the subcommands that add or remove a master validate their arguments and then
// fail.
func (a api) changes() []*command.Spec {
	with := func(s *command.Spec, arity int, syntax string) *command.Spec {
		s.Arity, s.Syntax = arity, syntax
		return s
	}
	config := with(a.plain("config", "6.2.0", "O(N) where N is the number of parameters.", "Gets or sets Sentinel configuration parameters.", a.config),
		-3, "<GET parameter [parameter ...] | SET parameter value [parameter value ...]>")
	config.Audit.Skip = func(args [][]byte) bool { return command.IsKeyword(args[2], "GET") }
	return []*command.Spec{
		config.DescribedBy(describeConfig),
		with(a.plain("debug", "7.0.0", "O(N) where N is the number of parameters.", "Lists the cluster's timing parameters, which are read-only.", a.debug),
			-2, "[parameter value [parameter value ...]]").Unaudited(),
		a.failover().DescribedBy(command.DescribeArguments),
		a.plain("flushconfig", "2.8.4", "O(1)", "Has no effect, because the cluster configuration is always persisted.", flushConfig),
		with(a.plain("monitor", "2.8.4", "O(1)", "Not supported: a node monitors only its own cluster.", a.monitor), 6, "name ip port quorum"),
		a.named("remove", "2.8.4", "O(1)", "Not supported: master names are set by the master-name directive.", remove),
		with(a.plain("reset", "2.8.4", "O(N) where N is the number of masters.", "Returns the number of matching master names. Has no other effect.", a.reset), 3, "pattern"),
		with(a.plain("set", "2.8.4", "O(N) where N is the number of options.", "Sets the option values that Sentinel reports for a master.", a.set), -5, "master-name option value [option value ...]").DescribedBy(describeSet),
		with(a.plain("simulate-failure", "3.2.0", "O(1)", "Not supported: failures cannot be simulated.", simulateFailure),
			-3, "<CRASH-AFTER-ELECTION | CRASH-AFTER-PROMOTION | HELP> [CRASH-AFTER-ELECTION] [CRASH-AFTER-PROMOTION] [HELP]"),
	}
}

// trustReporter is implemented by connections that can be trusted to make changes that affect other
// clients. Connections that do not implement it are untrusted.
type trustReporter interface {
	// Trusted reports whether the client is authenticated or local.
	Trusted() bool
}

func trusted(c command.Conn) bool {
	t, ok := c.(trustReporter)
	return ok && t.Trusted()
}

func flushConfig(command.Conn, [][]byte) resp.Value { return resp.OK }

// monitor validates its arguments in the same order as a real Sentinel.
func (a api) monitor(c command.Conn, args [][]byte) resp.Value {
	v := a.view(c)
	quorum, quorumErr := resp.ParseInt(args[5])
	port, portErr := resp.ParseInt(args[4])
	_, hostErr := netip.ParseAddr(string(args[3]))
	switch {
	case quorumErr != nil:
		return resp.Err(resp.ErrMonitorQuorum)
	case portErr != nil:
		return resp.Err(resp.ErrMonitorPort)
	case quorum < 1:
		return resp.Err(resp.ErrMonitorNoQuorum)
	case hostErr != nil:
		return resp.Err(resp.ErrMonitorHost)
	case port < 0 || port > maxPort:
		return resp.Err(resp.ErrMonitorPortRange)
	case slices.Contains(v.Names, string(args[2])):
		return resp.Err(resp.ErrMonitorDuplicate)
	}
	return resp.Err(resp.ErrFixedMaster)
}

func remove(command.Conn, *View) resp.Value { return resp.Err(resp.ErrFixedMaster) }

// patternWork is the work budget for pattern matching. Once it is exhausted, the remaining names
// are treated as not matching.
const patternWork = 1 << 16

func (a api) reset(c command.Conn, args [][]byte) resp.Value {
	v := a.view(c)
	n, work := int64(0), glob.Work(patternWork)
	for _, name := range v.Names {
		if glob.MatchWithin(&work, args[2], name) {
			n++
		}
	}
	return resp.Int(n)
}

func simulateFailure(_ command.Conn, args [][]byte) resp.Value {
	for _, arg := range args[2:] {
		switch strings.ToLower(string(arg)) {
		case "crash-after-election", "crash-after-promotion":
		case "help":
			return resp.Array(resp.BulkString("crash-after-election"), resp.BulkString("crash-after-promotion"))
		default:
			return resp.Err(resp.ErrUnknownFailure)
		}
	}
	return resp.Err(resp.ErrNoSimulation)
}

// timing is a Sentinel timing parameter, in milliseconds.
type timing struct {
	name string
	of   func(v *View) int64
}

// pingsPerElection is the number of peer pings per election timeout.
const pingsPerElection = 4

// timings returns the parameters that SENTINEL DEBUG lists, each mapped to its closest equivalent
// in Holdfast. Parameters for features that Holdfast lacks, such as TILT mode and scripts, are 0.
func timings() []timing {
	ping := func(v *View) int64 { return v.Election / pingsPerElection }
	none := func(*View) int64 { return 0 }
	return []timing{
		{"INFO-PERIOD", ping},
		{"PING-PERIOD", ping},
		{"ASK-PERIOD", ping},
		{"PUBLISH-PERIOD", ping},
		{"DEFAULT-DOWN-AFTER", func(v *View) int64 { return v.DownAfter }},
		{"DEFAULT-FAILOVER-TIMEOUT", func(v *View) int64 { return v.FailoverTimeout }},
		{"TILT-TRIGGER", none},
		{"TILT-PERIOD", none},
		{"SLAVE-RECONF-TIMEOUT", none},
		{"MIN-LINK-RECONNECT-PERIOD", none},
		{"ELECTION-TIMEOUT", func(v *View) int64 { return v.Election }},
		{"SCRIPT-MAX-RUNTIME", none},
		{"SCRIPT-RETRY-DELAY", none},
	}
}

func (a api) debug(c command.Conn, args [][]byte) resp.Value {
	if len(args) > 2 {
		return resp.Err(debugError(args[2:]))
	}
	v := a.view(c)
	var f fields
	for _, t := range timings() {
		f.number(t.name, t.of(&v))
	}
	return resp.Map(f...)
}

// debugError returns the error for the first invalid argument, or ErrFixedTimeouts if all arguments
// are valid.
func debugError(args [][]byte) error {
	for i := 0; i < len(args); i += 2 {
		known := slices.ContainsFunc(timings(), func(t timing) bool {
			return strings.EqualFold(t.name, string(args[i]))
		})
		if !known || i+1 == len(args) {
			return resp.SentinelDebugOption.With(args[i])
		}
		if n, err := resp.ParseInt(args[i+1]); err != nil || n <= 0 {
			return resp.SentinelDebugValue.With(args[i+1], args[i])
		}
	}
	return resp.ErrFixedTimeouts
}

const maxPort = 1<<16 - 1
