package rdb

import "strconv"

// Limits of one command that Commands makes, so that none holds up others.
const (
	maxElements = 10_000
	maxBytes    = 1 << 20
)

// Kind is the type of the value, 0 if there is none or it is lost.
func (r *Record) Kind() Kind {
	if r.Payload == nil {
		return 0
	}
	return kinds[r.Payload[0]]
}

// Commands calls do with the commands that give the key its value, or that load the library. The value
// must not be lost. Mostly that is one RESTORE with REPLACE. A large collection takes more commands,
// which add to it; if one of them fails, all must be carried out again.
//
// most is the size of the largest element that the server takes. The error is ErrTooLarge if there is a
// larger one, ErrFormat if the value is damaged, or what do returns. The arguments are do's from then on.
func (r *Record) Commands(most int64, do func(args [][]byte) error) error {
	if r.Library != nil {
		return do([][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), r.Library})
	}
	in, err := NewReader(r.Payload, most)
	if err != nil {
		return err
	}
	c := commands{record: r, kind: in.Kind(), do: do}
	for e := range in.Elements() {
		if int64(len(e.Name)) > most || int64(len(e.Value)) > most {
			return ErrTooLarge
		}
		if err := c.add(e); err != nil {
			return err
		}
		in.room = most // for each element; they are not kept
	}
	if in.Err() != nil {
		return in.Err()
	}
	return c.end()
}

// restore is the command that gives the key the value of a payload.
func (r *Record) restore(payload []byte) [][]byte {
	args := [][]byte{[]byte("RESTORE"), r.Key, number(r.Deadline), payload, []byte("REPLACE"), []byte("ABSTTL")}
	switch {
	case r.Idle > 0:
		args = append(args, []byte("IDLETIME"), number(r.Idle))
	case r.Uses > 0:
		args = append(args, []byte("FREQ"), number(r.Uses))
	}
	return args
}

// commands makes commands of elements.
type commands struct {
	record   *Record
	kind     Kind
	do       func(args [][]byte) error
	elements []Element // that are in no command yet
	size     int       // of these, in bytes
	begun    bool      // the key has its first elements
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

// end makes the last commands.
func (c *commands) end() error {
	if !c.begun {
		return c.do(c.record.restore(c.record.Payload))
	}
	if err := c.flush(); err != nil {
		return err
	}
	if c.record.Deadline == 0 {
		return nil
	}
	// The key may have expired since the first command; the others have then made it again.
	return c.do([][]byte{[]byte("PEXPIREAT"), c.record.Key, number(c.record.Deadline)})
}

// flush gives the key the elements so far.
func (c *commands) flush() error {
	elements := c.elements
	c.elements, c.size = nil, 0
	if !c.begun {
		c.begun = true
		return c.do(c.record.restore(written(c.kind, elements)))
	}
	args := make([][]byte, 0, 2+2*len(elements))
	args = append(args, adding[c.kind], c.record.Key)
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
		if e := &elements[i]; e.Deadline != 0 {
			if err := c.do([][]byte{[]byte("HPEXPIREAT"), c.record.Key, number(e.Deadline), []byte("FIELDS"), []byte("1"), e.Name}); err != nil {
				return err
			}
		}
	}
	return nil
}

// adding are the commands that add elements.
var adding = [...][]byte{List: []byte("RPUSH"), Set: []byte("SADD"), SortedSet: []byte("ZADD"), Hash: []byte("HSET")}
