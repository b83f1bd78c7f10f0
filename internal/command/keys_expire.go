package command

import (
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Replies for a missing key and for a key without a TTL.
const (
	noKey = -2
	noTTL = -1
)

func ttlSpecs() []*Spec {
	query := func(s Spec, tips []string, u timeUnit) *Spec {
		s.Arity, s.Flags, s.Keys, s.Tips = 2, FlagFast, oneKey(KeyRO|KeyAccess), tips
		s.Complexity, s.Syntax = "O(1)", "key"
		s.Do = Reads(parseKey, func(r *store.Reader, key []byte) resp.Value { return ttlOf(r, key, u) })
		return &s
	}
	return []*Spec{
		query(Spec{Name: "ttl", Since: "1.0.0", Summary: "Returns the remaining TTL of a key in seconds."}, nondeterministic(), ttlSeconds),
		query(Spec{Name: "pttl", Since: "2.6.0", Summary: "Returns the remaining TTL of a key in milliseconds."}, nondeterministic(), ttlMillis),
		query(Spec{Name: "expiretime", Since: "7.0.0", Summary: "Returns the expiration time of a key as a Unix timestamp in seconds."}, nil, unixSeconds),
		query(Spec{Name: "pexpiretime", Since: "7.0.0", Summary: "Returns the expiration time of a key as a Unix timestamp in milliseconds."}, nil, unixMillis),
		{
			Name: "persist", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRW | KeyUpdate), Since: "2.2.0", Complexity: "O(1)",
			Summary: "Removes the TTL from a key.", Syntax: "key",
			Do: Writes(parseKey, persist),
		},
	}
}

// ttlOf replies with a key's TTL or expire time. Seconds are rounded to the nearest integer.
func ttlOf(r *store.Reader, key []byte, u timeUnit) resp.Value {
	e := r.Peek(key)
	if e == nil {
		return resp.Int(noKey)
	}
	n := e.ExpireTime()
	if n == 0 {
		return resp.Int(noTTL)
	}
	if u.isRelative() {
		n = max(n-r.Now(), 0)
	}
	if u.inSeconds() {
		n = n/1000 + (n%1000+500)/1000
	}
	return resp.Int(n)
}

func persist(tx *store.Tx, key []byte) resp.Value {
	e := tx.Find(key)
	return resp.Flag(e != nil && persistEntry(tx, e, key))
}

// persistEntry removes the entry's TTL, records the event, and reports whether there was a TTL.
func persistEntry(tx *store.Tx, e *store.Entry, key []byte) bool {
	if e.ExpireTime() == 0 {
		return false
	}
	tx.SetExpireTime(e, 0)
	tx.Notify(store.ClassGeneric, "persist", key)
	return true
}

// expireEntry sets the entry's expire time and records the event. If that time has passed, it
// removes the key instead.
func expireEntry(tx *store.Tx, e *store.Entry, key []byte, expireTime int64) {
	if tx.HasPassed(expireTime) {
		remove(tx, key)
		return
	}
	// An imported expire time may be before 1970. Clamp it to 1, because 0 means no TTL.
	tx.SetExpireTime(e, max(expireTime, 1))
	tx.Notify(store.ClassGeneric, "expire", key)
}

func expireSpecs() []*Spec {
	expiring := func(s Spec, number string, u timeUnit) *Spec {
		s.Arity, s.Flags, s.Keys, s.Complexity = -3, FlagFast, oneKey(KeyRW|KeyUpdate), "O(1)"
		s.Syntax = "key " + number + " [NX | XX | GT | LT]"
		parse := parseExpire(s.Name, u)
		s.Do = renews(parse, Writes(parse, expire))
		return &s
	}
	return []*Spec{
		expiring(Spec{Name: "expire", Since: "1.0.0", Summary: "Sets the TTL of a key in seconds."}, "seconds", ttlSeconds),
		expiring(Spec{Name: "pexpire", Since: "2.6.0", Summary: "Sets the TTL of a key in milliseconds."}, "milliseconds", ttlMillis),
		expiring(Spec{Name: "expireat", Since: "1.2.0", Summary: "Sets the expiration time of a key to a Unix timestamp in seconds."}, "unix-time-seconds", unixSeconds),
		expiring(Spec{Name: "pexpireat", Since: "2.6.0", Summary: "Sets the expiration time of a key to a Unix timestamp in milliseconds."}, "unix-time-milliseconds", unixMillis),
	}
}

// expireFlags holds the conditions accepted by the EXPIRE family of commands.
type expireFlags uint8

const (
	expireNew expireFlags = 1 << iota // NX: only if the key has no TTL
	expireOld                         // XX: only if the key has a TTL
	// GT: only if the new time is later. A key without a TTL never qualifies.
	expireLater
	expireEarlier // LT: only if the new time is earlier
)

// expireFlag returns the named condition, or 0 if the name is unknown.
func expireFlag(arg []byte) expireFlags {
	switch {
	case is(arg, "nx"):
		return expireNew
	case is(arg, "xx"):
		return expireOld
	case is(arg, "gt"):
		return expireLater
	case is(arg, "lt"):
		return expireEarlier
	}
	return 0
}

type expireOp struct {
	key    []byte
	expiry expiry
	flags  expireFlags
}

// parseExpire returns a parser for the EXPIRE family. The conditions are parsed before the time so
// that errors are reported in the same order as in Redis.
func parseExpire(command string, u timeUnit) func(args [][]byte) (expireOp, error) {
	return func(args [][]byte) (expireOp, error) {
		op := expireOp{key: args[1]}
		for _, arg := range args[3:] {
			flag := expireFlag(arg)
			if flag == 0 {
				return expireOp{}, resp.UnsupportedOption(arg)
			}
			op.flags |= flag
		}
		switch f := op.flags; {
		case f&expireNew != 0 && f != expireNew:
			return expireOp{}, resp.ErrNXConflict
		case f&expireLater != 0 && f&expireEarlier != 0:
			return expireOp{}, resp.ErrGTConflict
		}
		var err error
		op.expiry, err = parseExpiry(command, args[2], u, true)
		return op, err
	}
}

func expire(tx *store.Tx, op expireOp) resp.Value {
	expireTime, err := op.expiry.resolve(tx.Now())
	if err != nil {
		return resp.Err(err)
	}
	e := tx.Find(op.key)
	if e == nil || !op.flags.allow(e.ExpireTime(), expireTime) {
		return resp.Zero
	}
	expireEntry(tx, e, op.key, expireTime)
	return resp.One
}

// allow reports whether the conditions permit replacing the old expire time (0 for none).
func (f expireFlags) allow(old, expireTime int64) bool {
	switch {
	case f&expireNew != 0 && old != 0,
		f&expireOld != 0 && old == 0,
		f&expireLater != 0 && (old == 0 || expireTime <= old),
		f&expireEarlier != 0 && old != 0 && expireTime >= old:
		return false
	}
	return true
}
