package respserver

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// This file implements the commands that Redis replicas send to their master. Holdfast nodes
// replicate over the Raft port instead. These commands let a node that is configured with
// "replicaof" discover that port. They also let Redis servers replicate from this node; see package
// psyncserver.

// ContactOption is the REPLCONF option that requests a node's Contact. Its value is the version of
// the reply format that the requester understands. The option is safe to send to Redis, which
// rejects unknown options without side effects.
const ContactOption = "holdfast-node"

// Contact holds the information that other nodes need to reach a node and its cluster.
type Contact struct {
	ID        string
	RunID     string   // as in INFO
	Cluster   string   // cluster ID; empty if the node has not joined one
	Addr      string   // Raft address; empty if there is none
	Members   []string // Raft addresses of the other members
	ReplicaOf string   // the replicaof directive's "host port"; cleared once the node has joined
}

// reply encodes the contact as name-value pairs. Later releases may add fields.
func (c *Contact) reply() resp.Value {
	return resp.Array(
		resp.BulkString("node"), resp.BulkString(c.ID),
		resp.BulkString("run-id"), resp.BulkString(c.RunID),
		resp.BulkString("cluster"), resp.BulkString(c.Cluster),
		resp.BulkString("raft"), resp.BulkString(c.Addr),
		resp.BulkString("members"), resp.Array(bulks(c.Members)...),
		resp.BulkString("follows"), resp.BulkString(c.ReplicaOf),
	)
}

// ParseContact parses another node's reply to a REPLCONF request with ContactOption.
func ParseContact(v resp.Value) (c Contact, err error) {
	list := v.Elems()
	for i := 0; i+1 < len(list); i += 2 {
		value := list[i+1]
		switch string(list[i].Bytes()) {
		case "node":
			c.ID = string(value.Bytes())
		case "run-id":
			c.RunID = string(value.Bytes())
		case "cluster":
			c.Cluster = string(value.Bytes())
		case "raft":
			c.Addr = string(value.Bytes())
		case "members":
			for _, m := range value.Elems() {
				c.Members = append(c.Members, string(m.Bytes()))
			}
		case "follows":
			c.ReplicaOf = string(value.Bytes())
		}
	}
	if c.ID == "" {
		return Contact{}, errors.New("reply is not from a Holdfast node")
	}
	return c, nil
}

// replconf serves contact requests from other nodes and records the options of Redis replicas.
func replconf(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	if len(args)%2 == 0 {
		return resp.Err(resp.ErrSyntax)
	}
	for i := 1; i < len(args); i += 2 {
		value := strings.ToLower(string(args[i+1]))
		switch option := strings.ToLower(string(args[i])); option {
		case ContactOption:
			if c.srv.cfg.Joiner == nil {
				return resp.Err(resp.ErrInternal)
			}
			contact := c.srv.cfg.Joiner.Contact()
			return contact.reply()
		case "capa":
			c.replica.Marked = c.replica.Marked || value == "eof"
			c.replica.FieldTTLs = c.replica.FieldTTLs || value == psyncserver.CapaFieldTTLs
		case "listening-port":
			port, err := resp.ParseInt(args[i+1])
			if err != nil {
				return resp.Err(err)
			}
			c.replica.Port = strconv.FormatInt(port, 10)
		case "holdfast-since":
			c.replica.Since = c.srv.parseStreamMark(value)
		case "holdfast-clock":
			now, err := resp.ParseInt(args[i+1])
			if err != nil {
				return resp.Err(err)
			}
			c.replica.Clock = now
		case "rdb-only":
			c.replica.Once = value != "0"
		case "rdb-filter-only":
			c.replica.Functions = value == "functions"
		case "ip-address", "version", "ack":
		default:
			return resp.Err(resp.UnknownReplconf(args[i]))
		}
	}
	return resp.OK
}

// streamMark returns the token that a standby cluster uses to resume after operation op.
func streamMark(r Replication, op uint64) string {
	if r == nil {
		return ""
	}
	return adminapi.StreamMark(r.History(), op)
}

// parseStreamMark returns the operation number in a mark, or 0 if the mark belongs to another
// replication history.
func (s *Server) parseStreamMark(mark string) uint64 {
	_, number, _ := strings.Cut(mark, "-")
	op, err := strconv.ParseUint(number, 10, 64)
	if err != nil || mark != streamMark(s.cfg.Replication, op) {
		return 0
	}
	return op
}

