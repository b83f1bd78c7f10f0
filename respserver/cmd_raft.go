package respserver

import (
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// operatorSpec is the frame of a subcommand of our own for operators.
func operatorSpec(name string, arity int, syntax, summary string, do body) *command.Spec {
	s := documented(serverSpec(name, arity, flagsAdmin|command.FlagNoMulti, "1.0.0", do), syntax, summary)
	s.Newer, s.PerNode = true, true
	return s
}

// stateSpec is operatorSpec for a command about the replicated state. After its start a node does not answer
// before it knows that.
func stateSpec(name string, arity int, syntax, summary string, do body) *command.Spec {
	s := operatorSpec(name, arity, syntax, summary, do)
	s.Flags &^= command.FlagLoading
	return s
}

// raftSpec is RAFT: commands about the cluster.
func raftSpec() *command.Spec {
	sub := operatorSpec
	changing := func(kind ChangeKind) body {
		return func(conn command.Conn, args [][]byte) resp.Value { return changeMember(conn, kind, args) }
	}
	snapshot := sub("snapshot", 2, "", "Makes a snapshot and cuts the log behind it.", save)
	snapshot.Complexity = "O(N) where N is the total number of keys in all databases"
	secret := sub("secret", -2, "[secret]", "Changes the secret between the nodes, to the configured one if none is given.", raftSecret)
	secret.Flags |= command.FlagSkipMonitor | command.FlagSkipSlowlog
	digest := sub("digest", 2, "", "Compares the states of the nodes at the last checkpoint.", raftDigest)
	digest.Flags = flagsAdmin
	raft := &command.Spec{
		Name: "raft", Arity: -2, Group: "server", Since: "1.0.0", Complexity: dependsOnSubcommand,
		Summary: "Holds the commands about the cluster.", Newer: true,
		Sub: []*command.Spec{
			sub("status", -2, "[JSON]", "Returns this node's part in the cluster, or how all nodes are.", raftStatus),
			sub("members", 2, "", "Returns the nodes of the cluster.", raftMembers),
			sub("add", 4, "id host:port", "Lets a node with an empty directory into the cluster.", changing(AddMember)),
			sub("remove", 3, "id", "Takes a node out of the cluster for good.", changing(RemoveMember)),
			sub("replace", 4, "old new", "Waits until a new node has a vote and removes an old one.", changing(ReplaceMember)),
			sub("demote", 3, "id", "Takes a node's vote away; it still follows.", changing(DemoteMember)),
			sub("promote", 3, "id", "Gives a node that keeps up a vote.", changing(PromoteMember)),
			sub("transfer", -2, "[id]", "Hands the role of the master over to another node.", raftTransfer),
			sub("read", -3, "<index | STATE offset>", "Returns a part of the log, or of a new snapshot, for a backup.", raftRead),
			sub("skip", -3, "request [WITHOUT id [id ...]]", "Skips a request that crashes all nodes.", raftSkip),
			secret, snapshot, digest,
		},
	}
	help := command.HelpSpec(raft, "1.0.0")
	help.Newer = true
	raft.Sub = append(raft.Sub, help)
	return raft
}

func raftStatus(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	members := c.srv.cfg.Members
	switch {
	case members == nil:
		return resp.Err(resp.ErrInternal)
	case len(args) > 3:
		return resp.Err(resp.Arity("raft|status"))
	case len(args) == 3 && !strings.EqualFold(string(args[2]), "json"):
		return resp.Err(resp.ErrSyntax)
	case len(args) == 3:
		return resp.Bulk(c.srv.cfg.Status(c.life.ctx))
	}
	var pairs []resp.Value
	for _, p := range members.Status() {
		pairs = append(pairs, resp.BulkString(p.Name), resp.BulkString(p.Value))
	}
	return resp.Map(pairs...)
}

func raftMembers(conn command.Conn, _ [][]byte) resp.Value {
	members := conn.(*client).srv.cfg.Members
	if members == nil {
		return resp.Err(resp.ErrInternal)
	}
	var list []resp.Value
	for _, m := range members.Members() {
		list = append(list, resp.Map(
			resp.BulkString("id"), resp.BulkString(m.ID),
			resp.BulkString("addr"), resp.BulkString(m.Addr),
			resp.BulkString("role"), resp.BulkString(m.Role),
			resp.BulkString("self"), resp.BulkString(yesNo(m.Self)),
			resp.BulkString("contact"), resp.BulkString(yesNo(m.Contact)),
			resp.BulkString("last-contact-ms"), resp.Int(m.Age),
			resp.BulkString("applied"), resp.Int(int64(m.Applied)),
			resp.BulkString("acked"), resp.Int(int64(m.Acked)),
		))
	}
	return resp.Array(list...)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func changeMember(conn command.Conn, kind ChangeKind, args [][]byte) resp.Value {
	c := conn.(*client)
	if c.srv.cfg.Members == nil {
		return resp.Err(resp.ErrInternal)
	}
	change := MemberChange{Kind: kind, ID: string(args[2])}
	switch kind {
	case AddMember:
		change.Addr = string(args[3])
	case ReplaceMember:
		change.With = string(args[3])
	default:
	}
	c.card.changes.Store(true) // the master may hand over before it is changed itself
	defer c.card.changes.Store(false)
	return outcome(c.life.ctx, c, c.srv.cfg.Members.Change(c.life.ctx, change))
}

// memberOption is the only argument of a command about the members, "" if it is not given.
func (s *Server) memberOption(name string, args [][]byte) (string, error) {
	switch {
	case s.cfg.Members == nil:
		return "", resp.ErrInternal
	case len(args) > 3:
		return "", resp.Arity(name)
	case len(args) == 3:
		return string(args[2]), nil
	}
	return "", nil
}

// raftTransfer hands over the leadership. The connection is closed behind the reply, as all
// connections to the old master are.
func raftTransfer(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	id, err := c.srv.memberOption("raft|transfer", args)
	if err != nil {
		return resp.Err(err)
	}
	return outcome(c.life.ctx, c, c.srv.cfg.Members.Transfer(c.life.ctx, id))
}

// raftSkip makes all nodes skip a request in the log.
func raftSkip(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	if c.srv.cfg.Skip == nil {
		return resp.Err(resp.ErrInternal)
	}
	var without []string
	if len(args) > 3 {
		if len(args) == 4 || !strings.EqualFold(string(args[3]), "without") {
			return resp.Err(resp.ErrSyntax)
		}
		for _, id := range args[4:] {
			without = append(without, string(id))
		}
	}
	return outcome(c.life.ctx, c, c.srv.cfg.Skip(c.life.ctx, string(args[2]), without))
}

// raftSecret changes the secret between the nodes.
func raftSecret(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	secret, err := c.srv.memberOption("raft|secret", args)
	if err != nil {
		return resp.Err(err)
	}
	waitsFor, err := c.srv.cfg.Members.ChangeSecret(c.life.ctx, secret)
	if err == nil && len(waitsFor) > 0 {
		return resp.Simple("OK, but the old secret stays valid until these nodes have the new one: " + strings.Join(waitsFor, ", "))
	}
	return outcome(c.life.ctx, c, err)
}

// raftDigest answers the last comparison of the nodes' states.
func raftDigest(conn command.Conn, _ [][]byte) resp.Value {
	d := conn.(*client).srv.cfg.Digests
	if d == nil {
		return resp.Err(resp.ErrInternal)
	}
	s := d.Digests()
	nodes := make([]resp.Value, len(s.Nodes))
	for i, n := range s.Nodes {
		nodes[i] = resp.Map(
			resp.BulkString("id"), resp.BulkString(n.ID),
			resp.BulkString("digest"), resp.BulkString(n.Found),
			resp.BulkString("kept"), resp.BulkString(n.Kept),
		)
	}
	return resp.Map(
		resp.BulkString("index"), resp.Int(int64(s.Index)),
		resp.BulkString("verdict"), resp.BulkString(s.Verdict),
		resp.BulkString("agreed-index"), resp.Int(int64(s.Agreed)),
		resp.BulkString("nodes"), resp.Array(nodes...),
	)
}
