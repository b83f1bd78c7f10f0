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

// clientClass is a client type, as in CLIENT LIST TYPE.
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
	return classAny, resp.ClientType.Of(arg)
}

func (k *card) class() clientClass {
	if k.follows.Load() != nil {
		return classReplica
	}
	if k.subscribed() {
		return classPubSub
	}
	return classNormal
}

func clientList(conn command.Conn, args [][]byte) resp.Value {
	keep, err := parseList(args)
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
			describe(&text, c, c.in.present(args), len(c.out.Buf))
		default:
			describe(&text, c, c.card.read().usage, 0)
		}
	}
	return resp.Verbatim(text.String())
}

// parseListFilter parses the options of CLIENT LIST.
func parseList(args [][]byte) (keep func(*client) bool, err error) {
	switch {
	case len(args) == 2:
		return func(*client) bool { return true }, nil
	case len(args) == 4 && word(args[2], "TYPE"):
		class, err := parseClass(args[3])
		return func(c *client) bool { return c.card.class() == class }, err
	case len(args) > 3 && word(args[2], "ID"):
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

func clientInfo(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	var text strings.Builder
	describe(&text, c, c.in.present(args), len(c.out.Buf))
	return resp.Verbatim(text.String())
}

// secondsSince returns the whole seconds elapsed since the given tick.
func (s *Server) seconds(since int64) int64 {
	return (s.tick.Load() - since) * int64(clientconn.TickPeriod) / int64(time.Second)
}

// describeClient writes c's CLIENT LIST line. u is its memory usage, and buffered the size of its
// unflushed replies. It may be called from any goroutine.
func describe(w *strings.Builder, c *client, u usage, gathered int) {
	last := "NULL"
	if e := c.card.last.Load(); e != nil {
		last = e.name
	}
	said := c.card.read()
	pieces, pending := c.out.Queued()
	events := "r" // always readable; writable only while output is pending
	if pending > 0 {
		events = "rw"
	}
	redir := int64(-1) // recipient of invalidations; 0 for the client itself
	options, broken, tracks := c.srv.tracking.Tracking(c.id)
	if tracks {
		redir = options.Redirect
	}
	flags := flagLetters([]flagLetter{
		{c.card.monitors.Load() != nil, 'O'},
		{c.card.follows.Load() != nil, 'S'},
		{c.card.subscribed(), 'P'},
		{c.card.tx.multi.Load() >= 0, 'x'},
		{c.life.is(stateBlocked) && c.card.follows.Load() == nil, 'b'},
		{tracks, 't'},
		{broken, 'R'},
		{options.Broadcast, 'B'},
		{c.life.is(stateClosing), 'c'},
		{c.sock.OnUnixSocket(), 'U'},
		{c.card.readOnly.Load(), 'r'},
		{said.noEvict, 'e'},
		{said.noTouch, 'T'},
	})
	fmt.Fprintf(w, "id=%d addr=%s laddr=%s fd=%d name=%s age=%d idle=%d flags=%s db=%d sub=%d psub=%d ssub=%d multi=%d "+
		"qbuf=%d qbuf-free=%d argv-mem=%d multi-mem=%d rbs=0 rbp=0 obl=%d oll=%d omem=%d tot-mem=%d events=%s cmd=%s user=%s "+
		"redir=%d resp=%d lib-name=%s lib-ver=%s\n",
		c.id, c.sock.RemoteAddr(), c.sock.LocalAddr(), c.sock.Descriptor(), said.name,
		c.srv.seconds(c.life.born), c.srv.seconds(c.life.since.Load()), flags,
		c.card.db.Load(), c.card.subs[pubsub.ToChannel].Load(), c.card.subs[pubsub.ToPattern].Load(), c.card.subs[pubsub.ToShard].Load(), c.card.tx.multi.Load(),
		u.Query, u.Free, u.Args, c.card.tx.queued.Load(), gathered, pieces, pending, u.memory+int64(gathered)+pending,
		events, last, c.card.login.Load().name, redir, c.card.proto.Load(), said.libName, said.libVer)
}

// flagLetter is one letter of the flags field of CLIENT LIST.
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

// killFilter selects the connections that CLIENT KILL closes.
type killFilter struct {
	id          int64 // 0 for any
	class       clientClass
	addr, laddr string
	user        string // "" for any
	maxAge      int64  // seconds; 0 for any
	skipMe      bool
}

func (k *killFilter) matches(c, caller *client) bool {
	switch {
	case k.id != 0 && c.id != k.id,
		k.class != classAny && c.card.class() != k.class,
		k.addr != "" && c.sock.RemoteAddr() != k.addr,
		k.laddr != "" && c.sock.LocalAddr() != k.laddr,
		k.user != "" && c.card.login.Load().name != k.user,
		k.maxAge != 0 && c.srv.seconds(c.life.born) < k.maxAge,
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
		return resp.Err(resp.NoSuchUser.Of([]byte(k.user)))
	}
	return resp.Int(k.apply(c))
}

// apply closes the matching connections and returns their number. The caller's own connection is
// closed after the reply.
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
		c.life.closeAfterReply()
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
		if !word(value, "YES") && !word(value, "NO") {
			return resp.ErrSyntax
		}
		k.skipMe = word(value, "YES")
	default:
		return resp.ErrSyntax
	}
	return nil
}
