package respserver

import (
	"context"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// This file implements the commands that Redis replicas send to their master. Holdfast nodes
// replicate over the Raft port instead. These commands let a node that is configured with
// "replicaof" discover that port. They also let Redis servers replicate from this node; see package
// psyncserver.

// replconf serves contact requests from other nodes and records the options of Redis replicas.
func replconf(c *client, args [][]byte) resp.Value {
	if len(args)%2 == 0 {
		return resp.Err(resp.ErrSyntax)
	}
	for i := 1; i < len(args); i += 2 {
		value := strings.ToLower(string(args[i+1]))
		switch option := strings.ToLower(string(args[i])); option {
		case topology.ContactOption:
			if c.srv.cfg.Joiner == nil {
				return resp.Err(resp.ErrInternal)
			}
			contact := c.srv.cfg.Joiner.Contact()
			return contact.Reply()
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

// parseStreamMark returns the operation number in a mark, or 0 if the mark belongs to another
// replication history.
func (s *Server) parseStreamMark(mark string) uint64 {
	_, number, _ := strings.Cut(mark, "-")
	op, err := strconv.ParseUint(number, 10, 64)
	if err != nil || s.cfg.Replication == nil || mark != adminapi.StreamMark(s.cfg.Replication.History(), op) {
		return 0
	}
	return op
}

// psync implements PSYNC and SYNC. The replication stream starts after earlier replies are sent.
func psync(c *client, args [][]byte) resp.Value {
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
	defer context.AfterFunc(c.srv.serveContext(), cancel)()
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
	conf := command.LocalSpec("replconf", -1, command.FlagsAdmin|command.FlagAllowBusy|command.FlagSystem, "3.0.0", replconf).WithDocs(
		"", "An internal command for configuring replication and discovering the Raft address.").Unaudited()
	after := command.LocalSpec("psync", -3, syncing, "2.8.0", psync).WithDocs("replicationid offset", "Streams changes to a Redis replica from an offset, performing a full sync first if necessary.")
	sync := command.LocalSpec("sync", 1, syncing, "1.0.0", psync).WithDocs("", "Sends the dataset to a Redis replica, then streams changes.")
	specs := []*command.Spec{conf, after, sync}
	for _, s := range specs {
		s.Flags |= command.FlagDurable
	}
	return specs
}
