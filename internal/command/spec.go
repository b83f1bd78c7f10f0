// Package command defines and executes commands. A Spec is the single description of a command;
// dispatch, validation, the COMMAND replies, metrics, documentation and tests are all derived from
// it. The package also implements the data commands, in files named after their command group, and
// executes them through Call. The package is deterministic: it uses no clock, network or
// goroutines, and a command's result depends only on the store and the arguments.
package command

import (
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/store"
)

// Route specifies where a command executes.
type Route uint8

// Command routes.
const (
	// RouteRead reads the local node's state.
	RouteRead Route = iota + 1
	// RouteWrite goes through the log and executes on every node.
	RouteWrite
	// RouteLocal affects only the connection or the local node.
	RouteLocal
	// RouteReplicated is like RouteWrite, but for commands that Redis does not flag as writes.
	RouteReplicated
)

// Flags holds the properties of a command, named as in COMMAND INFO. "write" and "readonly" are
// derived from the route instead.
type Flags uint32

// Command flags.
const (
	FlagDenyOOM     Flags = 1 << iota // may increase memory usage; rejected when out of memory
	FlagAdmin                         // administrative command
	FlagPubSub                        // pub/sub command
	FlagNoScript                      // not allowed in scripts
	FlagBlocking                      // may block
	FlagLoading                       // allowed while the node is loading
	FlagStale                         // allowed on a replica without a master
	FlagFast                          // O(1) or O(log N); a fast read can run inline
	FlagNoAuth                        // allowed before AUTH
	FlagNoMulti                       // not allowed inside MULTI
	FlagMovableKeys                   // keys cannot be found by position alone
	FlagSkipMonitor                   // MONITOR shows the command before it runs, not after
	FlagSkipSlowlog                   // not recorded by SLOWLOG
	FlagNoAsyncLoading
	FlagNoMandatoryKeys
	FlagAllowBusy
	FlagMayReplicate // paused by CLIENT PAUSE WRITE; COMMAND does not show this flag
	FlagSubscribed   // allowed on a RESP2 connection in subscribed mode
	FlagNoQueue      // executes immediately inside MULTI (EXEC, DISCARD, WATCH, ...)
	FlagInternal     // internal operation that clients cannot call
	FlagMarkedWrite  // a local or read command that Redis flags as "write"
	FlagSystem       // not meant for applications; only COMMAND DOCS shows this flag
	FlagNotReadOnly  // a read command that Redis does not flag as "readonly"
	FlagDurable      // a local command that an ephemeral node rejects; COMMAND does not show this flag
	// FlagLazy marks a read that is not fast, but holds the store's lock only for a lookup because
	// its reply is lazy (see resp.Lazy). COMMAND does not show this flag.
	FlagLazy
	// FlagImplicitKeys marks a command that finds its keys through an index. Replicas redirect
	// Redis Cluster clients as if it named a key, and a shard sends it to all shards. COMMAND does
	// not show this flag.
	FlagImplicitKeys
	FlagFlushes // deletes all keys of a database; COMMAND does not show this flag
	FlagRemoves // deletes or renames its keys; COMMAND does not show this flag
)

// KeyFlags describes how a command accesses a key. The flags are named as in Redis.
type KeyFlags uint16

// Key flags.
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

// Keys is a key specification: it describes where a call's keys are among its arguments.
type Keys struct {
	Flags KeyFlags
	// First is the index of the first key; the command name is at index 0. Last is the index of the
	// last key, relative to First. A negative Last counts from the end (-1 is the last argument).
	// Step is the distance between keys.
	First, Last, Step int
	// Limit, if positive, means that the keys are only the first 1/Limit of the arguments from the
	// first key on. Last must then be -1.
	Limit int
	// KeyNum, if positive, means that the argument at First is the number of keys and that the keys
	// start at First+KeyNum.
	KeyNum int
	// Keyword, if not empty, is the argument that precedes the keys. The search for the keyword
	// starts at First and runs backward if First is negative.
	Keyword string
	// Search, if not nil, returns the index of the only key argument, or 0 if there is none.
	// COMMAND INFO reports such a specification as "unknown".
	Search func(args [][]byte) int
	// Derived means that Search finds a pattern, not a key. The pattern can expand to any key name,
	// so the user needs permission for all keys.
	Derived bool
	// Vary returns the flags for a specific call; Flags is then the union of all possible results.
	// Vary must be set if and only if Flags includes KeyVariableFlags.
	Vary func(args [][]byte) KeyFlags
}

