package command

import (
	"bytes"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

const comparisonSyntax = "IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest"

func compareSpecs() []*Spec {
	const perByte = "O(N) in the length of the string"
	return []*Spec{
		{
			Name: "delex", Arity: -2, Flags: FlagFast | FlagRemoves, Since: "8.4.0", Newer: true, Complexity: perByte,
			Keys:    []Keys{{Flags: KeyRW | KeyDelete | KeyVariableFlags, First: 1, Step: 1, Vary: delExKeyFlags}},
			Summary: "Deletes a key. The deletion can be made conditional on the key's string value or digest.",
			Syntax:  "key [" + comparisonSyntax + "]",
			Do:      Writes(parseDelEx, deleteIf(resp.ErrConditionType)),
		},
		{
			Name: "delifeq", Arity: 3, Flags: FlagFast | FlagRemoves, Keys: oneKey(KeyRM | KeyDelete), Since: "9.0.0", Newer: true, Complexity: perByte,
			Summary: "Deletes a key if it holds the given string. This is Valkey's form of DELEX with IFEQ.", Syntax: "key value",
			Do: Writes(parseDelIfEq, deleteIf(resp.ErrWrongType)),
		},
		{
			Name: "digest", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "8.4.0", Newer: true, Complexity: perByte,
			Summary: "Returns the XXH3 hash of a string, for use with IFDEQ and IFDNE.", Syntax: "key",
			Do: readsKey(store.TypeString, parseNone, getDigest),
		},
	}
}

// comparison is a condition on the string that a key holds. The zero comparison always holds.
type comparison struct {
	kind    comparisonKind
	operand []byte
}

type comparisonKind uint8

const (
	ifEqual comparisonKind = iota + 1
	ifNotEqual
	ifDigestEqual
	ifDigestNotEqual
)

// comparisonOf returns the kind of an IFEQ, IFNE, IFDEQ or IFDNE option, or 0 for any other option.
func comparisonOf(option []byte) comparisonKind {
	switch {
	case is(option, "ifeq"):
		return ifEqual
	case is(option, "ifne"):
		return ifNotEqual
	case is(option, "ifdeq"):
		return ifDigestEqual
	case is(option, "ifdne"):
		return ifDigestNotEqual
	}
	return 0
}

func (c *comparison) given() bool { return c.kind != 0 }

func (c *comparison) usesDigest() bool { return c.kind == ifDigestEqual || c.kind == ifDigestNotEqual }

// digestDigits is the length of a digest in hex.
const digestDigits = 16

// check validates the operand. As in Redis, a digest may contain any characters.
func (c *comparison) check() error {
	if c.usesDigest() && len(c.operand) != digestDigits {
		return resp.ErrDigestLength
	}
	return nil
}

// holds evaluates the comparison for e, which must be a string, or nil if the key does not exist. A
// missing key is not equal to anything.
func (c *comparison) holds(r *store.Reader, e *store.Entry) bool {
	var equal bool
	switch {
	case !c.given():
		return true
	case e == nil:
	case c.usesDigest():
		equal = bytes.EqualFold(digestOf(r, e), c.operand)
	default: // the operand's length has been charged
		equal = e.StringLen() == len(c.operand) && bytes.Equal(e.Value().Bytes(), c.operand)
	}
	return equal == (c.kind == ifEqual || c.kind == ifDigestEqual)
}

// digestOf returns the 64-bit XXH3 hash of the string in e, in hex. If the work limit is exceeded,
// it returns nil, and the command fails.
func digestOf(r *store.Reader, e *store.Entry) []byte {
	if r.SpendTime(int64(e.StringLen()) / store.HashedPerWork); r.Left() < 0 {
		return nil
	}
	return fmt.Appendf(nil, "%0*x", digestDigits, xxh3.Hash(e.Value().Bytes()))
}

func getDigest(r *store.Reader, e *store.Entry, _ none) resp.Value {
	if e == nil {
		return resp.Null
	}
	return resp.Bulk(digestOf(r, e))
}

type deleteIfOp struct {
	key []byte
	comparison
}

func parseDelEx(args [][]byte) (deleteIfOp, error) {
	op := deleteIfOp{key: args[1]}
	switch len(args) {
	case 2:
		return op, nil
	case 4:
		if op.comparison = (comparison{comparisonOf(args[2]), args[3]}); !op.given() {
			return op, resp.ErrCondition
		}
		return op, op.check()
	}
	return op, resp.Arity("delex")
}

func parseDelIfEq(args [][]byte) (deleteIfOp, error) {
	return deleteIfOp{args[1], comparison{ifEqual, args[2]}}, nil
}

// delExKeyFlags returns the key flags for a DELEX call.
func delExKeyFlags(args [][]byte) KeyFlags {
	if len(args) > 2 && comparisonOf(args[2]) != 0 {
		return KeyRW | KeyDelete
	}
	return KeyRM | KeyDelete
}

// deleteIf returns the implementation of DELEX or DELIFEQ, which differ in their error for
// comparing a key that is not a string.
func deleteIf(errType error) func(tx *store.Tx, op deleteIfOp) resp.Value {
	return func(tx *store.Tx, op deleteIfOp) resp.Value {
		e := tx.Find(op.key)
		if e != nil && op.given() && e.Type() != store.TypeString {
			return resp.Err(errType)
		}
		return resp.Flag(e != nil && op.holds(&tx.Reader, e) && remove(tx, op.key))
	}
}
