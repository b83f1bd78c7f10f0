package command

import (
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Per-field replies of the field expiration commands.
const (
	noField        = -2
	noFieldTTL     = -1
	fieldUnchanged = 0 // an NX, XX, GT or LT condition was not met
	fieldChanged   = 1
	fieldRemoved   = 2 // the field was removed because its new expire time has passed
)

// maxFieldExpireTime is the latest field expire time that Redis supports, in ms.
const maxFieldExpireTime = 1<<46 - 1

func fieldTTLSpecs() []*Spec {
	named := func(s Spec, do Handler) *Spec {
		s.Arity, s.Since, s.Newer, s.Complexity, s.Syntax = -5, "7.4.0", true, perField, "key FIELDS numfields field [field ...]"
		s.Flags, s.Do = FlagFast, do
		return &s
	}
	query := func(s Spec, tips []string, u timeUnit) *Spec {
		s.Keys, s.Tips = oneKey(KeyRO|KeyAccess), tips
		return named(s, readsKey(store.TypeHash, parseFieldNames, func(r *store.Reader, e *store.Entry, op namesOp) resp.Value {
			return fieldTTLs(r, e, op, u)
		}))
	}
	return []*Spec{
		query(Spec{Name: "httl", Summary: "Returns the remaining TTL of hash fields in seconds."}, nondeterministic(), ttlSeconds),
		query(Spec{Name: "hpttl", Summary: "Returns the remaining TTL of hash fields in milliseconds."}, nondeterministic(), ttlMillis),
		query(Spec{Name: "hexpiretime", Summary: "Returns the expiration time of hash fields as a Unix timestamp in seconds."}, nil, unixSeconds),
		query(Spec{Name: "hpexpiretime", Summary: "Returns the expiration time of hash fields as a Unix timestamp in milliseconds."}, nil, unixMillis),
		named(Spec{Name: "hpersist", Keys: oneKey(KeyRW | KeyUpdate), Summary: "Removes the TTL from hash fields."},
			Writes(parseFieldNames, hpersist)),
	}
}

// parseFieldNames parses "key FIELDS numfields field [field ...]".
func parseFieldNames(args [][]byte) (namesOp, error) {
	if !is(args[2], "fields") {
		return namesOp{}, resp.ErrFieldsKeyword
	}
	n, err := parseAtLeast(1, args[3], resp.ErrFieldsCount)
	if err == nil && n != int64(len(args)-4) {
		err = resp.ErrFieldsMatch
	}
	return namesOp{key: args[1], names: args[4:]}, err
}

// fieldTTLs replies with the TTL or expire time of each field. Seconds are rounded up.
func fieldTTLs(r *store.Reader, e *store.Entry, op namesOp, u timeUnit) resp.Value {
	spendLookups(r, e, len(op.names))
	h := r.Borrow(e).Hash()
	return eachName(r, op.names, func(name []byte) resp.Value {
		f, found := h.Get(name)
		switch {
		case !found:
			return resp.Int(noField)
		case f.ExpireTime == 0:
			return resp.Int(noFieldTTL)
		}
		n := f.ExpireTime
		if u.isRelative() {
			n -= r.Now()
		}
		if u.inSeconds() {
			n = (n + 999) / 1000
		}
		return resp.Int(n)
	})
}

func hpersist(tx *store.Tx, op namesOp) resp.Value {
	return changeFields(tx, op, "hpersist", resp.Int(noField), func(c *fieldChange, name []byte, f collection.Field) resp.Value {
		if f.ExpireTime == 0 {
			return resp.Int(noFieldTTL)
		}
		c.setExpireTime(name, clone(f.Value), 0)
		return resp.Int(fieldChanged)
	})
}

// changeFields calls change for each named field that exists, stores the modified hash, and replies
// with the results. For a field that does not exist, the result is the "missing" argument. The
// given event is recorded if a TTL changed.
func changeFields(
	tx *store.Tx, op namesOp, event string, missing resp.Value, change func(c *fieldChange, name []byte, f collection.Field) resp.Value,
) resp.Value {
	e, err := findHash(&tx.Reader, op.key, 2*len(op.names))
	if err != nil {
		return resp.Err(err)
	}
	c := fieldChange{tx: tx, hash: tx.Edit(e).Hash()}
	reply := eachName(&tx.Reader, op.names, func(name []byte) resp.Value {
		f, found := c.hash.Get(name)
		if !found {
			return missing
		}
		tx.Spend(copyWork(len(f.Value)))
		return change(&c, name, f)
	})
	c.commit(e, op.key, event)
	return reply
}

// fieldChange accumulates changes to the fields of a hash.
type fieldChange struct {
	tx               *store.Tx
	hash             collection.Hash
	changed, removed bool
}

// setExpireTime stores a field with an expire time (0 for none), or removes the field if that time
// has passed. value must not alias the hash.
func (c *fieldChange) setExpireTime(name, value []byte, expireTime int64) {
	if expireTime != 0 && c.tx.HasPassed(expireTime) {
		c.delete(name)
		return
	}
	c.tx.SpendChanges(1)
	c.tx.Spend(int64(len(value)))
	c.hash.Set(collection.Field{Name: name, Value: value, ExpireTime: expireTime})
	c.changed = true
}

func (c *fieldChange) delete(name []byte) {
	c.tx.SpendChanges(1)
	c.hash.Delete(name)
	c.removed = true
}

// commit stores the hash if it has changed. It records the given event, or "hdel" if fields were
// removed.
func (c *fieldChange) commit(e *store.Entry, key []byte, event string) {
	switch {
	case c.removed:
		storeHash(c.tx, e, key, &c.hash, "hdel")
	case c.changed:
		storeHash(c.tx, e, key, &c.hash, event)
	}
}

func fieldExpireSpecs() []*Spec {
	expiring := func(s Spec, number string, u timeUnit) *Spec {
		s.Arity, s.Flags, s.Keys, s.Complexity = -6, FlagFast, oneKey(KeyRW|KeyUpdate), perField
		s.Since, s.Newer, s.Syntax = "7.4.0", true, "key "+number+" [NX | XX | GT | LT] FIELDS numfields field [field ...]"
		s.Do = Writes(parseFieldExpire(s.Name, u), hexpire)
		return &s
	}
	return []*Spec{
		expiring(Spec{Name: "hexpire", Summary: "Sets the TTL of hash fields in seconds."}, "seconds", ttlSeconds),
		expiring(Spec{Name: "hpexpire", Summary: "Sets the TTL of hash fields in milliseconds."}, "milliseconds", ttlMillis),
		expiring(Spec{Name: "hexpireat", Summary: "Sets the expiration time of hash fields to a Unix timestamp in seconds."}, "unix-time-seconds", unixSeconds),
		expiring(Spec{Name: "hpexpireat", Summary: "Sets the expiration time of hash fields to a Unix timestamp in milliseconds."}, "unix-time-milliseconds", unixMillis),
	}
}

type fieldExpireOp struct {
	namesOp
	expiry expiry
	flags  expireFlags
}

func parseFieldExpire(command string, u timeUnit) func(args [][]byte) (fieldExpireOp, error) {
	return func(args [][]byte) (op fieldExpireOp, err error) {
		op.key = args[1]
		if op.expiry, err = parseFieldExpiry(command, args[2], u); err != nil {
			return op, err
		}
		op.names, err = parseFieldOptions(args[3:], 1, resp.ErrNumFields, func(args [][]byte) (consumed int, err error) {
			flag := expireFlag(args[0])
			switch {
			case flag == 0:
				return 0, nil
			case op.flags&^flag != 0:
				return 0, resp.ErrConditions
			}
			op.flags = flag
			return 1, nil
		})
		return op, err
	}
}

func parseFieldExpiry(command string, text []byte, u timeUnit) (expiry, error) {
	if n, ok := decimal.Parse(text); ok && n < 0 {
		return expiry{}, resp.ErrNegativeExpire
	}
	return parseExpiry(command, text, u, true)
}

// resolveForField is like resolve, but enforces the valid range for field expire times.
func (m *expiry) resolveForField(now int64) (int64, error) {
	expireTime, err := m.resolve(now)
	switch {
	case err != nil || !m.given:
		return 0, err
	case expireTime > maxFieldExpireTime:
		return 0, resp.InvalidExpireTime(m.command)
	}
	return max(expireTime, 1), nil
}

// parseFieldOptions parses a command's options, in any order, and returns the arguments that follow
// "FIELDS numfields". width is the number of arguments per field, and badNumber is the error to
// return if numfields is invalid. All other options are passed to the option callback, which
// returns the number of arguments consumed, or 0 if the option is unknown.
func parseFieldOptions(
	args [][]byte, width int, badNumber error, option func(args [][]byte) (consumed int, err error),
) (fields [][]byte, err error) {
	for len(args) > 0 {
		consumed := 0
		switch {
		case !is(args[0], "fields"):
			if consumed, err = option(args); err == nil && consumed == 0 {
				err = resp.UnknownArgument(args[0])
			}
		case fields != nil:
			err = resp.ErrFieldsTwice
		default:
			fields, err = parseFieldList(args[1:], width, badNumber)
			consumed = 2 + len(fields)
		}
		if err != nil {
			return nil, err
		}
		args = args[consumed:]
	}
	if fields == nil {
		return nil, resp.ErrFieldsKeyword
	}
	return fields, nil
}

func parseFieldList(args [][]byte, width int, badNumber error) ([][]byte, error) {
	if len(args) == 0 {
		return nil, resp.ErrArguments
	}
	n, err := parseAtLeast(1, args[0], badNumber)
	switch {
	case err != nil:
		return nil, err
	case n > int64((len(args)-1)/width):
		return nil, resp.ErrArguments
	}
	return args[1 : 1+int(n)*width], nil
}

func hexpire(tx *store.Tx, op fieldExpireOp) resp.Value {
	expireTime, err := op.expiry.resolveForField(tx.Now())
	if err != nil {
		return resp.Err(err)
	}
	return changeFields(tx, op.namesOp, "hexpire", resp.Int(noField), func(c *fieldChange, name []byte, f collection.Field) resp.Value {
		if !op.flags.allow(f.ExpireTime, expireTime) {
			return resp.Int(fieldUnchanged)
		}
		c.setExpireTime(name, clone(f.Value), expireTime)
		if tx.HasPassed(expireTime) {
			return resp.Int(fieldRemoved)
		}
		return resp.Int(fieldChanged)
	})
}
