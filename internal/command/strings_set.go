package command

import (
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func setSpecs() []*Spec {
	const perKey = "O(N) in the number of keys"
	return []*Spec{
		{
			Name: "set", Arity: -3, Flags: FlagDenyOOM, Since: "1.0.0", Complexity: "O(1)",
			Keys:    []Keys{{Flags: KeyRW | KeyAccess | KeyUpdate | KeyVariableFlags, First: 1, Step: 1, Vary: setKeyFlags}},
			Summary: "Sets the string value of a key, optionally with a TTL or only if the key does or does not exist.",
			Syntax: "key value [NX | XX] [GET] " +
				"[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
			Do: Writes(parseSet, set),
		},
		{
			Name: "setnx", Arity: 3, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyOW | KeyInsert), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Stores a string at a key unless the key already exists.", Syntax: "key value",
			Do: Writes(parseKeyValue, setNX),
		},
		{
			Name: "setex", Arity: 4, Flags: FlagDenyOOM, Keys: oneKey(KeyOW | KeyUpdate), Since: "2.0.0", Complexity: "O(1)",
			Summary: "Sets a string value with a TTL in seconds.", Syntax: "key seconds value",
			Do: Writes(parseSetEx("setex", ttlSeconds), set),
		},
		{
			Name: "psetex", Arity: 4, Flags: FlagDenyOOM, Keys: oneKey(KeyOW | KeyUpdate), Since: "2.6.0", Complexity: "O(1)",
			Summary: "Sets a string value with a TTL in milliseconds.", Syntax: "key milliseconds value",
			Do: Writes(parseSetEx("psetex", ttlMillis), set),
		},
		{
			Name: "getset", Arity: 3, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyAccess | KeyUpdate), Since: "1.0.0",
			Complexity: "O(1)", Deprecated: "6.2.0", ReplacedBy: "`SET` with the `!GET` argument",
			Summary: "Stores a string at a key and returns the previous value.", Syntax: "key value",
			Do: Writes(parseGetSet, set),
		},
		{
			Name: "mset", Arity: -3, Flags: FlagDenyOOM, Keys: pairs(KeyOW | KeyUpdate), Since: "1.0.1",
			Tips: perShard("all_succeeded"), Complexity: perKey,
			Summary: "Atomically stores strings at multiple keys.", Syntax: "key value [key value ...]",
			Do: Writes(parsePairs("mset"), mset),
		},
		{
			Name: "msetnx", Arity: -3, Flags: FlagDenyOOM, Keys: pairs(KeyOW | KeyInsert), Since: "1.0.1",
			Tips: perShard("agg_min"), Complexity: perKey,
			Summary: "Atomically stores strings at multiple keys if none of the keys exists.", Syntax: "key value [key value ...]",
			Do: Writes(parsePairs("msetnx"), msetNX),
		},
	}
}

// pairs returns the key specification for alternating keys and values.
func pairs(f KeyFlags) []Keys { return []Keys{{Flags: f, First: 1, Last: -1, Step: 2}} }

// setFlags holds SET's options, except for the expire time.
type setFlags uint8

const (
	setNew      setFlags = 1 << iota // NX
	setExisting                      // XX
	setGet                           // GET
	setKeep                          // KEEPTTL
)

type setOp struct {
	key, value []byte
	expiry     expiry
	flags      setFlags
}

// parseSet parses SET's options, which may appear in any order. It parses the expire time last so
// that errors are reported in the same order as in Redis.
func parseSet(args [][]byte) (setOp, error) {
	op := setOp{key: args[1], value: args[2]}
	var number []byte
	var kind timeUnit
	for i := 3; i < len(args); i++ {
		arg := args[i]
		if u := expiryUnit(arg); u != 0 {
			if (kind != 0 && kind != u) || op.flags&setKeep != 0 || i+1 == len(args) {
				return setOp{}, resp.ErrSyntax
			}
			i++
			kind, number = u, args[i]
			continue
		}
		switch {
		case is(arg, "nx") && op.flags&setExisting == 0:
			op.flags |= setNew
		case is(arg, "xx") && op.flags&setNew == 0:
			op.flags |= setExisting
		case is(arg, "get"):
			op.flags |= setGet
		case is(arg, "keepttl") && kind == 0:
			op.flags |= setKeep
		default:
			return setOp{}, resp.ErrSyntax
		}
	}
	if kind == 0 {
		return op, nil
	}
	var err error
	op.expiry, err = parseExpiry("set", number, kind, false)
	return op, err
}

