package respserver

import (
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

const selectName = "select"

func ping(c *client, args [][]byte) resp.Value {
	switch {
	case len(args) > 2:
		return resp.Err(resp.Arity("ping"))
	case c.pushes.sub != nil && !c.syncMessages():
		return errInDoubtReply
	case c.replies.proto == 2 && c.info.subscribed():
		text := resp.BulkString("")
		if len(args) == 2 {
			text = bulkCopy(args[1])
		}
		return resp.Array(resp.BulkString("pong"), text)
	case len(args) == 2:
		return bulkCopy(args[1])
	}
	return resp.Pong
}

func pingInScript(_ *store.Reader, args [][]byte) resp.Value {
	switch len(args) {
	case 1:
		return resp.Pong
	case 2:
		return bulkCopy(args[1])
	}
	return resp.Err(resp.Arity("ping"))
}

// bulkCopy returns a bulk reply that holds a copy of b and can thus outlive the pipeline's buffer.
func bulkCopy(b []byte) resp.Value { return resp.BulkString(string(b)) }

func echo(_ *client, args [][]byte) resp.Value { return bulkCopy(args[1]) }

func quit(c *client, _ [][]byte) resp.Value {
	c.CloseUnanswered()
	return resp.OK
}

// resetConn implements RESET. It replies even after CLIENT REPLY OFF, because RESET turns replies
// back on.
func resetConn(c *client, _ [][]byte) resp.Value {
	c.runSegment()
	reply, silent := resp.Simple("RESET"), c.sess.muted == muteOn
	c.reset()
	if silent {
		c.replies.write(reply, false)
		return resp.None
	}
	return reply
}

func parseDB(arg []byte, databases int) (int, error) {
	n, err := resp.ParseInt(arg)
	switch {
	case err != nil:
		return 0, err
	case n < 0 || n >= int64(databases):
		return 0, resp.ErrDBIndex
	}
	return int(n), nil
}

func selectCommand(c *client, args [][]byte) resp.Value {
	db, err := parseDB(args[1], c.srv.runtimeConfig().Databases)
	if err != nil {
		return resp.Err(err)
	}
	c.selectDB(db)
	return resp.OK
}

// selectInScript selects a database for the rest of the script.
func selectInScript(r *store.Reader, args [][]byte) resp.Value {
	db, err := parseDB(args[1], r.Databases())
	if err != nil {
		return resp.Err(err)
	}
	r.Select(db)
	return resp.OK
}

func auth(c *client, args [][]byte) resp.Value {
	if len(args) > 3 {
		return resp.Err(resp.ErrSyntax)
	}
	user, password := []byte(acl.DefaultName), args[len(args)-1]
	if len(args) == 3 {
		user = args[1]
	} else if u := c.srv.users().Find(acl.DefaultName); u != nil && u.NoPass() {
		return resp.Err(resp.ErrNoPassword)
	}
	return resp.ErrOr(c.authenticate(user, password), resp.OK)
}

type helloArgs struct {
	proto          int // 0 leaves the version unchanged
	user, password []byte
	auth           bool
	name           []byte
	setName        bool
}

func parseHello(args [][]byte) (helloArgs, error) {
	var g helloArgs
	if len(args) == 1 {
		return g, nil
	}
	n, err := resp.ParseInt(args[1])
	switch {
	case err != nil:
		return g, resp.ErrProtoNumber
	case n < 2 || n > 3:
		return g, resp.ErrNoProto
	}
	g.proto = int(n)
	for i := 2; i < len(args); i++ {
		more := len(args) - i - 1
		switch {
		case strings.EqualFold(string(args[i]), "AUTH") && more >= 2:
			g.auth, g.user, g.password = true, args[i+1], args[i+2]
			i += 2
		case strings.EqualFold(string(args[i]), "SETNAME") && more >= 1:
			g.setName, g.name = true, args[i+1]
			i++
		default:
			return g, resp.HelloOption.With(resp.RedactOption(args[i]))
		}
	}
	return g, nil
}

// hello implements HELLO, which replies in the newly selected protocol. It runs the pending segment
// first, because earlier replies must use the old protocol.
func hello(c *client, args [][]byte) resp.Value {
	c.runSegment()
	g, err := parseHello(args)
	if err != nil {
		return resp.Err(err)
	}
	if !validLabel(g.name) {
		return resp.Err(resp.ErrClientName)
	}
	if g.auth {
		if err := c.authenticate(g.user, g.password); err != nil {
			return resp.Err(err)
		}
	}
	if !c.sess.authorized {
		return resp.Err(resp.ErrHelloNoAuth)
	}
	if g.setName {
		c.info.update(func(p *clientAttrs) { p.name = string(g.name) })
	}
	if g.proto != 0 {
		c.setProto(g.proto)
	}
	return helloReply(c)
}

// helloReply builds the reply to HELLO. The Sentinel port omits the role field.
func helloReply(c *client) resp.Value {
	reply := []resp.Value{
		resp.BulkString("server"), resp.BulkString("redis"),
		resp.BulkString("version"), resp.BulkString(c.srv.cfg.Identity.RedisVersion),
		resp.BulkString("proto"), resp.Int(int64(c.replies.proto)),
		resp.BulkString("id"), resp.Int(c.id),
		resp.BulkString("mode"), resp.BulkString(c.Mode()),
	}
	if !c.srv.cfg.Sentinel {
		role := "replica"
		if r, _, _ := c.ReportedRole(); r.Master {
			role = "master"
		}
		reply = append(reply, resp.BulkString("role"), resp.BulkString(role))
	}
	return resp.Map(append(reply, resp.BulkString("modules"), resp.Array())...)
}

// ConnectionSpecs returns the connection management commands.
func ConnectionSpecs() []*command.Spec {
	const fast = command.FlagFast
	const always = command.FlagNoScript | command.FlagLoading | command.FlagStale | fast | command.FlagNoAuth | command.FlagAllowBusy
	pingSpec := connectionSpec("ping", -1, fast|command.FlagSubscribed, "1.0.0", ping).WithDocs("[message]", "Returns PONG or the message.")
	pingSpec.Tips = []string{"request_policy:all_shards", "response_policy:all_succeeded"}
	pingSpec.Do.InScript = pingInScript
	echoSpec := connectionSpec("echo", 2, command.FlagLoading|command.FlagStale|fast, "1.0.0", echo).WithDocs("message", "Returns the given message.")
	echoSpec.Do.InScript = func(_ *store.Reader, args [][]byte) resp.Value { return echo(nil, args) }
	quitSpec := connectionSpec("quit", -1, always|command.FlagSubscribed|command.FlagNoQueue, "1.0.0", quit).WithDocs("", "Closes the connection after pending replies are sent.")
	resetSpec := connectionSpec("reset", 1, always|command.FlagSubscribed|command.FlagNoQueue, "6.2.0", resetConn).WithDocs("", "Resets the connection to its initial state.")
	authSpec := connectionSpec("auth", -2, always, "1.0.0", auth).WithDocs("[username] password", "Authenticates the connection.")
	authSpec.Complexity = "O(N) where N is the number of passwords defined for the user"
	authSpec.Secret = func([][]byte, int) bool { return true }
	helloSpec := connectionSpec(helloName, -1, always, "6.0.0", hello)
	helloSpec.Syntax = "[protover [AUTH username password] [SETNAME clientname]]"
	helloSpec.Summary = "Negotiates the protocol version and returns server information."
	helloSpec.Secret = func(args [][]byte, i int) bool {
		return command.IsKeyword(args[i-1], "AUTH") || i > 2 && command.IsKeyword(args[i-2], "AUTH")
	}
	selectSpec := connectionSpec(selectName, 2, command.FlagLoading|command.FlagStale|fast, "1.0.0", selectCommand).WithDocs("index", "Changes the selected database.")
	selectSpec.Do.InScript = selectInScript
	selectSpec.ClusterCheck = func(args [][]byte) error {
		if n, err := resp.ParseInt(args[1]); err == nil && n != 0 {
			return resp.ErrClusterSelect
		}
		return nil
	}
	return []*command.Spec{pingSpec, echoSpec, quitSpec, resetSpec, authSpec, helloSpec, selectSpec, clientSpec()}
}
