package command

import (
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func setSpecs() []*Spec {
	const perKey = "O(N) in the number of keys"
	parseSeconds, parseMillis := parseSetEx("setex", ttlSeconds), parseSetEx("psetex", ttlMillis)
	return []*Spec{
		{
			Name: "set", Arity: -3, Flags: FlagDenyOOM, Since: "1.0.0", Complexity: "O(1)",
			Keys:    []Keys{{Flags: KeyRW | KeyAccess | KeyUpdate | KeyVariableFlags, First: 1, Step: 1, Vary: setKeyFlags}},
			Summary: "Sets the string value of a key, optionally with a TTL or only if a condition holds.",
			Syntax:  "key value [NX | XX | " + comparisonSyntax + "] [GET] " + setExpirySyntax,
			Do:      renews(parseSet, Writes(parseSet, set)),
		},
		{
			Name: "setnx", Arity: 3, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyOW | KeyInsert), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Stores a string at a key unless the key already exists.", Syntax: "key value",
			Do: Writes(parseKeyValue, setNX),
		},
		{
			Name: "setex", Arity: 4, Flags: FlagDenyOOM, Keys: oneKey(KeyOW | KeyUpdate), Since: "2.0.0", Complexity: "O(1)",
			Summary: "Sets a string value with a TTL in seconds.", Syntax: "key seconds value",
			Do: renews(parseSeconds, Writes(parseSeconds, set)),
		},
		{
			Name: "psetex", Arity: 4, Flags: FlagDenyOOM, Keys: oneKey(KeyOW | KeyUpdate), Since: "2.6.0", Complexity: "O(1)",
			Summary: "Sets a string value with a TTL in milliseconds.", Syntax: "key milliseconds value",
			Do: renews(parseMillis, Writes(parseMillis, set)),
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
		{
			Name: "msetex", Arity: -4, Flags: FlagDenyOOM | FlagMovableKeys, Keys: []Keys{{Flags: KeyOW | KeyUpdate, First: 1, KeyNum: 1, Step: 2}},
			Since: "8.4.0", Newer: true, Tips: perShard("all_succeeded"), Complexity: perKey,
			Summary: "Atomically stores strings at multiple keys, optionally with a TTL. NX requires that none of the keys exist, and XX that all of them do.",
			Syntax:  "numkeys key value [key value ...] [NX | XX] " + setExpirySyntax,
			Do:      Writes(parseMSetEx, msetEx),
		},
	}
}

const setExpirySyntax = "[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]"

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
	setOptions
}

// setOptions holds the options of SET and MSETEX.
type setOptions struct {
	expiry     expiry
	comparison comparison
	flags      setFlags
}

func parseSet(args [][]byte) (setOp, error) {
	op := setOp{key: args[1], value: args[2]}
	if err := op.parse("set", args[3:], true); err != nil {
		return setOp{}, err
	}
	return op, op.comparison.check()
}

// parse parses options, which may appear in any order. GET and comparisons are valid only for a
// single key. The expire time is parsed last so that errors are reported in the same order as in
// Redis.
func (o *setOptions) parse(command string, args [][]byte, singleKey bool) (err error) {
	var number []byte
	var unit timeUnit
	for i := 0; i < len(args); i++ {
		hasValue := i+1 < len(args)
		if u := expiryUnit(args[i]); u != 0 && hasValue && (unit == 0 || unit == u) {
			i++
			unit, number = u, args[i]
		} else if f := setFlag(args[i]); f != 0 {
			o.flags |= f
		} else if k := comparisonOf(args[i]); k != 0 && hasValue && (!o.comparison.given() || o.comparison.kind == k) {
			i++
			o.comparison = comparison{k, args[i]}
		} else {
			return resp.ErrSyntax
		}
	}
	switch exists := o.flags & (setNew | setExisting); {
	case exists == setNew|setExisting, exists != 0 && o.comparison.given(), unit != 0 && o.flags&setKeep != 0,
		!singleKey && (o.flags&setGet != 0 || o.comparison.given()):
		return resp.ErrSyntax
	case unit != 0:
		o.expiry, err = parseExpiry(command, number, unit, false)
	}
	return err
}

