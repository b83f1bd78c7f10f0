package adminapi

import (
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/redisconf"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

func (a api) raftSpec() *command.Spec {
	snapshot := nodeSpec("snapshot", 2, "", "Takes a snapshot and compacts the log.",
		func(c Conn, _ [][]byte) resp.Value { return c.Save() })
	snapshot.Complexity = "O(N) where N is the total number of keys in all databases"
	secret := nodeSpec("secret", -2, "[secret [MEMBERS id [id ...]]]",
		"Changes the cluster secret to the given value, or to the configured one if none is given. "+
			"With MEMBERS, fails if the cluster has any other member.",
		a.withMembers(a.raftSecret))
	secret.Flags |= command.FlagSkipMonitor | command.FlagSkipSlowlog
	digest := nodeSpec("digest", 2, "", "Checks that all nodes held the same data at the last checkpoint by comparing their digests.", a.raftDigest)
	digest.Flags &^= command.FlagNoMulti
	return container("raft", "A container for Raft cluster commands.",
		nodeSpec("status", -2, "[JSON]", "Returns the node's Raft status, or the status of all nodes as JSON.",
			a.withMembers(a.raftStatus)).Unaudited(),
		nodeSpec("members", 2, "", "Lists the cluster members.", a.withMembers(a.raftMembers)).Unaudited(),
		durable(nodeSpec("remove", 3, "id", "Removes a node from the cluster.", a.withMembers(a.raftRemove))).DescribedBy(command.DescribeArguments),
		nodeSpec("transfer", -2, "[id]", "Transfers the master role to another node.", a.withMembers(a.raftTransfer)).DescribedBy(command.DescribeArguments),
		durable(nodeSpec("read", -3, "<index | STATE offset>", "Returns a chunk of the Raft log or of a new snapshot. Used for backups.", a.raftRead)).DescribedBy(describeRead),
		durable(nodeSpec("skip", -3, "request [WITHOUT id [id ...]]", "Skips a request that causes every node to crash.", a.raftSkip)).DescribedBy(command.DescribeArguments),
		durable(secret), snapshot, digest.Unaudited(),
	)
}

func (a api) withMembers(h handler) handler {
	return func(c Conn, args [][]byte) resp.Value {
		if a.cfg.Members == nil {
			return resp.Err(resp.ErrInternal)
		}
		return h(c, args)
	}
}

func (a api) raftStatus(c Conn, args [][]byte) resp.Value {
	switch {
	case len(args) > 3:
		return resp.Err(resp.Arity("raft|status"))
	case len(args) == 3 && !command.IsKeyword(args[2], "JSON"):
		return resp.Err(resp.ErrSyntax)
	case len(args) == 3:
		return resp.Bulk(a.cfg.StatusJSON(c.Context()))
	}
	return statusReply(a.cfg.Members.Status())
}

func (a api) raftMembers(Conn, [][]byte) resp.Value {
	return resp.ArrayOf(a.cfg.Members.Members(), func(m MemberState) resp.Value {
		return resp.Map(
			resp.BulkString("id"), resp.BulkString(m.ID),
			resp.BulkString("addr"), resp.BulkString(m.Addr),
			resp.BulkString("role"), resp.BulkString(m.Role),
			resp.BulkString("self"), resp.BulkString(redisconf.FormatBool(m.Self)),
			resp.BulkString("contact"), resp.BulkString(redisconf.FormatBool(m.Contact)),
			resp.BulkString("last-contact-ms"), resp.Int(m.Age),
			resp.BulkString("applied"), resp.Int(int64(m.Applied)),
			resp.BulkString("acked"), resp.Int(int64(m.Acked)),
		)
	})
}

func (a api) raftRemove(c Conn, args [][]byte) resp.Value {
	// A master hands over leadership before it is removed.
	release := c.KeepDuringHandover()
	defer release()
	return changeReply(c, a.cfg.Members.Remove(c.Context(), string(args[2])))
}

// optionalArg returns the single optional argument of a subcommand, or "" if it is absent.
func optionalArg(name string, args [][]byte) (string, error) {
	switch {
	case len(args) > 3:
		return "", resp.Arity(name)
	case len(args) == 3:
		return string(args[2]), nil
	}
	return "", nil
}

// raftTransfer implements RAFT TRANSFER. The caller's connection is closed after the reply, like
// all other connections to the old master.
func (a api) raftTransfer(c Conn, args [][]byte) resp.Value {
	id, err := optionalArg("raft|transfer", args)
	if err != nil {
		return resp.Err(err)
	}
	return changeReply(c, a.cfg.Members.Transfer(c.Context(), id))
}

func (a api) raftSkip(c Conn, args [][]byte) resp.Value {
	if a.cfg.Skip == nil {
		return resp.Err(resp.ErrInternal)
	}
	var without []string
	if len(args) > 3 {
		if len(args) == 4 || !command.IsKeyword(args[3], "WITHOUT") {
			return resp.Err(resp.ErrSyntax)
		}
		for _, id := range args[4:] {
			without = append(without, string(id))
		}
	}
	return changeReply(c, a.cfg.Skip(c.Context(), string(args[2]), without))
}

func (a api) raftSecret(c Conn, args [][]byte) resp.Value {
	var trusted []string
	if len(args) > 4 && strings.EqualFold(string(args[3]), "members") {
		for _, id := range args[4:] {
			trusted = append(trusted, string(id))
		}
		args = args[:3]
	}

	secret, err := optionalArg("raft|secret", args)
	if err != nil {
		return resp.Err(err)
	}
	pending, err := a.cfg.Members.ChangeSecret(c.Context(), secret, trusted...)
	if err == nil && len(pending) > 0 {
		return resp.Simple("OK, but the old secret stays valid until these nodes have the new one: " + strings.Join(pending, ", "))
	}
	return changeReply(c, err)
}
