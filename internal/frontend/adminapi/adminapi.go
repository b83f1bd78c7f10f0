// Package adminapi implements the operator commands of the data port: RAFT, IMPORT, STANDBY and
// FAILOVER. It parses arguments and formats replies, and delegates the work to the interfaces in
// Config. It does not depend on the server.
//
// An error returned by any of these interfaces is sent to the client with the prefix "ERR ", unless
// it is a resp.Error. A warning is an optional sentence that is appended to the OK reply.
package adminapi

import (
	"context"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Config holds the components that execute the commands. If a component is nil, its commands return
// an error.
type Config struct {
	Members Members
	Digests DigestSource
	Backup  BackupSource
	// Importer and Standby are required if Peer is set.
	Peer     Peer
	Importer Importer
	Standby  Standby
	// Failover starts or aborts a handover. It is nil if there is no node to hand over to.
	Failover func(r FailoverRequest) error
	// StatusJSON returns the reply to RAFT STATUS JSON. It may block to query other nodes. It is
	// required if Members is set.
	StatusJSON func(ctx context.Context) []byte
	// Skip implements RAFT SKIP. It does not wait for the members whose IDs are listed in without.
	Skip func(ctx context.Context, request string, without []string) error
}

// Conn is a client connection. The server must pass one to the handlers as their command.Conn.
type Conn interface {
	command.Conn
	// Context is canceled when the connection closes.
	Context() context.Context
	// Outcome converts the result of a change into a reply. If the change is in doubt or was
	// interrupted by ctx, the connection is closed after the reply.
	Outcome(ctx context.Context, err error) resp.Value
	// KeepDuringHandover lets a handover complete without draining this connection. The exemption
	// lasts until the returned function is called.
	KeepDuringHandover() (release func())
	// Save takes a snapshot and returns the reply, like SAVE.
	Save() resp.Value
}

// Pair is a named value in a status reply.
type Pair = config.Setting

// Commands returns the specs of the operator commands. The handlers read cfg on every call, so the
// caller may fill it in after building the command table but before serving clients.
func Commands(cfg *Config) []*command.Spec {
	a := api{cfg}
	return []*command.Spec{a.failoverSpec(), a.raftSpec(), a.importSpec(), a.standbySpec()}
}

type api struct{ cfg *Config }

type handler func(c Conn, args [][]byte) resp.Value

const adminFlags = command.FlagAdmin | command.FlagNoScript | command.FlagStale

// stateSpec returns the spec of a subcommand that depends on the replicated state and is therefore
// rejected while the node is loading.
func stateSpec(name string, arity int, syntax, summary string, h handler) *command.Spec {
	s := command.LocalSpec(name, arity, adminFlags|command.FlagNoMulti, "1.0.0", h).WithDocs(syntax, summary)
	s.Newer, s.PerNode = true, true
	return s
}

// nodeSpec is like stateSpec, but the subcommand is also allowed while the node is loading.
func nodeSpec(name string, arity int, syntax, summary string, h handler) *command.Spec {
	s := stateSpec(name, arity, syntax, summary, h)
	s.Flags |= command.FlagLoading
	return s
}

// durable marks a subcommand as unavailable on an ephemeral node.
func durable(s *command.Spec) *command.Spec {
	s.Flags |= command.FlagDurable
	return s
}

// namesServer marks a subcommand that makes the nodes log in at an address in its arguments.
func namesServer(s *command.Spec) *command.Spec {
	s.NamesServer = command.Always
	return s.DescribedBy(command.DescribeServer)
}

func container(name, summary string, sub ...*command.Spec) *command.Spec {
	s := command.ContainerSpec(name, "1.0.0", "1.0.0", summary, sub...)
	s.Newer, s.Sub[len(sub)].Newer = true, true
	return s
}

func statusReply(pairs []Pair) resp.Value {
	elems := make([]resp.Value, 0, 2*len(pairs))
	for _, p := range pairs {
		elems = append(elems, resp.BulkString(p.Name), resp.BulkString(p.Value))
	}
	return resp.Map(elems...)
}

func changeReply(c Conn, err error) resp.Value { return c.Outcome(c.Context(), err) }

func warningReply(c Conn, warning string, err error) resp.Value {
	if err == nil && warning != "" {
		return resp.Simple("OK, but " + warning)
	}
	return changeReply(c, err)
}
