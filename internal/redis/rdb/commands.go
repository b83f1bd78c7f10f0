package rdb

import (
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/effects"
)

// Limits on each command produced by Commands, so that no command blocks other clients for long.
const (
	maxElements = 10_000
	maxBytes    = 1 << 20
)

// Kind returns the type of the value, or 0 if the record has no payload.
func (r *Record) Kind() Kind {
	if r.Payload == nil {
		return 0
	}
	return kinds[r.Payload[0]]
}

// Commands calls the given function with each command needed to recreate the key or load the
// library. It must not be called for an unsupported value. A single RESTORE with REPLACE is usually
// enough. A large collection needs further commands that add the remaining elements. If any command
// fails, the whole sequence must be executed again. The commands for a Continued record only add
// elements.
//
// maxSize is the size of the largest element that the server accepts. Commands returns ErrTooLarge
// for a larger element, ErrFormat for a corrupt value, ErrStreamName, or the callback's error.
// The callback may retain its arguments. The second argument of each command is the key.
func (r *Record) Commands(maxSize int64, do func(args [][]byte) error) error {
	if r.Library != nil {
		return do([][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), r.Library})
	}
	in, err := NewReader(r.Payload, maxSize)
	if err != nil {
		return err
	}
	if in.Kind() == StreamKind {
		return r.streamCommands(in, maxSize, do)
	}
	c := commands{record: r, kind: in.Kind(), do: do, started: r.Continued}
	for e := range in.Elements() {
		if int64(len(e.Name)) > maxSize || int64(len(e.Value)) > maxSize {
			return ErrTooLarge
		}
		if err := c.add(e); err != nil {
			return err
		}
		in.budget = maxSize // the budget is per element, because elements are not retained
	}
	if in.Err() != nil {
		return in.Err()
	}
	return c.finish()
}

func (r *Record) restore(payload []byte, mode string) [][]byte {
	args := [][]byte{[]byte("RESTORE"), r.Key, effects.Number(r.ExpireTime), payload, []byte(mode), []byte("ABSTTL")}
	switch {
	case r.Idle > 0:
		args = append(args, []byte("IDLETIME"), effects.Number(r.Idle))
	case r.Freq > 0:
		args = append(args, []byte("FREQ"), effects.Number(r.Freq))
	}
	return args
}

// commands splits the elements of a value into batches and emits a command for each batch.
type commands struct {
	record   *Record
	kind     Kind
	do       func(args [][]byte) error
	elements []Element // pending elements that are not yet part of a command
	size     int       // total size of the pending elements, in bytes
	started  bool      // the initial RESTORE has been emitted
}

func (c *commands) add(e *Element) error {
	size := len(e.Name) + len(e.Value)
	if len(c.elements) == maxElements || len(c.elements) > 0 && c.size+size > maxBytes {
		if err := c.flush(); err != nil {
			return err
		}
	}
	c.elements = append(c.elements, *e)
	c.size += size
	return nil
}

func (c *commands) finish() error {
	if !c.started {
		return c.do(c.record.restore(c.record.Payload, "REPLACE"))
	}
	if err := c.flush(); err != nil {
		return err
	}
	if c.record.ExpireTime == 0 {
		return nil
	}
	// Set the expire time again, because the key may have expired after the RESTORE and been
	// recreated by a later command.
	return c.do([][]byte{[]byte("PEXPIREAT"), c.record.Key, effects.Number(c.record.ExpireTime)})
}

func (c *commands) flush() error {
	elements := c.elements
	c.elements, c.size = nil, 0
	if !c.started {
		c.started = true
		return c.do(c.record.restore(encodePayload(c.kind, elements), "REPLACE"))
	}
	args := make([][]byte, 0, 2+2*len(elements))
	args = append(args, addCommands[c.kind], c.record.Key)
	for i := range elements {
		switch e := &elements[i]; c.kind {
		case Hash:
			args = append(args, e.Name, e.Value)
		case SortedSet:
			args = append(args, strconv.AppendFloat(nil, e.Score, 'g', -1, 64), e.Name)
		default:
			args = append(args, e.Name)
		}
	}
	if err := c.do(args); err != nil {
		return err
	}
	for i := range elements {
		if e := &elements[i]; e.ExpireTime != 0 {
			if err := c.do([][]byte{[]byte("HPEXPIREAT"), c.record.Key, effects.Number(e.ExpireTime), []byte("FIELDS"), []byte("1"), e.Name}); err != nil {
				return err
			}
		}
	}
	return nil
}

var addCommands = [...][]byte{List: []byte("RPUSH"), Set: []byte("SADD"), SortedSet: []byte("ZADD"), Hash: []byte("HSET")}
