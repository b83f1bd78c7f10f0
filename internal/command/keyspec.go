package command

import "github.com/holdfast/holdfast/internal/redis/decimal"

// KeyAt identifies the position of a key among a call's arguments.
type KeyAt struct {
	Pos   int // argument index; the command name is at 0
	Flags KeyFlags
}

// KeysOf appends a call's keys to dst, in the order of the key specifications, and returns the
// extended slice. args is the entire command and must have a valid arity. A specification that does
// not match the arguments, for example because numkeys is too large, yields no keys. Specifications
// flagged KeyNotKey are skipped.
func (s *Spec) KeysOf(dst []KeyAt, args [][]byte) []KeyAt {
	for i := range s.Keys {
		k := &s.Keys[i]
		if k.Flags&KeyNotKey != 0 {
			continue
		}
		flags := k.Flags
		if k.Vary != nil {
			flags = k.Vary(args)
		}
		first, last, step := k.span(args)
		for pos := first; pos <= last; pos += step {
			dst = append(dst, KeyAt{Pos: pos, Flags: flags})
		}
	}
	return dst
}

func (s *Spec) hasValidNumKeys(args [][]byte) bool {
	for i := range s.Keys {
		if k := &s.Keys[i]; k.KeyNum > 0 {
			if first, last, _ := k.span(args); last < first {
				return false
			}
		}
	}
	return true
}

// NamesAllKeys reports whether a call accesses at least one key and KeysOf returns every key that
// it accesses. For example, it returns false for FLUSHALL, scripts, and SORT with patterns.
func (s *Spec) NamesAllKeys(args [][]byte) bool {
	for i := range s.Keys {
		if k := &s.Keys[i]; k.Derived && k.Search(args) > 0 {
			return false
		}
	}
	return s.HasKeys() && s.Do.Script == nil
}

// HasKeys reports whether the command can take keys.
func (s *Spec) HasKeys() bool {
	for i := range s.Keys {
		if s.Keys[i].Flags&KeyNotKey == 0 {
			return true
		}
	}
	return false
}

// span returns the indexes of a call's first and last key and the distance between keys. If there
// are no keys, last < first.
func (k *Keys) span(args [][]byte) (first, last, step int) {
	if k.Search != nil {
		if pos := k.Search(args); pos > 0 && !k.Derived {
			return pos, pos, 1
		}
		return 0, -1, 1
	}
	first, ok := k.begin(args)
	if !ok {
		return 0, -1, 1
	}
	step = max(k.Step, 1)
	switch {
	case k.KeyNum > 0:
		if first >= len(args) {
			return 0, -1, 1
		}
		n, ok := decimal.Parse(args[first])
		first += k.KeyNum
		if !ok || n <= 0 || n > int64(len(args)) {
			return 0, -1, 1
		}
		last = first + (int(n)-1)*step
	case k.Limit > 0:
		last = first + (len(args)-first)/k.Limit - 1
	case k.Last < 0:
		last = len(args) + k.Last
	default:
		last = first + k.Last
	}
	if first < 1 || last >= len(args) {
		return 0, -1, 1
	}
	return first, last, step
}

// begin returns the argument index at which the specification starts.
func (k *Keys) begin(args [][]byte) (pos int, ok bool) {
	if k.Keyword == "" {
		return k.First, true
	}
	start, by := k.First, 1
	if k.First < 0 {
		start, by = len(args)+k.First, -1
	}
	for i := start; i > 0 && i < len(args); i += by {
		if IsKeyword(args[i], k.Keyword) {
			return i + 1, true
		}
	}
	return 0, false
}
