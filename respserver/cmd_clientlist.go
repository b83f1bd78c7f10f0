package respserver

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

type clientClass uint8

const (
	classAny clientClass = iota
	classNormal
	classPubSub
	classReplica // Redis replicas only; Holdfast nodes use the Raft port
	classMaster  // never matches a connection
)

func parseClass(arg []byte) (clientClass, error) {
	switch strings.ToLower(string(arg)) {
	case "normal":
		return classNormal, nil
	case "pubsub":
		return classPubSub, nil
	case "replica", "slave":
		return classReplica, nil
	case "master":
		return classMaster, nil
	}
	return classAny, resp.ClientType.With(arg)
}

func (k *clientInfo) class() clientClass {
	if k.psync.Load() != nil {
		return classReplica
	}
	if k.subscribed() {
		return classPubSub
	}
	return classNormal
}

func clientList(conn command.Conn, args [][]byte) resp.Value {
	keep, err := parseListFilter(args)
	if err != nil {
		return resp.Err(err)
	}
	caller := conn.(*client)
	all := caller.srv.clients()
	slices.SortFunc(all, func(a, b *client) int { return cmp.Compare(a.id, b.id) })
	var text strings.Builder
	for _, c := range all {
		switch {
		case !keep(c):
		case c == caller:
			describeClient(&text, c, c.in.currentUsage(args), len(c.out.Buf))
		default:
			describeClient(&text, c, c.info.attrs().usage, 0)
		}
	}
	return resp.Verbatim(text.String())
}

func parseListFilter(args [][]byte) (keep func(*client) bool, err error) {
	switch {
	case len(args) == 2:
		return func(*client) bool { return true }, nil
	case len(args) == 4 && isKeyword(args[2], "TYPE"):
		class, err := parseClass(args[3])
		return func(c *client) bool { return c.info.class() == class }, err
	case len(args) > 3 && isKeyword(args[2], "ID"):
		ids := make(map[int64]bool, len(args)-3)
		for _, a := range args[3:] {
			id, err := resp.ParseInt(a)
			if err != nil {
				return nil, resp.ErrClientID
			}
			ids[id] = true
		}
		return func(c *client) bool { return ids[c.id] }, nil
	}
	return nil, resp.ErrSyntax
}

func clientInfoCommand(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	var text strings.Builder
	describeClient(&text, c, c.in.currentUsage(args), len(c.out.Buf))
	return resp.Verbatim(text.String())
}

func (s *Server) secondsSince(since int64) int64 {
	return (s.tick.Load() - since) * int64(clientconn.TickPeriod) / int64(time.Second)
}

// describeClient writes c's CLIENT LIST line to w. u is the client's memory usage, and buffered is
// the size of its unflushed replies. It may be called from any goroutine.
func describeClient(w *strings.Builder, c *client, u usage, buffered int) {
	last := "NULL"
	if e := c.info.last.Load(); e != nil {
		last = e.name
	}
	attrs := c.info.attrs()
	chunks, pending := c.out.Queued()
	events := "r" // always readable; writable only while output is pending
	if pending > 0 {
		events = "rw"
	}
	redir := int64(-1) // ID of the client that receives the invalidations; 0 if not redirected
	options, broken, tracks := c.srv.tracking.Tracking(c.id)
	if tracks {
		redir = options.Redirect
	}
	flags := flagLetters([]flagLetter{
		{c.info.monitors.Load() != nil, 'O'},
		{c.info.psync.Load() != nil, 'S'},
		{c.info.subscribed(), 'P'},
		{c.info.tx.multi.Load() >= 0, 'x'},
		{c.lc.is(stateBlocked) && c.info.psync.Load() == nil, 'b'},
		{tracks, 't'},
		{broken, 'R'},
		{options.Broadcast, 'B'},
		{c.lc.is(stateClosing), 'c'},
		{c.sock.IsUnix(), 'U'},
		{c.info.readOnly.Load(), 'r'},
		{attrs.noEvict, 'e'},
		{attrs.noTouch, 'T'},
	})
	fmt.Fprintf(w, "id=%d addr=%s laddr=%s fd=%d name=%s age=%d idle=%d flags=%s db=%d sub=%d psub=%d ssub=%d multi=%d "+
		"qbuf=%d qbuf-free=%d argv-mem=%d multi-mem=%d rbs=0 rbp=0 obl=%d oll=%d omem=%d tot-mem=%d events=%s cmd=%s user=%s "+
		"redir=%d resp=%d lib-name=%s lib-ver=%s\n",
		c.id, c.sock.RemoteAddr(), c.sock.LocalAddr(), c.sock.Descriptor(), attrs.name,
		c.srv.secondsSince(c.lc.created), c.srv.secondsSince(c.lc.lastActive.Load()), flags,
		c.info.db.Load(), c.info.subs[pubsub.ToChannel].Load(), c.info.subs[pubsub.ToPattern].Load(), c.info.subs[pubsub.ToShard].Load(), c.info.tx.multi.Load(),
		u.Query, u.Free, u.Args, c.info.tx.queued.Load(), buffered, chunks, pending, u.memory+int64(buffered)+pending,
		events, last, c.info.login.Load().name, redir, c.info.proto.Load(), attrs.libName, attrs.libVer)
}

