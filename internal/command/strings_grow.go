package command

import (
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func growSpecs() []*Spec {
	return []*Spec{
		{
			Name: "append", Arity: 3, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyInsert), Since: "2.0.0",
			Complexity: "O(N) in the number of bytes appended, amortized",
			Summary:    "Appends a value to a string, creating the key if needed.", Syntax: "key value",
			Do: writesKey(store.TypeString, parseKeyValue, appendString),
		},
		{
			Name: "setrange", Arity: 4, Flags: FlagDenyOOM, Keys: oneKey(KeyRW | KeyUpdate), Since: "2.2.0",
			Complexity: "O(N) in the number of bytes written, including padding",
			Summary:    "Overwrites a string starting at an offset, padding it with zero bytes if needed.", Syntax: "key offset value",
			Do: paddingWrites(parseSetRange, setRange, func(op setRangeOp) int64 { return op.offset }),
		},
	}
}

// alwaysFits is a string length that every configuration allows. It lets most commands skip reading
// the settings.
const alwaysFits = 1 << 20

// fits reports whether a string may grow to n bytes.
func fits(tx *store.Tx, n int64) bool {
	if n <= alwaysFits {
		return true
	}
	settings := tx.System().Settings
	return n <= min(settings.MaxBulkBytes, settings.MaxEntryBytes)
}

type keyValueOp struct{ key, value []byte }

func parseKeyValue(args [][]byte) (keyValueOp, error) {
	return keyValueOp{key: args[1], value: args[2]}, nil
}

func appendString(tx *store.Tx, e *store.Entry, op keyValueOp) resp.Value {
	length := int64(len(op.value))
	if e != nil {
		length += int64(e.StringLen())
	}
	if !fits(tx, length) {
		return resp.Err(resp.ErrTooBig)
	}
	if e == nil {
		tx.SetString(op.key, op.value, 0)
	} else {
		tx.Append(e, op.value)
	}
	tx.Notify(store.ClassString, "append", op.key)
	return resp.Int(length)
}

// maxString is the maximum string length regardless of settings, as in Redis.
const maxString = 512 << 20

type setRangeOp struct {
	keyValueOp
	offset int64
}

func parseSetRange(args [][]byte) (setRangeOp, error) {
	offset, err := resp.ParseInt(args[2])
	if err != nil {
		return setRangeOp{}, err
	}
	if offset < 0 {
		return setRangeOp{}, resp.ErrOffset
	}
	value := args[3]
	if len(value) > 0 && offset > maxString-int64(len(value)) {
		return setRangeOp{}, resp.ErrTooBig
	}
	return setRangeOp{keyValueOp: keyValueOp{key: args[1], value: value}, offset: offset}, nil
}

// heavyOffset is the length threshold for padding: a command that pads a string beyond it counts as
// heavy.
const heavyOffset = 1 << 20

// paddingWrites is like writesKey, but for a command that may pad a string with zeros. The offset
// callback returns the padded length.
func paddingWrites[T any](parse func(args [][]byte) (T, error), apply func(tx *store.Tx, e *store.Entry, op T) resp.Value, offset func(op T) int64) Handler {
	h := writesKey(store.TypeString, parse, apply)
	h.Heavy = func(args [][]byte) bool {
		op, err := parse(args)
		return err == nil && offset(op) > heavyOffset
	}
	return h
}

func setRange(tx *store.Tx, e *store.Entry, op setRangeOp) resp.Value {
	if len(op.value) == 0 {
		return resp.Int(int64(len(tx.Borrow(e).Bytes())))
	}
	end := op.offset + int64(len(op.value))
	s, err := editString(tx, e, end)
	if err != nil {
		return resp.Err(err)
	}
	s.Write(int(op.offset), op.value)
	storeString(tx, &s, op.key, "setrange")
	return resp.Int(int64(len(s.Bytes())))
}

// editString opens the string in e, which may be nil, for changes to its first length bytes.
func editString(tx *store.Tx, e *store.Entry, length int64) (store.StringEditor, error) {
	switch old := int64(len(tx.Borrow(e).Bytes())); {
	case !fits(tx, max(length, old)):
		return store.StringEditor{}, resp.ErrTooBig
	case length-old > tx.Left(): // do not allocate padding that would be rolled back
		return store.StringEditor{}, resp.ErrWork
	}
	return tx.EditString(e, int(length)), nil
}

// storeString stores the string and records the event, unless the string is unchanged.
func storeString(tx *store.Tx, s *store.StringEditor, key []byte, event string) (changed bool) {
	if changed = s.Store(key); changed {
		tx.Notify(store.ClassString, event, key)
	}
	return changed
}
