// Package command describes commands. A Spec says everything about one command, once; dispatch,
// refusals, the replies of COMMAND, metrics, documents and tests are derived from it. The package
// also has the data commands, one file for each group, and runs them (Call). It is deterministic:
// it knows no clock, no socket and no goroutine, and what a command does depends only on the store
// and its arguments.
package command

import (
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Route is where a command runs. Each command has exactly one.
type Route uint8

// The routes.
const (
	// RouteRead reads this node's state.
	RouteRead Route = iota + 1
	// RouteWrite goes through the log and runs on every node.
	RouteWrite
	// RouteLocal concerns this connection or this node.
	RouteLocal
	// RouteReplicated goes through the log, but Redis does not call it a write.
	RouteReplicated
)

// Flags are facts about a command that do not follow from others, in the words of COMMAND INFO.
// WRITE and READONLY follow from the route.
type Flags uint32

// The flags.
const (
	FlagDenyOOM     Flags = 1 << iota // may grow memory: refused when there is none
	FlagAdmin                         // for operators
	FlagPubSub                        // about channels
	FlagNoScript                      // not from a script
	FlagBlocking                      // may wait
	FlagLoading                       // allowed while the node is loading
	FlagStale                         // allowed on a replica without a master
	FlagFast                          // constant or logarithmic cost; such reads can run beside an entry
	FlagNoAuth                        // allowed before AUTH
	FlagNoMulti                       // not inside MULTI
	FlagMovableKeys                   // keys cannot be found by position alone
	FlagSkipMonitor                   // MONITOR shows it before it runs, not afterwards
	FlagSkipSlowlog                   // not recorded by SLOWLOG
	FlagNoAsyncLoading
	FlagNoMandatoryKeys
	FlagAllowBusy
	FlagMayReplicate // CLIENT PAUSE … WRITE holds it up; COMMAND does not show it
	FlagSubscribed   // allowed on a RESP2 connection in subscribed mode
	FlagQueueless    // runs at once inside MULTI instead of being queued (EXEC, DISCARD, WATCH …)
	FlagInternal     // no client can call it: an operation of the server itself
	FlagWriteReply   // a Local or Read command that Redis itself marks as write
	FlagSystem       // not for applications; only COMMAND DOCS shows it
	FlagUnmarked     // a Read command that Redis does not mark as readonly
)

// KeyFlags are what a command does with a key, in the words of key specifications.
type KeyFlags uint16

// The key flags.
const (
	KeyRO KeyFlags = 1 << iota
	KeyRW
	KeyOW
	KeyRM
	KeyAccess
	KeyUpdate
	KeyInsert
	KeyDelete
	KeyNotKey
	KeyIncomplete
	KeyVariableFlags
)

// Keys is one key specification: where keys begin and how to find them.
type Keys struct {
	Flags KeyFlags
	// First is the position of the first key; the command's name is at 0. Last is the position of
	// the last key relative to First, or from the end if it is negative (-1 is the last argument).
	// Step is the distance between two.
	First, Last, Step int
	// KeyNum, if above 0, says that the argument at First is the number of keys, and that they
	// begin at First+KeyNum.
	KeyNum int
	// Keyword, if not empty, says that the keys follow this word, which is searched from position
	// First on (backwards if First is negative).
	Keyword string
	// Search, if not nil, returns the position of the only key, 0 for none. COMMAND INFO calls such a
	// place unknown.
	Search func(args [][]byte) int
	// Derived says that Search finds a pattern from which the names of the keys are made. The user
	// must be permitted to use all keys.
	Derived bool
	// Vary, set together with KeyVariableFlags, returns what a call with these arguments does with
	// its keys. Flags are then the most that any call does.
	Vary func(args [][]byte) KeyFlags
}

// Channels says which arguments of a command are channels that its user must be permitted.
type Channels uint8

// What arguments can be.
const (
	NoChannels      Channels = iota
	OneChannel               // the first one
	ManyChannels             // all
	ChannelPatterns          // all are patterns of channels
)

// Spec is everything about one command. Specs are built once at start, joined into a Table, and
// never changed afterwards.
type Spec struct {
	Name       string   // lower case; of a subcommand its own word only
	Arity      int      // as Redis counts: name included, negative for "at least"
	Flags      Flags    // see Flags
	Keys       []Keys   // where its keys are
	Channels   Channels // which channels it uses
	Tips       []string // command tips as COMMAND INFO shows them
	Group      string   // "string", "generic", "connection", "server", "transactions" …
	Since      string   // the Redis version that introduced it
	Complexity string
	Summary    string // one sentence of our own
	Syntax     string // the arguments after the name, as documents show them
	TextBounds bool   // the ends of its range are no plain numbers
	PerNode    bool   // the reply depends on the node: scripts cannot call it
	Newer      bool   // not in redis-server 7.0.15: its script carries a documented transcript
	Deprecated string // the Redis version that deprecated it, empty if none did
	ReplacedBy string // what Redis recommends in place of a deprecated command
	Sub        []*Spec
	Do         Handler // how it runs; zero for a container of subcommands
	// Clustered returns why clients of Redis Cluster may not make a call, although its keys are in one
	// slot. It is nil if they may make any.
	Clustered func(args [][]byte) error

	// Secret reports whether the argument at i may be a password, which is shown nowhere. It is nil if none
	// can be.
	Secret func(args [][]byte, i int) bool

	// Level is the apply level that introduced the command, or 0 if it has always existed. Below
	// that level the command is refused, also in scripts, because some nodes may not know it.
	Level int

	table  *Table           // set by Join
	acl    acl.Command      // set by Join
	parent *Spec            // set by Join
	subs   map[string]*Spec // Sub by name, set by Join
	// replies returns the command's part of COMMAND INFO and COMMAND DOCS. They are built once and
	// shared, because a short request can ask for them thousands of times. Set by Join.
	replies func() (info, docs resp.Value)
}

// Conn is what a Local handler may ask of its connection.
type Conn interface {
	ID() int64        // unique within the node's life
	Proto() int       // 2 or 3
	DB() int          // selected database
	User() string     // authenticated user, "default" unless AUTH said otherwise
	CloseUnanswered() // close without another reply once the current batch is flushed
}

// Handler is the body of a command for its route, built by Reads, Writes, Replicates or Locally.
// Its functions are safe for concurrent use and keep no reference to the arguments.
type Handler struct {
	Route Route
	// Check refuses malformed arguments before anything is submitted. The number of arguments is
	// right. Check is pure and never panics.
	Check func(args [][]byte) error
	// Prepare returns the arguments with which the command is kept, passed on and run: passwords are
	// hashed, and what depends on settings of this node is written out. The slice is a new one if
	// anything changes. It is nil for commands that have neither.
	Prepare func(args [][]byte, allChannels bool) [][]byte
	// Heavy reports whether the arguments show that a call may hold up others for some
	// milliseconds; nil if no call does.
	Heavy func(args [][]byte) bool
	// Read answers from the state. It is set for RouteRead.
	Read func(r *store.Reader, args [][]byte) resp.Value
	// Frozen answers from a frozen view, outside the lock. Reads that may take long have it in addition
	// to Read. It is used if the database has FrozenFrom keys or more.
	Frozen     func(f *store.Frozen, db int, args [][]byte) resp.Value
	FrozenFrom int
	// Apply changes the state and answers. It is set for RouteWrite and RouteReplicated.
	Apply func(tx *store.Tx, args [][]byte) resp.Value
	// Script runs a script, whose commands in carries out. It is set instead of Read or Apply.
	Script func(in *Within, args [][]byte) resp.Value
	// scriptText says that the first argument is the text of the script, not its name.
	scriptText bool
	// Wait describes what a call waits for that Apply has answered with null. It is nil for commands
	// that never wait.
	Wait func(args [][]byte) Wait
	// Local answers for this connection or node. It is set for RouteLocal.
	Local func(c Conn, args [][]byte) resp.Value
	// InScript answers when a script calls a Local command. It may select another database. Without it
	// scripts cannot call the command.
	InScript func(r *store.Reader, args [][]byte) resp.Value
	// compile is for Table.CompileScripts. EVAL has it.
	compile func(kept *store.Scripts, goOn func() bool)
}

// Logged reports whether the command can be in the log.
func (h *Handler) Logged() bool { return h.Apply != nil || h.Script != nil && h.Route != RouteRead }

// Reads is a handler of route Read. parse is pure, and run answers what it parsed.
func Reads[T any](parse func(args [][]byte) (T, error), run func(r *store.Reader, op T) resp.Value) Handler {
	return Handler{
		Route: RouteRead,
		Check: checkOf(parse),
		Read: func(r *store.Reader, args [][]byte) resp.Value {
			op, err := parse(args)
			if err != nil {
				return resp.Err(err)
			}
			return run(r, op)
		},
	}
}

// Writes is a handler of route Write. parse is pure, and apply runs on every node.
func Writes[T any](parse func(args [][]byte) (T, error), apply func(tx *store.Tx, op T) resp.Value) Handler {
	return Handler{
		Route: RouteWrite,
		Check: checkOf(parse),
		Apply: func(tx *store.Tx, args [][]byte) resp.Value {
			op, err := parse(args)
			if err != nil {
				return resp.Err(err)
			}
			return apply(tx, op)
		},
	}
}

// Replicates is Writes for a command that Redis does not call a write.
func Replicates[T any](parse func(args [][]byte) (T, error), apply func(tx *store.Tx, op T) resp.Value) Handler {
	h := Writes(parse, apply)
	h.Route = RouteReplicated
	return h
}

// Locally is a handler of route Local.
func Locally(run func(c Conn, args [][]byte) resp.Value) Handler {
	return Handler{Route: RouteLocal, Check: func([][]byte) error { return nil }, Local: run}
}

func checkOf[T any](parse func(args [][]byte) (T, error)) func(args [][]byte) error {
	return func(args [][]byte) error {
		_, err := parse(args)
		return err
	}
}

// FirstKey is the first key among args, or nil if there is none or it has no fixed position. It
// aliases args.
func (s *Spec) FirstKey(args [][]byte) []byte {
	if len(s.Keys) == 0 {
		return nil
	}
	k := &s.Keys[0]
	if k.KeyNum > 0 || k.Keyword != "" || k.First <= 0 || k.First >= len(args) {
		return nil
	}
	return args[k.First]
}

// FullName is the name as COMMAND shows it: "get", "client|list".
func (s *Spec) FullName() string {
	if s.parent == nil {
		return s.Name
	}
	return s.parent.Name + "|" + s.Name
}

// Has reports whether all of the given flags are set.
func (s *Spec) Has(f Flags) bool { return s.Flags&f == f }
