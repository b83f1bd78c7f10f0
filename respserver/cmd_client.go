package respserver

import (
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/clientapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

func clientID(c *client, _ [][]byte) resp.Value { return resp.Int(c.ID()) }

func clientGetName(c *client, _ [][]byte) resp.Value {
	name := c.info.attrs().name
	if name == "" {
		return resp.Null
	}
	return resp.BulkString(name)
}

func clientSetName(c *client, args [][]byte) resp.Value {
	if !validLabel(args[2]) {
		return resp.Err(resp.ErrClientName)
	}
	c.info.update(func(p *clientAttrs) { p.name = string(args[2]) })
	return resp.OK
}

// maxLabel is the maximum length in bytes of a client or library name. The server keeps these names
// in memory.
const maxLabel = 1 << 10

// setsLabel reports whether a command can set a client or library name.
func setsLabel(s *command.Spec) bool {
	return slices.Contains([]string{helloName, "client|setname", "client|setinfo"}, s.FullName())
}

// checkLabelLength is the precheck for maxLabel.
func checkLabelLength(_ *client, e *entry, args [][]byte) error {
	label := args[len(args)-1]
	if e.name == helloName {
		g, _ := parseHello(args) // the handler reports syntax errors
		label = g.name
	}
	if len(label) > maxLabel {
		return resp.ErrClientAttrTooLong
	}
	return nil
}

// validLabel reports whether b can appear in a CLIENT LIST line.
func validLabel(b []byte) bool {
	return !slices.ContainsFunc(b, func(ch byte) bool { return ch < '!' || ch > '~' })
}

func clientSetInfo(c *client, args [][]byte) resp.Value {
	var set func(p *clientAttrs)
	option := string(args[2])
	switch strings.ToLower(option) {
	case "lib-name":
		set = func(p *clientAttrs) { p.libName = string(args[3]) }
	case "lib-ver":
		set = func(p *clientAttrs) { p.libVer = string(args[3]) }
	default:
		return resp.Err(resp.UnrecognizedOption.With(resp.RedactOption(args[2])))
	}
	if !validLabel(args[3]) {
		return resp.Err(resp.SpecialCharacters(option))
	}
	c.info.update(set)
	return resp.OK
}

func parseOnOff(arg []byte) (on bool, err error) {
	switch {
	case command.IsKeyword(arg, "ON"):
		return true, nil
	case command.IsKeyword(arg, "OFF"):
		return false, nil
	}
	return false, resp.ErrSyntax
}

// noEvict implements CLIENT NO-EVICT. It only sets the flag shown by CLIENT LIST; no client is
// exempt from the shared memory limits.
func noEvict(c *client, args [][]byte) resp.Value {
	return switchFlag(c, args[2], func(p *clientAttrs) *bool { return &p.noEvict })
}

// noTouch implements CLIENT NO-TOUCH. It affects only reads, because writes update a key's access
// statistics on every node.
func noTouch(c *client, args [][]byte) resp.Value {
	c.sess.noTouch = command.IsKeyword(args[2], "ON")
	return switchFlag(c, args[2], func(p *clientAttrs) *bool { return &p.noTouch })
}

func switchFlag(c *client, arg []byte, flag func(p *clientAttrs) *bool) resp.Value {
	on, err := parseOnOff(arg)
	if err != nil {
		return resp.Err(err)
	}
	c.info.update(func(p *clientAttrs) { *flag(p) = on })
	return resp.OK
}

// clientReply implements CLIENT REPLY. Only CLIENT REPLY ON gets a reply.
func clientReply(c *client, args [][]byte) resp.Value {
	switch {
	case command.IsKeyword(args[2], "ON"):
		c.sess.muted = muteOff
		if c.inExec() {
			return resp.OK
		}
		c.replies.write(resp.OK, false)
	case command.IsKeyword(args[2], "OFF"):
		c.sess.muted = muteOn
	case command.IsKeyword(args[2], "SKIP"):
		if c.sess.muted != muteOn {
			c.sess.muted = muteSkip
		}
	default:
		return resp.Err(resp.ErrSyntax)
	}
	return resp.None
}

func clientUnblock(c *client, args [][]byte) resp.Value {
	why := wakeTimeout
	switch {
	case len(args) > 4:
		return resp.Err(resp.SubcommandArity("client", args[1]))
	case len(args) == 4 && command.IsKeyword(args[3], "ERROR"):
		why = wakeError
	case len(args) == 4 && !command.IsKeyword(args[3], "TIMEOUT"):
		return resp.Err(resp.ErrUnblockReason)
	}
	id, err := resp.ParseInt(args[2])
	if err != nil {
		return resp.Err(err)
	}
	target := c.srv.client(id)
	return resp.Flag(target != nil && target.lc.unblock(why))
}

func clientSpec() *command.Spec {
	const admin = command.FlagAdmin
	unblock := clientSub("unblock", -3, admin, "5.0.0", clientUnblock).WithDocs(
		"client-id [TIMEOUT | ERROR]", "Unblocks a blocked client.").DescribedBy(command.DescribeArguments)
	unblock.Complexity = "O(log N) where N is the number of client connections"
	setInfo := clientSub("setinfo", 4, 0, "7.2.0", clientSetInfo).WithDocs(
		"<LIB-NAME libname | LIB-VER libver>", "Sets the name or version of the connection's client library.")
	setInfo.Newer = true
	touch := clientSub("no-touch", 3, 0, "7.2.0", noTouch).WithDocs(
		"<ON | OFF>", "Controls whether the connection's commands affect LRU and LFU statistics.")
	touch.Newer = true
	// Valkey's only capability lets replicas redirect clients, which they never do here.
	capa := clientSub("capa", -3, command.FlagAllowBusy, "8.0.0", func(*client, [][]byte) resp.Value { return resp.OK }).WithDocs(
		"capability [capability ...]", "Accepts and ignores the capabilities that a Valkey client announces.")
	capa.Newer = true
	subs := slices.Concat([]*command.Spec{
		clientSub("getname", 2, 0, "2.6.9", clientGetName).WithDocs("", "Returns the connection name."),
		clientSub("id", 2, 0, "5.0.0", clientID).WithDocs("", "Returns the connection's client ID."),
		capa,
	}, clientapi.Subcommands(), []*command.Spec{
		clientSub("no-evict", 3, admin, "7.0.0", noEvict).WithDocs("<ON | OFF>", "Sets the connection's no-evict flag, which is shown by CLIENT LIST but has no other effect.").Unaudited(),
		touch,
		clientSub("reply", 3, 0, "3.2.0", clientReply).WithDocs("<ON | OFF | SKIP>", "Controls whether the server replies to commands."),
		setInfo,
		clientSub("setname", 3, 0, "2.6.9", clientSetName).WithDocs("connection-name", "Sets the connection name."),
		unblock,
	}, clientapi.PauseSubcommands(), trackingSpecs())
	return command.ContainerSpec("client", "2.4.0", "5.0.0", "A container for client connection commands.", subs...)
}

func clientSub(name string, arity int, flags command.Flags, since string, do handler) *command.Spec {
	return connectionSpec(name, arity, command.FlagNoScript|command.FlagsAnytime|flags, since, do)
}