// expiryUnit returns the unit of an EX, PX, EXAT or PXAT option, or 0 for any other option.
func expiryUnit(option []byte) timeUnit {
	switch {
	case is(option, "ex"):
		return ttlSeconds
	case is(option, "px"):
		return ttlMillis
	case is(option, "exat"):
		return unixSeconds
	case is(option, "pxat"):
		return unixMillis
	}
	return 0
}

// setKeyFlags returns the key flags for a SET call. With the GET option, SET also reads the key.
func setKeyFlags(args [][]byte) KeyFlags {
	for i := 3; i < len(args); i++ {
		if is(args[i], "get") {
			return KeyRW | KeyAccess | KeyUpdate
		}
	}
	return KeyOW | KeyUpdate
}

func parseSetEx(command string, u timeUnit) func(args [][]byte) (setOp, error) {
	return func(args [][]byte) (setOp, error) {
		expiry, err := parseExpiry(command, args[2], u, false)
		return setOp{key: args[1], value: args[3], expiry: expiry}, err
	}
}

func parseGetSet(args [][]byte) (setOp, error) {
	return setOp{key: args[1], value: args[2], flags: setGet}, nil
}

// set executes SET, SETEX, PSETEX and GETSET. An expire time that overflows is an error even if the
// conditions are not met.
func set(tx *store.Tx, op setOp) resp.Value {
	expireTime, err := op.expireTime(tx.Now())
	if err != nil {
		return resp.Err(err)
	}
	reply := resp.OK
	if op.flags&(setGet|setNew|setExisting) != 0 {
		var done bool
		if reply, done = op.checkExisting(tx); done {
			return reply
		}
	}
	setString(tx, op.key, op.value, expireTime, "set")
	if op.expiry.given {
		notifyExpire(tx, op.key, expireTime)
	}
	return reply
}

func setNX(tx *store.Tx, op keyValueOp) resp.Value {
	if tx.Find(op.key) != nil {
		return resp.Zero
	}
	setString(tx, op.key, op.value, 0, "set")
	return resp.One
}

// checkExisting looks up the key for the GET, NX and XX options and returns the command's reply.
// The second result is true if the command must not write the key.
func (op *setOp) checkExisting(tx *store.Tx) (reply resp.Value, done bool) {
	old := tx.Find(op.key)
	if op.flags&setGet == 0 {
		if !op.meets(old) {
			return resp.Null, true
		}
		return resp.OK, false
	}
	if old != nil && old.Type() != store.TypeString {
		return resp.Err(resp.ErrWrongType), true
	}
	return bulk(old), !op.meets(old)
}

// meets reports whether the NX and XX conditions are satisfied. old is nil if the key does not
// exist.
func (op *setOp) meets(old *store.Entry) bool {
	return (op.flags&setNew == 0 || old == nil) && (op.flags&setExisting == 0 || old != nil)
}

// expireTime returns the expire time to pass to store.Tx.Set.
func (op *setOp) expireTime(now int64) (int64, error) {
	if op.flags&setKeep != 0 {
		return store.KeepTTL, nil
	}
	return op.expiry.resolve(now)
}

func parsePairs(command string) func(args [][]byte) ([][]byte, error) {
	return func(args [][]byte) ([][]byte, error) {
		if len(args)%2 == 0 {
			return nil, resp.Arity(command)
		}
		return args[1:], nil
	}
}

func mset(tx *store.Tx, pairs [][]byte) resp.Value {
	for i := 0; i < len(pairs); i += 2 {
		setString(tx, pairs[i], pairs[i+1], 0, "set")
	}
	return resp.OK
}

func msetNX(tx *store.Tx, pairs [][]byte) resp.Value {
	for i := 0; i < len(pairs); i += 2 {
		if tx.Find(pairs[i]) != nil {
			return resp.Zero
		}
	}
	mset(tx, pairs)
	return resp.One
}
