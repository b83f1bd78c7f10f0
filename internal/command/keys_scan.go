package command

import (
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// scanSpecs are the commands that search for keys. They name only keys that one of the user's patterns is
// for: the names of keys may be tokens.
func scanSpecs() []*Spec {
	return []*Spec{
		{
			Name: "keys", Arity: 2, Since: "1.0.0", Complexity: "O(N) in the number of keys of the database",
			Tips:    []string{"request_policy:all_shards", "nondeterministic_output_order"},
			Summary: "Lists all keys that match a pattern.", Syntax: "pattern",
			Do: keysHandler(),
		},
		{
			Name: "scan", Arity: -2, Since: "2.8.0", Complexity: "O(COUNT) for a call",
			Tips:    []string{"nondeterministic_output", "request_policy:special"},
			Summary: "Lists some of the keys and a cursor to go on from.",
			Syntax:  "cursor [MATCH pattern] [COUNT count] [TYPE type]",
			Do:      searching(Reads(parseScan, scan)),
		},
		{
			Name: "randomkey", Arity: 1, Since: "1.0.0", Complexity: "O(1)",
			Tips:    []string{"request_policy:all_shards", "nondeterministic_output"},
			Summary: "Names a key, any key.",
			Do:      Reads(parseNone, randomKey),
		},
	}
}

// keysPerStep is how many keys KEYS asks the store for at once.
const keysPerStep = 1024

// keysHandler runs KEYS, on a frozen view where the caller has one.
func keysHandler() Handler {
	parse := func(args [][]byte) ([]byte, error) { return args[1], nil }
	h := Reads(parse, keys)
	h.Frozen = func(f *store.Frozen, db int, args [][]byte) resp.Value { return frozenKeys(f, db, args[1]) }
	h.FrozenFrom = 1000 // with fewer keys it does not hold up writes for long
	return searching(h)
}

// searching marks a handler whose calls look at many keys.
func searching(h Handler) Handler {
	h.Heavy = func([][]byte) bool { return true }
	return h
}

// nameWork is the price of adding a name to the reply of KEYS.
const nameWork = 50

// nameList is a reply with names of keys. It shares the names with the store.
func nameList(names []string) resp.Value {
	const stringBytes = 16
	return resp.Made(resp.KindArray, len(names), mapped(slices.Values(names), resp.BulkString)).AtMost(stringBytes * int64(cap(names)))
}

func keys(r *store.Reader, pattern []byte) resp.Value {
	var list []string
	m := matcher{pattern: pattern, left: matchWork, reader: r}
	for cursor := uint64(0); ; {
		cursor = r.Scan(cursor, keysPerStep, func(e *store.Entry) {
			if m.matches(e.Key()) && r.Shows(e.Key()) {
				r.Spend(nameWork)
				list = append(list, e.Key())
			}
		})
		if cursor == 0 || m.tired() {
			return m.reply(nameList(list))
		}
	}
}

// frozenKeys lists the keys of a frozen view that are not due at its instant.
func frozenKeys(f *store.Frozen, db int, pattern []byte) resp.Value {
	now := f.Now()
	var list []string
	m := matcher{pattern: pattern, left: matchWork}
	err := f.Each(db, func(rec store.Record) error {
		if rec.Live(now) && m.matches(rec.Key) && f.Shows(rec.Key) {
			list = append(list, rec.Key)
		}
		if m.tired() {
			return resp.ErrPattern
		}
		return nil
	})
	if err != nil {
		return resp.Err(err)
	}
	return nameList(list)
}

// What matching a pattern may cost. Otherwise a long pattern and long keys could hold the lock for
// long. A call may take a tenth of a second. Usual keys never need what each may cost.
const (
	matchWork   = 1 << 24
	matchPerKey = 1 << 12
	// matchStepWork is the price of one step.
	matchStepWork = 3
)

// matcher matches names against a pattern. Its work is bounded; after that, reply is an error.
type matcher struct {
	pattern []byte
	left    glob.Work
	reader  *store.Reader // whose work it is; nil if that is not counted
}

func (m *matcher) matches(name string) bool {
	if m.tired() {
		return false
	}
	m.left += matchPerKey
	before := m.left
	matched := glob.MatchWithin(&m.left, m.pattern, name)
	if m.reader != nil {
		m.reader.SpendTime(matchStepWork * int64(before-m.left))
	}
	return matched
}

// tired reports whether a bound was reached. Then nothing matches any more.
func (m *matcher) tired() bool { return m.left <= 0 || m.reader != nil && m.reader.Left() < 0 }

// reply is v, or an error if v is incomplete because a bound was reached.
func (m *matcher) reply(v resp.Value) resp.Value {
	switch {
	case m.left <= 0:
		return resp.Err(resp.ErrPattern)
	case m.tired():
		return resp.Err(resp.ErrWork)
	}
	return v
}

// scanOp is one call of SCAN or, within a collection, of its relatives.
type scanOp struct {
	key      []byte // of the collection
	cursor   uint64
	count    int
	pattern  []byte // nil for any name
	typ      []byte // nil for any type
	noValues bool
}

const (
	// scanCount is how many keys or elements a call looks at if it has no COUNT.
	scanCount = 10
	// scanMost is how many it looks at whatever COUNT says: that holds the lock for some milliseconds.
	scanMost = 10_000
)

func parseScan(args [][]byte) (scanOp, error) { return parseScanOptions(args[1:], "type") }

// parseElementScan reads HSCAN, SSCAN and ZSCAN. own is an option that only this command has.
func parseElementScan(own string) func(args [][]byte) (scanOp, error) {
	return func(args [][]byte) (scanOp, error) {
		op, err := parseScanOptions(args[2:], own)
		op.key = args[1]
		return op, err
	}
}

// parseScanOptions reads a cursor and the options behind it.
func parseScanOptions(args [][]byte, own string) (scanOp, error) {
	cursor, ok := parseCursor(args[0])
	if !ok {
		return scanOp{}, resp.ErrCursor
	}
	op := scanOp{cursor: cursor, count: scanCount}
	for i := 1; i < len(args); i++ {
		option := args[i]
		if own == "novalues" && is(option, own) {
			op.noValues = true
			continue
		}
		i++
		if i == len(args) {
			return scanOp{}, resp.ErrSyntax
		}
		switch arg := args[i]; {
		case is(option, "match"):
			if op.pattern = arg; string(arg) == "*" {
				op.pattern = nil // it matches the empty name, too, which no other pattern with a star does
			}
		case own == "type" && is(option, own):
			op.typ = arg
		case is(option, "count"):
			n, err := resp.ParseInt(arg)
			if err != nil {
				return scanOp{}, err
			}
			if n < 1 {
				return scanOp{}, resp.ErrSyntax
			}
			op.count = int(min(n, scanMost))
		default:
			return scanOp{}, resp.ErrSyntax
		}
	}
	return op, nil
}

// parseCursor reads a cursor as leniently as Redis does with C's strtoul: a sign is allowed, and no
// digits at all are 0.
func parseCursor(text []byte) (uint64, bool) {
	if len(text) == 0 {
		return 0, true
	}
	digits := text
	if text[0] == '+' || text[0] == '-' {
		digits = text[1:]
	}
	n, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil || strings.ContainsRune(string(digits), '_') {
		return 0, false
	}
	if text[0] == '-' {
		n = -n
	}
	return n, true
}

func scan(r *store.Reader, op scanOp) resp.Value {
	p := op.page(r)
	next := r.Scan(op.cursor, op.count, func(e *store.Entry) {
		if op.ofType(e) && (op.pattern == nil || p.matches(e.Key())) && r.Shows(e.Key()) {
			r.Spend(valueWork + int64(len(e.Key())))
			p.list = append(p.list, resp.BulkString(e.Key()))
		}
	})
	return p.reply(next)
}

// page is what a call of SCAN or of its relatives finds.
type page struct {
	matcher
	list []resp.Value
}

func (op *scanOp) page(r *store.Reader) page {
	return page{matcher: matcher{pattern: op.pattern, left: matchWork, reader: r}}
}

// has reports whether the call shows the element of that name.
func (p *page) has(name []byte) bool {
	if p.reader.Spend(readWork); p.pattern != nil {
		if p.reader.Spend(copyWork(len(name))); !p.matches(string(name)) {
			return false
		}
	}
	p.reader.Spend(valueWork)
	return true
}

// reply is the page with the cursor of the next one.
func (p *page) reply(next uint64) resp.Value {
	return p.matcher.reply(resp.Array(resp.Bulk(strconv.AppendUint(nil, next, 10)), resp.Array(p.list...)))
}

func (op *scanOp) ofType(e *store.Entry) bool {
	return op.typ == nil || equalFold(op.typ, e.Value().Type().String())
}

// randomDraws is how many keys RANDOMKEY draws until the user may learn the name of one.
const randomDraws = 1000

func randomKey(r *store.Reader, _ none) resp.Value {
	for range randomDraws {
		e := r.Random(r.Random64())
		if e == nil {
			break
		}
		if r.Shows(e.Key()) {
			return resp.BulkString(e.Key())
		}
	}
	return resp.Null
}