// replicaOf implements REPLICAOF, which makes this node join another node's cluster. The replicaof
// directive does the same on first start.
func replicaOf(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	joiner := c.srv.cfg.Joiner
	switch {
	case joiner == nil:
		return resp.Err(resp.ErrInternal)
	case isKeyword(args[1], "NO") && isKeyword(args[2], "ONE"):
		if err := joiner.Lead(); err != nil {
			return resp.Err(err)
		}
		return resp.OK
	}
	port, err := resp.ParseInt(args[2])
	if err != nil || port < 0 || port > 65535 {
		return resp.Err(resp.ErrMasterPort)
	}
	already, err := joiner.Follow(c.lc.ctx, string(args[1]), int(port))
	switch {
	case err != nil:
		return resp.Err(err)
	case already:
		return resp.Simple("OK Already connected to specified master")
	}
	return resp.OK
}

// psync implements PSYNC and SYNC. The replication stream starts after earlier replies are sent.
func psync(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	role := &c.state.role
	switch {
	case c.srv.cfg.Upstream == nil:
		return resp.Err(resp.ErrInternal)
	case !role.Master && !role.LinkUp:
		return resp.Err(resp.ErrNoMasterLink)
	}
	c.replica.Plain = len(args) == 1
	if len(args) > 2 && string(args[1]) != "?" {
		offset, err := resp.ParseInt(args[2])
		if err != nil {
			return resp.Err(err)
		}
		c.replica.ID, c.replica.Offset = string(args[1]), offset
	}
	c.info.psync.Store(c.current.call.entry)
	c.CloseUnanswered()
	return resp.None
}

// serveReplica sends the replication stream to a client that has issued PSYNC. It returns when
// either side disconnects.
func (c *client) serveReplica() {
	c.pushes.stop()
	c.out.Drain(closeTimeout)
	ctx, cancel := context.WithCancel(c.lc.ctx)
	defer cancel()
	c.srv.mu.Lock()
	serveCtx := c.srv.mu.serveCtx
	c.srv.mu.Unlock()
	defer context.AfterFunc(serveCtx, cancel)()
	c.lc.beginBlocked()
	go func() { // stop streaming on CLIENT KILL or when permissions are revoked
		for {
			select {
			case why := <-c.lc.wake:
				if why.closes() {
					cancel()
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	c.replica.Addr = c.sock.RemoteAddr()
	if err := c.srv.cfg.Upstream.Serve(ctx, c.sock, &c.replica); err != nil {
		c.srv.cfg.Log.Info("Redis replica disconnected", "addr", c.replica.Addr, "reason", err)
	}
}

func replicationSpecs() []*command.Spec {
	const syncing = command.FlagAdmin | command.FlagNoScript | command.FlagNoAsyncLoading | command.FlagNoMulti
	conf := withDocs(serverSpec("replconf", -1, flagsAdmin|command.FlagAllowBusy|command.FlagSystem, "3.0.0", replconf),
		"", "An internal command for configuring replication and discovering the Raft address.")
	after := withDocs(serverSpec("psync", -3, syncing, "2.8.0", psync), "replicationid offset", "Streams changes to a Redis replica from an offset, performing a full sync first if necessary.")
	sync := withDocs(serverSpec("sync", 1, syncing, "1.0.0", psync), "", "Sends the dataset to a Redis replica, then streams changes.")
	const syntax = "<host port | NO ONE>"
	const summary = "Joins an empty node to the given node's cluster, or bootstraps a new cluster with NO ONE."
	// These commands are allowed while loading, because the node has not joined a cluster yet.
	of := withDocs(serverSpec("replicaof", 3, flagsAdmin, "5.0.0", replicaOf), syntax, summary)
	slave := withDocs(serverSpec("slaveof", 3, flagsAdmin, "1.0.0", replicaOf), syntax, summary)
	slave.Deprecated, slave.ReplacedBy = "5.0.0", "`REPLICAOF`"
	specs := []*command.Spec{conf, after, sync, of, slave}
	for _, s := range specs {
		s.Flags |= command.FlagDurable
	}
	return specs
}
