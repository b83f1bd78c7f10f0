package respserver

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// role implements ROLE. It reports the master role only after confirming leadership.
func role(conn command.Conn, _ [][]byte) resp.Value {
	c := conn.(*client)
	r, _, _ := c.state.reportedRole()
	offset := int64(0)
	if c.srv.cfg.Replication != nil {
		offset = int64(c.srv.cfg.Replication.Index())
	}
	if !r.Master {
		state := "connect"
		host, port := r.masterAddr(c)
		switch {
		case r.Loading && r.LinkUp:
			state = "sync"
		case r.LinkUp:
			state = "connected"
		}
		return resp.Array(resp.BulkString("slave"), resp.BulkString(host), resp.Int(int64(port)), resp.BulkString(state), resp.Int(offset))
	}
	up := c.srv.replicas()
	list := make([]resp.Value, len(up))
	for i := range up {
		host, port := up[i].addrFor(c)
		list[i] = resp.Array(resp.BulkString(host), resp.BulkInt(int64(port)), resp.BulkInt(int64(up[i].Acked)))
	}
	return resp.Array(resp.BulkString("master"), resp.Int(offset), resp.Array(list...))
}

// timeCommand returns cluster time, which has millisecond resolution.
func timeCommand(conn command.Conn, _ [][]byte) resp.Value {
	return timeReply(conn.(*client).srv.cfg.Data.Time())
}

func timeReply(ms int64) resp.Value {
	return resp.Array(resp.BulkInt(ms/1000), resp.BulkInt(ms%1000*1000))
}

func lastSave(conn command.Conn, _ [][]byte) resp.Value {
	return resp.Int(conn.(*client).srv.cfg.Persist.Status().LastUnix)
}

// bgSave implements BGSAVE. SCHEDULE is ignored, because snapshots never wait for other jobs.
func bgSave(conn command.Conn, args [][]byte) resp.Value {
	s := conn.(*client).srv
	switch {
	case len(args) > 2 || (len(args) == 2 && !isKeyword(args[1], "SCHEDULE")):
		return resp.Err(resp.ErrSyntax)
	case s.cfg.Persist.Status().Running || !s.tasks.saving.CompareAndSwap(false, true):
		return resp.Err(resp.ErrSaving)
	}
	s.mu.Lock()
	jobs := s.mu.jobs
	s.mu.Unlock()
	s.tasks.jobs.Go(func() {
		defer s.tasks.saving.Store(false)
		if err := s.cfg.Persist.Save(jobs); err != nil {
			s.cfg.Log.Error("snapshot failed", "err", err)
		}
	})
	return resp.Simple("Background saving started")
}

func save(conn command.Conn, _ [][]byte) resp.Value { return conn.(*client).Save() }

// Save implements adminapi.Conn.
func (c *client) Save() resp.Value {
	if c.srv.cfg.Persist.Status().Running || !c.srv.tasks.saving.CompareAndSwap(false, true) {
		return resp.Err(resp.ErrSaving)
	}
	defer c.srv.tasks.saving.Store(false)
	if err := c.srv.cfg.Persist.Save(c.lc.ctx); err != nil {
		c.srv.cfg.Log.Error("snapshot failed", "err", err)
		return resp.Err(resp.ErrSaveFailed)
	}
	return resp.OK
}

func parseShutdown(args [][]byte) (mode ShutdownMode, err error) {
	for _, a := range args {
		switch strings.ToUpper(string(a)) {
		case "NOSAVE":
			mode.NoSave = true
		case "SAVE":
			mode.Save = true
		case "NOW":
			mode.Now = true
		case "FORCE":
			mode.Force = true
		case "ABORT":
			mode.Abort = true
		default:
			return mode, resp.ErrSyntax
		}
	}
	if (mode.Abort && len(args) > 1) || (mode.Save && mode.NoSave) {
		return mode, resp.ErrSyntax
	}
	return mode, nil
}

// shutdown stops the node. As in Redis, there is no reply on success.
func shutdown(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	mode, err := parseShutdown(args[1:])
	switch {
	case err != nil:
		return resp.Err(err)
	case c.srv.cfg.Shutdown == nil:
		return resp.Err(resp.ErrShutdown)
	}
	if err := c.srv.cfg.Shutdown(mode); err != nil {
		if known, ok := errors.AsType[resp.Error](err); ok {
			return resp.Err(known)
		}
		c.srv.cfg.Log.Error("shutdown failed", "err", err)
		return resp.Err(resp.ErrShutdown)
	}
	if mode.Abort {
		return resp.OK
	}
	c.CloseUnanswered()
	return resp.None
}

