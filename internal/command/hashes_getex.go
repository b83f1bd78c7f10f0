package command

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func fieldGetExSpecs() []*Spec {
	const ttlOptions = "EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds"
	return []*Spec{
		{
			Name: "hgetdel", Arity: -5, Flags: FlagFast, Keys: oneKey(KeyRW | KeyAccess | KeyDelete), Since: "8.0.0", Newer: true,
			Complexity: perField,
			Summary:    "Deletes hash fields and returns their values.", Syntax: "key FIELDS numfields field [field ...]",
			Do: Writes(parseFieldNames, hgetdel),
		},
		{
			Name: "hgetex", Arity: -5, Flags: FlagFast, Keys: oneKey(KeyRW | KeyAccess | KeyUpdate), Since: "8.0.0", Newer: true,
			Complexity: perField,
			Summary:    "Returns the values of hash fields and optionally sets or removes their TTL.",
			Syntax:     "key [" + ttlOptions + " | PERSIST] FIELDS numfields field [field ...]",
			Do:         Writes(parseFieldGetEx, hgetex),
		},
		{
			Name: "hsetex", Arity: -6, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyUpdate), Since: "8.0.0", Newer: true,
			Complexity: perField,
			Summary:    "Sets hash fields, optionally with a TTL.",
			Syntax:     "key [FNX | FXX] [" + ttlOptions + " | KEEPTTL] FIELDS numfields field value [field value ...]",
			Do:         Writes(parseFieldSetEx, hsetex),
		},
	}
}

func hgetdel(tx *store.Tx, op namesOp) resp.Value {
	return changeFields(tx, op, "", resp.Null, func(c *fieldChange, name []byte, f collection.Field) resp.Value {
		value := clone(f.Value)
		c.delete(name)
		return resp.Bulk(value)
	})
}

type fieldTTLOption struct {
	expiry  expiry
	keyword bool // set by PERSIST (HGETEX) or KEEPTTL (HSETEX)
}

// parseOption is a callback for parseFieldOptions that parses EX, PX, EXAT, PXAT or the given
// keyword. It returns errTwice for a second TTL option.
func (l *fieldTTLOption) parseOption(command string, args [][]byte, keyword string, errTwice error) (consumed int, err error) {
	u := expiryUnit(args[0])
	switch {
	case u == 0 && !is(args[0], keyword):
		return 0, nil
	case l.keyword || l.expiry.given:
		return 0, errTwice
	case u == 0:
		l.keyword = true
		return 1, nil
	case len(args) == 1:
		return 0, resp.ErrNoExpireTime
	}
	l.expiry, err = parseFieldExpiry(command, args[1], u)
	return 2, err
}

type fieldGetExOp struct {
	namesOp
	fieldTTLOption
}

func parseFieldGetEx(args [][]byte) (op fieldGetExOp, err error) {
	op.key = args[1]
	op.names, err = parseFieldOptions(args[2:], 1, resp.ErrFieldsNumber, func(args [][]byte) (int, error) {
		return op.parseOption("hgetex", args, "persist", resp.ErrGetExpireConflict)
	})
	return op, err
}

func hgetex(tx *store.Tx, op fieldGetExOp) resp.Value {
	expireTime, err := op.expiry.resolveForField(tx.Now())
	if err != nil {
		return resp.Err(err)
	}
	if !op.expiry.given && !op.keyword {
		return hmget(&tx.Reader, op.namesOp)
	}
	event := "hexpire"
	if op.keyword {
		event = "hpersist"
	}
	return changeFields(tx, op.namesOp, event, resp.Null, func(c *fieldChange, name []byte, f collection.Field) resp.Value {
		value := clone(f.Value)
		if op.expiry.given || f.ExpireTime != 0 {
			c.setExpireTime(name, value, expireTime)
		}
		return resp.Bulk(value)
	})
}

type fieldSetExOp struct {
	fieldsOp
	fieldTTLOption
	flags setFlags // setNew for FNX, setExisting for FXX
}

func parseFieldSetEx(args [][]byte) (op fieldSetExOp, err error) {
	op.key = args[1]
	op.pairs, err = parseFieldOptions(args[2:], 2, resp.ErrFieldsNumber, func(args [][]byte) (int, error) {
		fnx := is(args[0], "fnx")
		switch {
		case !fnx && !is(args[0], "fxx"):
			return op.parseOption("hsetex", args, "keepttl", resp.ErrSetExpireConflict)
		case op.flags != 0:
			return 0, resp.ErrFieldExists
		case fnx:
			op.flags = setNew
		default:
			op.flags = setExisting
		}
		return 1, nil
	})
	return op, err
}

func hsetex(tx *store.Tx, op fieldSetExOp) resp.Value {
	expireTime, err := op.expiry.resolveForField(tx.Now())
	if err != nil {
		return resp.Err(err)
	}
	e, err := findHash(&tx.Reader, op.key, len(op.pairs))
	if err != nil {
		return resp.Err(err)
	}
	c := fieldChange{tx: tx, hash: tx.Edit(e).Hash()}
	if op.flags != 0 {
		for pair := range slices.Chunk(op.pairs, 2) {
			if tx.Spend(searchWork); tx.Left() < 0 {
				return resp.Err(resp.ErrWork)
			}
			if _, found := c.hash.Get(pair[0]); found != (op.flags == setExisting) {
				return resp.Zero
			}
		}
	}
	for pair := range slices.Chunk(op.pairs, 2) {
		if tx.Left() < 0 {
			break // work limit exceeded; the command will be rolled back
		}
		if op.keyword {
			f, _ := c.hash.Get(pair[0])
			expireTime = f.ExpireTime
		}
		c.setExpireTime(pair[0], pair[1], expireTime)
	}
	if !op.expiry.given {
		c.commit(e, op.key, "hset")
		return resp.One
	}
	tx.Notify(store.ClassHash, "hset", op.key)
	c.commit(e, op.key, "hexpire")
	return resp.One
}
