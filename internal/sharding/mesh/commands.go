package mesh

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Conn is the connection that the server passes to the handlers of the SHARD command.
type Conn interface {
	// Context is canceled when the connection closes.
	Context() context.Context
	// Await waits until event is closed and returns true. It returns false when the timeout expires
	// or the server stops.
	Await(event <-chan struct{}, timeout time.Duration) bool
}

// Commands returns the SHARD command. mesh is called only when a command executes.
func Commands(mesh func() *Mesh) []*command.Spec {
	const since = "1.0.0"
	local := func(name string, arity int, do func(*Mesh, Conn, [][]byte) resp.Value) *command.Spec {
		return command.LocalSpec(name, arity, command.FlagStale|command.FlagDurable, since, func(c Conn, args [][]byte) resp.Value { return do(mesh(), c, args) })
	}
	probe := local("probe", 3, (*Mesh).serveProbe).WithDocs("node", "Checks that this node can log in to a node of another shard.")
	probe.NamesServer, probe.Audit.Describe = command.Always, describeProbe
	subs := append(command.ShardSpecs(),
		local("info", 2, (*Mesh).serveInfo).WithDocs("", "Returns the shard's slot map, nodes and links as JSON.").Unaudited(),
		probe,
		local("watch", 4, (*Mesh).serveWatch).WithDocs("version cursor", "Waits for a change to the shard or for published messages.").Unaudited(),
	)
	for _, s := range subs {
		s.Group, s.Since = "server", since
		s.Flags |= command.FlagAdmin | command.FlagNoScript | command.FlagNoMulti | command.FlagSystem
	}
	container := command.ContainerSpec("shard", since, since, "A container for the internal commands that shards and `holdfast shard` use.", subs...)
	for _, s := range append([]*command.Spec{container}, container.Sub...) {
		s.Newer = true
	}
	return []*command.Spec{container}
}

func (m *Mesh) serveInfo(Conn, [][]byte) resp.Value {
	text, err := json.Marshal(m.info())
	return resp.ErrOr(err, resp.Bulk(text))
}

// serveProbe connects to a slotmap.Node, which is encoded as JSON, and returns its Report.Cluster.
func (m *Mesh) serveProbe(c Conn, args [][]byte) resp.Value {
	var n slotmap.Node
	if !slotmap.Fits(args[2]) || json.Unmarshal(args[2], &n) != nil {
		return resp.Err(resp.ErrSyntax)
	}
	server := m.server(&n)
	info, err := probe(c.Context(), server)
	if err != nil {
		return resp.Err(resp.Error(fmt.Sprintf("ERR cannot connect to %.300q: %.300q", server.Addr, err)))
	}
	return resp.BulkString(info.Cluster)
}

// describeProbe shows the host to which SHARD PROBE was to send this node's credentials.
func describeProbe(r *command.Result) command.Description {
	var n slotmap.Node
	if !slotmap.Fits(r.Args[2]) || json.Unmarshal(r.Args[2], &n) != nil {
		return command.Description{}
	}
	return command.Description{Object: command.Shown([]byte(Addr(&n, false))), Detail: n.Hostname}
}

func probe(ctx context.Context, server *respclient.Server) (*Info, error) {
	ctx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	c, err := server.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	reply, err := c.Do(ctx, "SHARD", "INFO")
	if err != nil {
		return nil, err
	}
	return ParseInfo(reply.Bytes())
}

// serveWatch replies with an array of the report, the next cursor, and the channel and payload of
// each message after the cursor. The report is empty if the caller has its version. Cursor 0 skips
// the messages published so far.
func (m *Mesh) serveWatch(c Conn, args [][]byte) resp.Value {
	cursor, err := strconv.ParseUint(string(args[3]), 10, 63)
	switch {
	case err != nil:
		return resp.Err(resp.ErrSyntax)
	case m.report.Load() == nil:
		return resp.Err(slotmap.ErrNotJoined)
	}
	cursor = cmp.Or(cursor, m.cfg.Store.Ops())
	for deadline := clock.Mono() + heartbeat; ; {
		news, text := m.outbox.news.Next(), ""
		if r := m.report.Load(); r.version != string(args[2]) {
			text = r.text
		}
		pairs, last := m.outbox.after(cursor)
		if text != "" || len(pairs) > 0 || !c.Await(news, deadline-clock.Mono()) {
			return resp.Array(append([]resp.Value{resp.BulkString(text), resp.Int(int64(last))}, pairs...)...)
		}
	}
}