type flagLetter struct {
	on     bool
	letter byte
}

func flagLetters(all []flagLetter) string {
	var shown []byte
	for _, f := range all {
		if f.on {
			shown = append(shown, f.letter)
		}
	}
	if len(shown) == 0 {
		return "N"
	}
	return string(shown)
}

type killFilter struct {
	id          int64 // 0 matches any client
	class       clientClass
	addr, laddr string
	user        string // "" matches any user
	maxAge      int64  // seconds; 0 matches any age
	skipMe      bool
}

func (k *killFilter) matches(c, caller *client) bool {
	switch {
	case k.id != 0 && c.id != k.id,
		k.class != classAny && c.info.class() != k.class,
		k.addr != "" && c.sock.RemoteAddr() != k.addr,
		k.laddr != "" && c.sock.LocalAddr() != k.laddr,
		k.user != "" && c.info.login.Load().name != k.user,
		k.maxAge != 0 && c.srv.secondsSince(c.lc.created) < k.maxAge,
		k.skipMe && c == caller:
		return false
	}
	return true
}

// clientKill implements CLIENT KILL. The old form takes one address and fails if no client matches;
// the new form returns the number of closed connections.
func clientKill(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	if len(args) == 3 {
		k := killFilter{addr: string(args[2])}
		if k.apply(c) == 0 {
			return resp.Err(resp.ErrNoSuchClient)
		}
		return resp.OK
	}
	k, err := parseKill(args[2:])
	switch {
	case err != nil:
		return resp.Err(err)
	case k.user != "" && c.srv.users().Find(k.user) == nil:
		return resp.Err(resp.NoSuchUser.With([]byte(k.user)))
	}
	return resp.Int(k.apply(c))
}

// apply closes the matching connections and returns how many there were. The caller's own
// connection is closed after the reply is sent.
func (k *killFilter) apply(caller *client) (n int64) {
	for _, c := range caller.srv.clients() {
		if !k.matches(c, caller) {
			continue
		}
		n++
		if c == caller {
			c.CloseUnanswered()
			continue
		}
		c.lc.closeAfterReply()
	}
	return n
}

func parseKill(args [][]byte) (killFilter, error) {
	k := killFilter{skipMe: true}
	if len(args)%2 != 0 {
		return k, resp.ErrSyntax
	}
	for i := 0; i < len(args); i += 2 {
		if err := k.option(args[i], args[i+1]); err != nil {
			return k, err
		}
	}
	return k, nil
}

func (k *killFilter) option(name, value []byte) (err error) {
	switch strings.ToUpper(string(name)) {
	case "ID":
		if k.id, err = resp.ParseInt(value); err != nil || k.id <= 0 {
			return resp.ErrKillID
		}
	case "TYPE":
		k.class, err = parseClass(value)
		return err
	case "USER":
		k.user = string(value)
	case "ADDR":
		k.addr = string(value)
	case "LADDR":
		k.laddr = string(value)
	case "MAXAGE":
		if k.maxAge, err = resp.ParseInt(value); err != nil || k.maxAge <= 0 {
			return resp.ErrMaxAge
		}
	case "SKIPME":
		if !isKeyword(value, "YES") && !isKeyword(value, "NO") {
			return resp.ErrSyntax
		}
		k.skipMe = isKeyword(value, "YES")
	default:
		return resp.ErrSyntax
	}
	return nil
}
