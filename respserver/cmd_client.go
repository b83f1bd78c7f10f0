package respserver

import (
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

func isKeyword(arg []byte, w string) bool { return strings.EqualFold(string(arg), w) }

func clientID(conn command.Conn, _ [][]byte) resp.Value { return resp.Int(conn.ID()) }

func clientGetName(conn command.Conn, _ [][]byte) resp.Value {
	name := conn.(*client).info.attrs().name
	if name == "" {
		return resp.Null
	}
	return resp.BulkString(name)
}

func clientSetName(conn command.Conn, args [][]byte) resp.Value {
	if err := checkLabel(args[2], resp.ErrClientName); err != nil {
		return resp.Err(err)
	}
	conn.(*client).info.update(func(p *clientAttrs) { p.name = string(args[2]) })
	return resp.OK
}

// maxLabel is the maximum length in bytes of a client or library name. The server keeps these names
// in memory.
const maxLabel = 1 << 10

// checkLabel checks that b is short enough and can appear in a CLIENT LIST line.
func checkLabel(b []byte, errBadChars error) error {
	switch {
	case len(b) > maxLabel:
		return resp.ErrClientAttrTooLong
	case slices.ContainsFunc(b, func(ch byte) bool { return ch < '!' || ch > '~' }):
		return errBadChars
	}
	return nil
}

func clientSetInfo(conn command.Conn, args [][]byte) resp.Value {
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
	if err := checkLabel(args[3], resp.SpecialCharacters(option)); err != nil {
		return resp.Err(err)
	}
	conn.(*client).info.update(set)
	return resp.OK
}

func parseOnOff(arg []byte) (on bool, err error) {
	switch {
	case isKeyword(arg, "ON"):
		return true, nil
	case isKeyword(arg, "OFF"):
		return false, nil
	}
	return false, resp.ErrSyntax
}

// noEvict implements CLIENT NO-EVICT. It only sets the flag shown by CLIENT LIST; no client is
// exempt from the shared memory limits.
func noEvict(conn command.Conn, args [][]byte) resp.Value {
	return switchFlag(conn, args[2], func(p *clientAttrs) *bool { return &p.noEvict })
}

// noTouch implements CLIENT NO-TOUCH. It affects only reads, because writes update a key's access
// statistics on every node.
func noTouch(conn command.Conn, args [][]byte) resp.Value {
	conn.(*client).sess.noTouch = isKeyword(args[2], "ON")
	return switchFlag(conn, args[2], func(p *clientAttrs) *bool { return &p.noTouch })
}

func switchFlag(conn command.Conn, arg []byte, flag func(p *clientAttrs) *bool) resp.Value {
	on, err := parseOnOff(arg)
	if err != nil {
		return resp.Err(err)
	}
	conn.(*client).info.update(func(p *clientAttrs) { *flag(p) = on })
	return resp.OK
}

// clientReply implements CLIENT REPLY. Only CLIENT REPLY ON gets a reply.
func clientReply(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	switch {
	case isKeyword(args[2], "ON"):
		c.sess.muted = muteOff
		if c.inExec() {
			return resp.OK
		}
		c.replies.write(resp.OK, false)
	case isKeyword(args[2], "OFF"):
		c.sess.muted = muteOn
	case isKeyword(args[2], "SKIP"):
		if c.sess.muted != muteOn {
			c.sess.muted = muteSkip
		}
	default:
		return resp.Err(resp.ErrSyntax)
	}
	return resp.None
}

func clientUnblock(conn command.Conn, args [][]byte) resp.Value {
	why := wakeTimeout
	switch {
	case len(args) > 4:
		return resp.Err(resp.SubcommandArity("client", args[1]))
	case len(args) == 4 && isKeyword(args[3], "ERROR"):
		why = wakeError
	case len(args) == 4 && !isKeyword(args[3], "TIMEOUT"):
		return resp.Err(resp.ErrUnblockReason)
	}
	id, err := resp.ParseInt(args[2])
	if err != nil {
		return resp.Err(err)
	}
	target := conn.(*client).srv.client(id)
	return resp.Flag(target != nil && target.lc.unblock(why))
}

func clientSpec() *command.Spec {
	const admin = command.FlagAdmin
	const each = "O(N) where N is the number of client connections"
	list := withDocs(clientSub("list", -2, admin, "2.4.0", clientList),
		"[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id [client-id ...]]", "Lists the open connections.")
	list.Complexity, list.Tips = each, []string{"nondeterministic_output"}
	kill := withDocs(clientSub("kill", -3, admin, "2.4.0", clientKill),
		"<ip:port | filter value [filter value ...]>", "Closes the matching connections.")
	kill.Complexity = each
	info := withDocs(clientSub("info", 2, 0, "6.2.0", clientInfoCommand), "", "Returns information about the connection.")
	info.Tips = []string{"nondeterministic_output"}
	unblock := withDocs(clientSub("unblock", -3, admin, "5.0.0", clientUnblock),
		"client-id [TIMEOUT | ERROR]", "Unblocks a blocked client.")
	unblock.Complexity = "O(log N) where N is the number of client connections"
	setInfo := withDocs(clientSub("setinfo", 4, 0, "7.2.0", clientSetInfo),
		"<LIB-NAME libname | LIB-VER libver>", "Sets the name or version of the connection's client library.")
	setInfo.Newer = true
	touch := withDocs(clientSub("no-touch", 3, 0, "7.2.0", noTouch),
		"<ON | OFF>", "Controls whether the connection's commands affect LRU and LFU statistics.")
	touch.Newer = true
	// Valkey's only capability lets replicas redirect clients, which they never do here.
	capa := withDocs(clientSub("capa", -3, command.FlagAllowBusy, "8.0.0", func(command.Conn, [][]byte) resp.Value { return resp.OK }),
		"capability [capability ...]", "Accepts and ignores the capabilities that a Valkey client announces.")
	capa.Newer = true
	container := &command.Spec{
		Name: "client", Arity: -2, Group: "connection", Since: "2.4.0", Complexity: dependsOnSubcommand,
		Summary: "A container for client connection commands.",
		Sub: append([]*command.Spec{
			withDocs(clientSub("getname", 2, 0, "2.6.9", clientGetName), "", "Returns the connection name."),
			withDocs(clientSub("id", 2, 0, "5.0.0", clientID), "", "Returns the connection's client ID."),
			capa, info, kill, list,
			withDocs(clientSub("no-evict", 3, admin, "7.0.0", noEvict), "<ON | OFF>", "Sets the connection's no-evict flag, which is shown by CLIENT LIST but has no other effect."),
			touch,
			withDocs(clientSub("reply", 3, 0, "3.2.0", clientReply), "<ON | OFF | SKIP>", "Controls whether the server replies to commands."),
			setInfo,
			withDocs(clientSub("setname", 3, 0, "2.6.9", clientSetName), "connection-name", "Sets the connection name."),
			unblock, pauseSpec(), unpauseSpec(),
		}, trackingSpecs()...),
	}
	container.Sub = append(container.Sub, command.HelpSpec(container, "5.0.0"))
	return container
}

func clientSub(name string, arity int, flags command.Flags, since string, do handler) *command.Spec {
	return connectionSpec(name, arity, command.FlagNoScript|flagsAnytime|flags, since, do)
}
