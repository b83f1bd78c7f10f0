// Package clientapi implements the CLIENT subcommands that inspect or control connections.
package clientapi

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Client is any connection of the server. It must be safe for concurrent use.
type Client interface {
	ID() int64
	Describe() string // returns the CLIENT LIST line
	Traits() Traits
	Kill() // closes the connection once its in-flight commands are answered
}

// Traits holds the properties by which clients can be selected.
type Traits struct {
	Class                 Class
	Addr, LocalAddr, User string
	Age                   int64 // seconds
}

// Conn is the connection that the server passes to this package's handlers.
type Conn interface {
	ID() int64
	Clients() []Client // the caller owns the slice
	Users() *acl.Users
	// DescribeSelf returns the connection's own CLIENT LIST line while it is running args.
	DescribeSelf(args [][]byte) string
	CloseUnanswered()
}

// Subcommands returns CLIENT INFO, CLIENT KILL and CLIENT LIST.
func Subcommands() []*command.Spec {
	const each = "O(N) where N is the number of client connections"
	list := command.LocalSpec("list", -2, command.FlagsAdmin, "2.4.0", clientList).WithDocs(
		"[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id [client-id ...]]", "Lists the open connections.")
	list.Complexity, list.Tips = each, []string{"nondeterministic_output"}
	kill := command.LocalSpec("kill", -3, command.FlagsAdmin, "2.4.0", clientKill).WithDocs(
		"<ip:port | filter value [filter value ...]>", "Closes the matching connections.")
	kill.Complexity = each
	info := command.LocalSpec("info", 2, command.FlagNoScript|command.FlagsAnytime, "6.2.0", clientInfo).WithDocs("", "Returns information about the connection.")
	info.Tips = []string{"nondeterministic_output"}
	info.Group, kill.Group, list.Group = "connection", "connection", "connection"
	return []*command.Spec{info, kill.DescribedBy(command.DescribeArguments), list.Unaudited()}
}

// Class is the type of a client, as in CLIENT LIST TYPE.
type Class uint8

// Client classes.
const (
	classAny Class = iota
	ClassNormal
	ClassPubSub
	ClassReplica // Redis replicas only; Holdfast nodes use the Raft port
	classMaster  // never matches a connection
)

func parseClass(arg []byte) (Class, error) {
	switch strings.ToLower(string(arg)) {
	case "normal":
		return ClassNormal, nil
	case "pubsub":
		return ClassPubSub, nil
	case "replica", "slave":
		return ClassReplica, nil
	case "master":
		return classMaster, nil
	}
	return classAny, resp.ClientType.With(arg)
}

func clientList(c Conn, args [][]byte) resp.Value {
	keep, err := parseListFilter(args)
	if err != nil {
		return resp.Err(err)
	}
	all := c.Clients()
	slices.SortFunc(all, func(a, b Client) int { return cmp.Compare(a.ID(), b.ID()) })
	var text strings.Builder
	for _, other := range all {
		switch {
		case !keep(other):
		case other.ID() == c.ID():
			text.WriteString(c.DescribeSelf(args))
		default:
			text.WriteString(other.Describe())
		}
	}
	return resp.Verbatim(text.String())
}

func parseListFilter(args [][]byte) (keep func(Client) bool, err error) {
	switch {
	case len(args) == 2:
		return func(Client) bool { return true }, nil
	case len(args) == 4 && command.IsKeyword(args[2], "TYPE"):
		class, err := parseClass(args[3])
		return func(c Client) bool { return c.Traits().Class == class }, err
	case len(args) > 3 && command.IsKeyword(args[2], "ID"):
		ids := make(map[int64]bool, len(args)-3)
		for _, a := range args[3:] {
			id, err := resp.ParseInt(a)
			if err != nil {
				return nil, resp.ErrClientID
			}
			ids[id] = true
		}
		return func(c Client) bool { return ids[c.ID()] }, nil
	}
	return nil, resp.ErrSyntax
}

func clientInfo(c Conn, args [][]byte) resp.Value { return resp.Verbatim(c.DescribeSelf(args)) }

type killFilter struct {
	id          int64 // 0 matches any client
	class       Class
	addr, laddr string
	user        string // "" matches any user
	maxAge      int64  // seconds; 0 matches any age
	skipMe      bool
}

func (k *killFilter) matches(c Client, caller int64) bool {
	if k.id != 0 && c.ID() != k.id || k.skipMe && c.ID() == caller {
		return false
	}
	t := c.Traits()
	return (k.class == classAny || t.Class == k.class) && (k.user == "" || t.User == k.user) &&
		(k.addr == "" || t.Addr == k.addr) && (k.laddr == "" || t.LocalAddr == k.laddr) && t.Age >= k.maxAge
}

// clientKill implements CLIENT KILL. The old form takes one address and fails if no client matches;
// the new form returns the number of closed connections.
func clientKill(c Conn, args [][]byte) resp.Value {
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
	case k.user != "" && c.Users().Find(k.user) == nil:
		return resp.Err(resp.NoSuchUser.With([]byte(k.user)))
	}
	return resp.Int(k.apply(c))
}

// apply closes the matching connections and returns how many there were. The caller's own
// connection is closed after the reply is sent.
func (k *killFilter) apply(caller Conn) (n int64) {
	for _, c := range caller.Clients() {
		if !k.matches(c, caller.ID()) {
			continue
		}
		n++
		if c.ID() == caller.ID() {
			caller.CloseUnanswered()
			continue
		}
		c.Kill()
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
		if !command.IsKeyword(value, "YES") && !command.IsKeyword(value, "NO") {
			return resp.ErrSyntax
		}
		k.skipMe = command.IsKeyword(value, "YES")
	default:
		return resp.ErrSyntax
	}
	return nil
}