// setFlag returns the flag for an option without a value, or 0 for any other argument.
func setFlag(option []byte) setFlags {
	switch {
	case is(option, "nx"):
		return setNew
	case is(option, "xx"):
		return setExisting
	case is(option, "get"):
		return setGet
	case is(option, "keepttl"):
		return setKeep
	}
	return 0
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
// As in Redis, a comparison does not require read permission.
func setKeyFlags(args [][]byte) KeyFlags {
	flags := KeyOW | KeyUpdate
	for i := 3; i < len(args); i++ {
		if is(args[i], "get") {
			return KeyRW | KeyAccess | KeyUpdate
		}
		if comparisonOf(args[i]) != 0 {
			flags = KeyRW | KeyUpdate
		}
	}
	return flags
}

func parseSetEx(command string, u timeUnit) func(args [][]byte) (setOp, error) {
	return func(args [][]byte) (setOp, error) {
		expiry, err := parseExpiry(command, args[2], u, false)
		return setOp{key: args[1], value: args[3], setOptions: setOptions{expiry: expiry}}, err
	}
}

func parseGetSet(args [][]byte) (setOp, error) {
	return setOp{key: args[1], value: args[2], setOptions: setOptions{flags: setGet}}, nil
}

// set executes SET, SETEX, PSETEX and GETSET. An expire time that overflows is an error even if the
// conditions are not met.
func set(tx *store.Tx, op setOp) resp.Value {
	expireTime, err := op.expireTime(tx.Now())
	if err != nil {
		return resp.Err(err)
	}
	reply := resp.OK
	if op.flags&(setGet|setNew|setExisting) != 0 || op.comparison.given() {
		var done bool
		if reply, done = op.checkExisting(tx); done {
			return reply
		}
	}
	op.write(tx, op.key, op.value, expireTime)
	return reply
}

// write stores a value and records its events.
func (o *setOptions) write(tx *store.Tx, key, value []byte, expireTime int64) {
	setString(tx, key, value, expireTime, "set")
	if o.expiry.given {
		notifyExpire(tx, key, expireTime)
	}
}

func setNX(tx *store.Tx, op keyValueOp) resp.Value {
	if tx.Find(op.key) != nil {
		return resp.Zero
	}
	setString(tx, op.key, op.value, 0, "set")
	return resp.One
}

// checkExisting looks up the key for GET and the conditions, and returns the command's reply. The
// second result is true if the command must not write the key.
func (op *setOp) checkExisting(tx *store.Tx) (reply resp.Value, done bool) {
	old := tx.Find(op.key)
	if old != nil && old.Type() != store.TypeString && (op.flags&setGet != 0 || op.comparison.given()) {
		return resp.Err(resp.ErrWrongType), true
	}

	// The late write of an ended session appears to succeed even with XX. If it failed, some
	// libraries would save the session under a new ID, which has no tombstone.
	late := old == nil && op.flags&setExisting != 0 && tx.DiscardsLateWrite(op.key, op.value)

	switch met := late || op.meets(old) && op.comparison.holds(&tx.Reader, old); {
	case op.flags&setGet != 0:
		return bulk(old), !met
	case met:
		return resp.OK, false
	}
	return resp.Null, true
}

// meets reports whether the NX and XX conditions are satisfied. old is nil if the key does not
// exist.
func (o *setOptions) meets(old *store.Entry) bool {
	return (o.flags&setNew == 0 || old == nil) && (o.flags&setExisting == 0 || old != nil)
}

// expireTime returns the expire time to pass to store.Tx.Set.
func (o *setOptions) expireTime(now int64) (int64, error) {
	if o.flags&setKeep != 0 {
		return store.KeepTTL, nil
	}
	return o.expiry.resolve(now)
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

type msetExOp struct {
	pairs [][]byte
	setOptions
}

func parseMSetEx(args [][]byte) (op msetExOp, err error) {
	n, ok := decimal.Parse(args[1])
	switch {
	case !ok || n < 1 || n > math.MaxInt32:
		return op, resp.ErrNumKeysValue
	case 2*n > int64(len(args)-2):
		return op, resp.ErrPairCount
	}
	op.pairs = args[2 : 2+2*n]
	err = op.parse("msetex", args[2+2*n:], false)
	return op, err
}

func msetEx(tx *store.Tx, op msetExOp) resp.Value {
	expireTime, err := op.expireTime(tx.Now())
	if err != nil {
		return resp.Err(err)
	}
	if op.flags&(setNew|setExisting) != 0 {
		for pair := range slices.Chunk(op.pairs, 2) {
			if !op.meets(tx.Find(pair[0])) {
				return resp.Zero
			}
		}
	}
	for pair := range slices.Chunk(op.pairs, 2) {
		if tx.Left() < 0 {
			break // work limit exceeded; the command will be rolled back
		}
		op.write(tx, pair[0], pair[1], expireTime)
	}
	return resp.One
}