// Channels specifies which arguments of a command are channels subject to ACL checks.
type Channels uint8

// Channel argument layouts.
const (
	NoChannels      Channels = iota
	OneChannel               // the first argument
	ManyChannels             // all arguments
	ChannelPatterns          // all arguments, as patterns
)

// Spec describes one command. Specs are built at startup and joined into a Table, after which they
// are immutable.
type Spec struct {
	Name       string // lower case; for a subcommand, without the container's name
	Arity      int    // argument count including the name; -n means at least n
	Flags      Flags
	Keys       []Keys
	Channels   Channels
	Tips       []string // command tips for COMMAND INFO
	Group      string   // "string", "generic", "connection", "server", ...
	Since      string   // the Redis version that introduced the command
	Complexity string
	Summary    string // one-line description; must not be copied from Redis
	Syntax     string // the arguments after the name, as shown in the documentation
	LexBounds  bool   // range bounds may be strings instead of numbers
	PerNode    bool   // the reply depends on the node, so replicated scripts cannot call it
	Newer      bool   // not in Redis 7.0.15, so tests compare it with a newer server
	Deprecated string // the Redis version that deprecated it, if any
	ReplacedBy string // if deprecated, the replacement that Redis recommends
	Sub        []*Spec
	Do         Handler // zero if the command is only a container for subcommands
	// ClusterCheck, if not nil, returns an error for calls that Redis Cluster clients may not make
	// even though their keys are in one slot.
	ClusterCheck func(args [][]byte) error

	// Refuse, if not nil, may return a more helpful error for a subcommand that is not in Sub.
	Refuse func(sub []byte) error
	// NamesServer, if not nil, reports whether a call can give the nodes an address at which they
	// log in with their own credentials. Only users for which MayNameServers is true may make it.
	NamesServer func(args [][]byte) bool
	// Secret, if not nil, reports whether argument i may be a password and must be redacted.
	Secret func(args [][]byte, i int) bool
	// Audit specifies whether and how the command appears in the audit trail.
	Audit Audit

	// Level is the apply level that introduced the command, or 0 if the command has always existed.
	// While the cluster is below that level, the command is rejected, even in scripts, because some
	// nodes may not support it.
	Level int

	table   *Table           // set by Join
	acl     acl.Command      // set by Join
	audited bool             // set by Join
	parent  *Spec            // set by Join
	subs    map[string]*Spec // the specs in Sub, keyed by name; set by Join
	// replies returns the command's entries for COMMAND INFO and COMMAND DOCS. They are built once
	// and shared, because a single short request can ask for them thousands of times. It is set by
	// Join.
	replies func() (info, docs resp.Value)
}

// Conn is the connection as seen by a RouteLocal handler.
type Conn interface {
	CloseUnanswered() // closes the connection after the current batch, without a further reply
}