// debugCommand implements DEBUG SLEEP, the only supported DEBUG subcommand. Unlike in Redis, it
// does not block other connections.
func debugCommand(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	allowed := c.srv.runtimeConfig().DebugCommand
	if allowed != "yes" && (allowed != "local" || !c.sock.IsLocal()) {
		return resp.Err(resp.ErrNoDebug)
	}
	if !isKeyword(args[1], "SLEEP") || len(args) != 3 {
		return resp.Err(resp.SubcommandArity("debug", args[1]))
	}
	seconds, err := strconv.ParseFloat(string(args[2]), 64)
	if err != nil || seconds < 0 || seconds > maxSleep.Seconds() {
		return resp.Err(resp.ErrNotFloat)
	}
	t := time.NewTimer(time.Duration(seconds * float64(time.Second)))
	defer t.Stop()
	woken, unblocked := c.lc.block()
	defer unblocked()
	select {
	case <-t.C:
	case <-woken:
	case <-c.lc.ctx.Done():
	}
	return resp.OK
}

const maxSleep = time.Hour

// Outcome implements adminapi.Conn. As with writes, an in-doubt outcome closes the connection.
func (c *client) Outcome(ctx context.Context, err error) resp.Value {
	switch {
	case err == nil:
		return resp.OK
	case errors.Is(err, resp.ErrInDoubt), errors.Is(err, ctx.Err()):
		c.seg.inDoubt = true
		return errInDoubtReply
	}
	return resp.Err(err)
}

// ServerSpecs returns the server management commands, except COMMAND, which is in package command.
func ServerSpecs() []*command.Spec {
	info := infoSpec()
	role := withDocs(serverSpec("role", 1, flagsAnytime|command.FlagNoScript|command.FlagFast, "2.8.12", role),
		"", "Returns the node's replication role and state.")
	clock := withDocs(serverSpec("time", 1, flagsAnytime|command.FlagFast, "2.6.0", timeCommand), "", "Returns the current time according to the cluster's clock.")
	clock.Tips = []string{"nondeterministic_output"}
	clock.Do.InScript = func(r *store.Reader, _ [][]byte) resp.Value { return timeReply(r.Now()) }
	lastSave := withDocs(serverSpec("lastsave", 1, flagsAnytime|command.FlagFast, "1.0.0", lastSave), "", "Returns the Unix timestamp of the last completed snapshot.")
	lastSave.Tips, lastSave.PerNode = []string{"nondeterministic_output"}, true
	const saving = command.FlagAdmin | command.FlagNoScript | command.FlagNoAsyncLoading
	bgSave := withDocs(serverSpec("bgsave", -1, saving|command.FlagDurable, "1.0.0", bgSave), "[SCHEDULE]", "Takes a snapshot in the background.")
	save := withDocs(serverSpec("save", 1, saving|command.FlagNoMulti|command.FlagDurable, "1.0.0", save), "", "Takes a snapshot and waits for it to complete.")
	save.Complexity = "O(N) where N is the total number of keys in all databases"
	debugSpec := withDocs(serverSpec("debug", -2, flagsAdmin|command.FlagSystem, "1.0.0", debugCommand), "SLEEP seconds", "Blocks the connection for the given time. Intended for testing.")
	debugSpec.Complexity = dependsOnSubcommand
	list := []*command.Spec{
		info, role, clock, lastSave, bgSave, save, shutdownSpec(), debugSpec, configSpec(),
		aclSpec(command.ACLSetUser(), command.ACLDelUser()), slowLogSpec(), latencySpec(), monitorSpec(),
	}
	return slices.Concat(list, waitSpecs(), replicationSpecs())
}

func shutdownSpec() *command.Spec {
	s := withDocs(serverSpec("shutdown", -1, flagsAdmin|command.FlagNoMulti|command.FlagAllowBusy, "1.0.0", shutdown),
		"[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]", "Shuts down the node.")
	s.Complexity = "O(N) when saving, where N is the total number of keys in all databases when saving data, otherwise O(1)"
	return s
}
