// Package effects records changes to one value as the Redis commands that reproduce them on a
// replica. The commands depend on neither time nor randomness. Redis 7.0 accepts all of them,
// except for XNACK and those that change field TTLs.
package effects

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strconv"
)

// Op is a command that changes a value.
type Op uint8

// Commands. Their arguments are those that follow the key.
const (
	Append Op = iota
	SetRange
	HSet
	HDel
	HPExpireAt
	HPersist
	SAdd
	SRem
	ZAdd
	ZRem
	ZRemRangeByRank
	LPush
	RPush
	LInsert
	LSet
	LTrim
	LRem
	XAdd
	XDel
	XTrim
	XSetID
	XGroupCreate
	XGroupSetID
	XGroupDestroy
	XGroupCreateConsumer
	XGroupDelConsumer
	XClaim
	XNack
	XAck
)

// form is the syntax of a command. If the command is variadic, the arguments in [from, to) describe
// one element.
type form struct {
	name, subcommand string
	from, to         int
}

var forms = [...]form{
	Append:               {name: "APPEND"},
	SetRange:             {name: "SETRANGE"},
	HSet:                 {name: "HSET", to: 2},
	HDel:                 {name: "HDEL", to: 1},
	HPExpireAt:           {name: "HPEXPIREAT"},
	HPersist:             {name: "HPERSIST"},
	SAdd:                 {name: "SADD", to: 1},
	SRem:                 {name: "SREM", to: 1},
	ZAdd:                 {name: "ZADD", to: 2},
	ZRem:                 {name: "ZREM", to: 1},
	ZRemRangeByRank:      {name: "ZREMRANGEBYRANK"},
	LPush:                {name: "LPUSH", to: 1},
	RPush:                {name: "RPUSH", to: 1},
	LInsert:              {name: "LINSERT"},
	LSet:                 {name: "LSET"},
	LTrim:                {name: "LTRIM"},
	LRem:                 {name: "LREM"},
	XAdd:                 {name: "XADD"},
	XDel:                 {name: "XDEL", to: 1},
	XTrim:                {name: "XTRIM"},
	XSetID:               {name: "XSETID"},
	XGroupCreate:         {name: "XGROUP", subcommand: "CREATE"},
	XGroupSetID:          {name: "XGROUP", subcommand: "SETID"},
	XGroupDestroy:        {name: "XGROUP", subcommand: "DESTROY"},
	XGroupCreateConsumer: {name: "XGROUP", subcommand: "CREATECONSUMER"},
	XGroupDelConsumer:    {name: "XGROUP", subcommand: "DELCONSUMER"},
	XClaim:               {name: "XCLAIM", from: 3, to: 4},
	XNack:                {name: "XNACK"},
	XAck:                 {name: "XACK", from: 1, to: 2},
}

// String returns the name of the command.
func (op Op) String() string { return forms[op].name }

// SetsFieldTTL reports whether the command sets or removes the TTL of a hash field.
func (op Op) SetsFieldTTL() bool { return op == HPExpireAt || op == HPersist }

// List is a sequence of commands without their key. Lists can be concatenated.
type List []byte

// With appends a command with copies of args, like the built-in append.
func (l List) With(op Op, args ...[]byte) List {
	size := 1 + binary.MaxVarintLen32
	for _, arg := range args {
		size += binary.MaxVarintLen32 + len(arg)
	}
	l = binary.AppendUvarint(append(slices.Grow(l, size), byte(op)), uint64(len(args)))
	for _, arg := range args {
		l = append(binary.AppendUvarint(l, uint64(len(arg))), arg...)
	}
	return l
}

// Number formats an integer argument.
func Number[T int | int64](n T) []byte { return strconv.AppendInt(make([]byte, 0, 20), int64(n), 10) }

// Limits on the arguments of one variadic command.
const (
	maxArgs     = 256
	maxArgBytes = 64 << 10
)

// Writer passes commands to Emit. It joins consecutive commands that differ only in the element
// that they affect.
type Writer struct {
	// Emit receives a command with all its arguments, including the key. It must not retain them.
	Emit func(op Op, args [][]byte)

	op   Op
	args [][]byte // of the pending command, up to its last element
	tail [][]byte // the arguments that follow the elements
	size int      // total bytes of the elements
	next [][]byte // scratch buffer for WriteList
}

// Write adds a command. Until Flush is called, all commands must have the same key, and their
// arguments must not be modified.
func (w *Writer) Write(op Op, key []byte, args ...[]byte) {
	f := &forms[op]
	if len(w.args) > 0 && (op != w.op || !w.canJoin(f, args)) {
		w.Flush()
	}
	if len(w.args) == 0 {
		if f.subcommand != "" {
			w.args = append(w.args, []byte(f.subcommand))
		}
		w.op, w.args, w.tail = op, append(append(w.args, key), args[:f.from]...), append(w.tail, args[f.to:]...)
	}
	for _, arg := range args[f.from:f.to] {
		w.args, w.size = append(w.args, arg), w.size+len(arg)
	}
}

func (w *Writer) canJoin(f *form, args [][]byte) bool {
	return f.to > 0 && len(w.args) < maxArgs && w.size <= maxArgBytes &&
		slices.EqualFunc(w.args[1:1+f.from], args[:f.from], bytes.Equal) && slices.EqualFunc(w.tail, args[f.to:], bytes.Equal)
}

// WriteList calls Write for each command in l.
func (w *Writer) WriteList(key []byte, l List) {
	for len(l) > 0 {
		op, args := Op(l[0]), w.next
		count, at := binary.Uvarint(l[1:])
		l = l[1+at:]
		for range count {
			size, at := binary.Uvarint(l)
			args, l = append(args, l[at:][:size]), l[at:][size:]
		}
		w.Write(op, key, args...)
		w.next = emptied(args)
	}
}

// Flush emits the pending command, if any.
func (w *Writer) Flush() {
	if len(w.args) > 0 {
		args := append(w.args, w.tail...)
		w.Emit(w.op, args)
		w.args, w.tail, w.size = emptied(args), emptied(w.tail), 0
	}
}

// emptied returns an empty buffer, which reuses the memory of args unless that is large.
func emptied(args [][]byte) [][]byte {
	if cap(args) > 4*maxArgs {
		return nil
	}
	clear(args)
	return args[:0]
}