// Handler implements a command for its route. Create one with Reads, Writes, Replicates or Locally.
// Its functions are safe for concurrent use and do not retain their arguments.
type Handler struct {
	Route Route
	// Check rejects malformed arguments before the command is submitted. It may assume a valid
	// arity. Check is pure and never panics.
	Check func(args [][]byte) error
	// Prepare, if not nil, rewrites the arguments before they are queued, forwarded or executed. It
	// hashes passwords and makes node-local settings explicit. If it changes anything, it returns a
	// new slice.
	Prepare func(args [][]byte, allChannels bool) [][]byte
	// Heavy, if not nil, predicts from the arguments whether a call will delay other commands by
	// milliseconds.
	Heavy func(args [][]byte) bool
	// Read computes the reply from the state. It is set for RouteRead.
	Read func(r *store.Reader, args [][]byte) resp.Value
	// Frozen computes the reply from a frozen view, without holding the lock. A read that may be
	// slow sets both Frozen and Read. Frozen is used if the database has at least FrozenMinKeys
	// keys.
	Frozen        func(f *store.Frozen, db int, args [][]byte) resp.Value
	FrozenMinKeys int
	// Apply modifies the state and returns the reply. It is set for RouteWrite and RouteReplicated.
	Apply func(tx *store.Tx, args [][]byte) resp.Value
	// renewal, if not nil, describes a call for the TOUCHAFTER option of session policies.
	renewal func(args [][]byte) renewal
	// Script runs a script, using sc to execute the script's commands. It is set instead of Read or
	// Apply.
	Script func(sc *ScriptContext, args [][]byte) resp.Value
	// declared returns the flags of the script that a call names, or 0 if there is no such script.
	// It is set for EVAL, EVALSHA and FCALL.
	declared func(stored *store.Scripts, name []byte) script.Flags
	// scriptSource is set if the first argument is the script's source code, not its name.
	scriptSource bool
	// Wait, if not nil, describes what a call should wait for if Apply or Read returns a null
	// reply.
	Wait func(args [][]byte) Wait
	// Local executes the command on the connection or node. It is set for RouteLocal.
	Local func(c Conn, args [][]byte) resp.Value
	// InScript executes a RouteLocal command on behalf of a script, and may select another
	// database. If it is nil, scripts cannot call the command.
	InScript func(r *store.Reader, args [][]byte) resp.Value
	// compile implements Table.CompileScripts. It is set only for EVAL.
	compile func(stored *store.Scripts, proceed func() bool)
}

// Logged reports whether the command can appear in the log.
func (h *Handler) Logged() bool { return h.Apply != nil || h.Script != nil && h.Route != RouteRead }

// Reads returns a RouteRead handler that parses the arguments and runs the resulting operation. The
// parse function must be pure.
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

// Writes returns a RouteWrite handler. The parse function must be pure. The apply function runs on
// every node.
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

// Replicates is like Writes, but for a command that Redis does not flag as a write.
func Replicates[T any](parse func(args [][]byte) (T, error), apply func(tx *store.Tx, op T) resp.Value) Handler {
	h := Writes(parse, apply)
	h.Route = RouteReplicated
	return h
}

// Locally returns a RouteLocal handler.
func Locally(run func(c Conn, args [][]byte) resp.Value) Handler {
	return Handler{Route: RouteLocal, Check: func([][]byte) error { return nil }, Local: run}
}

func checkOf[T any](parse func(args [][]byte) (T, error)) func(args [][]byte) error {
	return func(args [][]byte) error {
		_, err := parse(args)
		return err
	}
}

// FirstKey returns the first key in args. It returns nil if there are no keys or if the first key
// has no fixed position. The result aliases args.
func (s *Spec) FirstKey(args [][]byte) []byte {
	if len(s.Keys) == 0 {
		return nil
	}
	k := &s.Keys[0]
	at := k.First + k.KeyNum
	if k.Keyword != "" || k.First <= 0 || at >= len(args) || k.KeyNum > 0 && string(args[k.First]) == "0" {
		return nil
	}
	return args[at]
}

// FullName returns the canonical name, such as "get" or "client|list".
func (s *Spec) FullName() string {
	if s.parent == nil {
		return s.Name
	}
	return s.parent.Name + "|" + s.Name
}

// Has reports whether all of the given flags are set.
func (s *Spec) Has(f Flags) bool { return s.Flags&f == f }
