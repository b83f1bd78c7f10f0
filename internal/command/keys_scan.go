package command

import (
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// scanSpecs returns the commands that enumerate keys. They return only keys that match the user's
// ACL patterns, because key names may be secret tokens.
func scanSpecs() []*Spec {
	return []*Spec{
		{
			Name: "keys", Arity: 2, Audit: Audit{Never: true}, Since: "1.0.0", Complexity: "O(N) in the number of keys in the database",
			Tips:    []string{"request_policy:all_shards", "nondeterministic_output_order"},
			Summary: "Lists all keys that match a glob-style pattern.", Syntax: "pattern",
			Do: keysHandler(),
		},
		{
			Name: "scan", Arity: -2, Since: "2.8.0", Complexity: "O(COUNT) per call",
			Tips:    []string{"nondeterministic_output", "request_policy:special"},
			Summary: "Iterates over the keys in the selected database using a cursor.",
			Syntax:  "cursor [MATCH pattern] [COUNT count] [TYPE type]",
			Do:      alwaysHeavy(Reads(parseScan, scan)),
		},
		{
			Name: "randomkey", Arity: 1, Since: "1.0.0", Complexity: "O(1)",
			Tips:    []string{"request_policy:all_shards", "nondeterministic_output"},
			Summary: "Returns the name of a random key.",
			Do:      Reads(parseNone, randomKey),
		},
	}
}

// keysPerStep is the number of keys that KEYS requests per Scan call.
const keysPerStep = 1024

// keysHandler returns the handler for KEYS, which uses a frozen view for large databases.
func keysHandler() Handler {
	h := Reads(parseKey, keys)
	h.Frozen = func(f *store.Frozen, db int, args [][]byte) resp.Value { return frozenKeys(f, db, args[1]) }
	h.FrozenMinKeys = 1000 // listing a smaller database under the lock is fast enough
	return alwaysHeavy(h)
}

func alwaysHeavy(h Handler) Handler {
	h.Heavy = func([][]byte) bool { return true }
	return h
}

const (
	nameWork    = 50
	stringBytes = 16 // size of a string header
)

// nameList returns an array reply of key names.
func nameList(names []string) resp.Value {
	size := stringBytes * int64(cap(names))
	for _, name := range names {
		size += int64(len(name))
	}
	return resp.Lazy(resp.KindArray, len(names), mapped(slices.Values(names), resp.BulkString)).AtMost(size)
}

func keys(r *store.Reader, pattern []byte) resp.Value {
	var list []string
	m := newMatcher(r, pattern)
	for cursor := uint64(0); ; {
		cursor = r.Scan(cursor, keysPerStep, func(e *store.Entry) {
			if key := e.Key(); m.matches(key) && r.CanSeeKey(key) {
				r.Spend(nameWork)
				list = append(list, key)
			}
		})
		if cursor == 0 || m.exhausted() {
			return m.reply(nameList(list))
		}
	}
}

func frozenKeys(f *store.Frozen, db int, pattern []byte) resp.Value {
	var list []string
	m, memory := newFrozenMatcher(f, pattern), f.MemoryLimit()
	err := f.EachKey(db, func(key string) error {
		if m.matches(key) && f.CanSeeKey(key) {
			list, memory = append(list, key), memory-stringBytes-int64(len(key))
		}
		switch {
		case m.exhausted():
			return resp.ErrWork
		case memory < 0:
			return resp.ErrRequestMemory
		}
		return nil
	})
	if err != nil {
		return resp.Err(err)
	}
	return nameList(list)
}

const (
	// matchStepWork is the cost of one matching step.
	matchStepWork = 3
	// matchPerKey is the number of steps that each name adds to a matcher's budget. Typical names
	// need fewer, so a frozen view of any size can be searched.
	matchPerKey = 1 << 12
)

// matcher matches names against a pattern within the work limit.
type matcher struct {
	pattern []byte
	left    glob.Work
	reader  *store.Reader // reader whose meter is charged for matching; nil for a frozen view
}

func newMatcher(r *store.Reader, pattern []byte) matcher {
	return matcher{pattern: pattern, left: glob.Work(r.Left()/matchStepWork + 1), reader: r}
}

func newFrozenMatcher(f *store.Frozen, pattern []byte) matcher {
	settings := f.System().Settings
	return matcher{pattern: pattern, left: glob.Work(settings.WorkLimit() / matchStepWork)}
}

func (m *matcher) matches(name string) bool { return m.matchesWith(glob.MatchWithin, name) }

func (m *matcher) matchesWith(match func(work *glob.Work, pattern []byte, name string) bool, name string) bool {
	if m.exhausted() {
		return false
	}
	m.left += matchPerKey
	before := m.left
	matched := match(&m.left, m.pattern, name)
	if m.reader != nil {
		m.reader.SpendTime(matchStepWork * int64(before-m.left))
	}
	return matched
}

// exhausted reports whether the work limit has been reached. From then on, no name matches.
func (m *matcher) exhausted() bool { return m.left <= 0 || m.reader != nil && m.reader.Left() < 0 }

// reply returns v, or an error if v is incomplete because the limit was reached.
func (m *matcher) reply(v resp.Value) resp.Value {
	if m.exhausted() {
		return resp.Err(resp.ErrWork)
	}
	return v
}

// scanOp is a SCAN, HSCAN, SSCAN or ZSCAN call.
type scanOp struct {
	cursor   uint64
	count    int
	pattern  []byte // nil matches any name
	typ      []byte // nil matches any type
	noValues bool
}

// defaultScanCount is the number of keys or elements visited if COUNT is omitted.
const defaultScanCount = 10

func parseScan(args [][]byte) (scanOp, error) { return parseScanOptions(args[1:], "type") }

// parseElementScan returns a parser for HSCAN, SSCAN or ZSCAN. extra is the name of an additional
// option that the command accepts, if any.
func parseElementScan(extra string) func(args [][]byte) (scanOp, error) {
	return func(args [][]byte) (scanOp, error) { return parseScanOptions(args[2:], extra) }
}

func parseScanOptions(args [][]byte, extra string) (scanOp, error) {
	cursor, ok := parseCursor(args[0])
	if !ok {
		return scanOp{}, resp.ErrCursor
	}
	op := scanOp{cursor: cursor, count: defaultScanCount}
	for i := 1; i < len(args); i++ {
		option := args[i]
		if extra == "novalues" && is(option, extra) {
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
				// As in Redis, "*" skips matching, so it also accepts the empty name.
				op.pattern = nil
			}
		case extra == "type" && is(option, extra):
			op.typ = arg
		case is(option, "count"):
			n, err := resp.ParseInt(arg)
			if err != nil {
				return scanOp{}, err
			}
			if n < 1 {
				return scanOp{}, resp.ErrSyntax
			}
			op.count = int(n)
		default:
			return scanOp{}, resp.ErrSyntax
		}
	}
	return op, nil
}

// parseCursor parses a cursor as leniently as strtoul does in Redis: a sign is allowed, and an
// empty string is 0.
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
	next := r.Scan(op.cursor, p.count, func(e *store.Entry) {
		if !op.ofType(e) {
			return
		}
		if key := e.Key(); (op.pattern == nil || p.matches(key)) && r.CanSeeKey(key) {
			r.Spend(valueWork)
			p.list = append(p.list, resp.BulkString(key))
		}
	})
	return p.reply(next)
}

// page collects the results of one scan call.
type page struct {
	matcher
	count int // COUNT, reduced so that a call that exceeds the work limit stops soon afterward
	list  []resp.Value
}

func (op *scanOp) page(r *store.Reader) page {
	return page{matcher: newMatcher(r, op.pattern), count: min(op.count, int(r.Left()/readWork)+1)}
}

// includes reports whether the named element belongs in the reply, and charges for the check.
func (p *page) includes(name []byte) bool {
	if p.reader.Spend(readWork); p.pattern != nil {
		if p.reader.Spend(copyWork(len(name))); !p.matches(string(name)) {
			return false
		}
	}
	p.reader.Spend(valueWork)
	return !p.exhausted()
}

func (p *page) reply(next uint64) resp.Value {
	return p.matcher.reply(resp.Array(resp.Bulk(strconv.AppendUint(nil, next, 10)), resp.Array(p.list...)))
}

func (op *scanOp) ofType(e *store.Entry) bool {
	return op.typ == nil || IsKeyword(op.typ, e.Type().String())
}

// randomKeyTries limits how many keys RANDOMKEY samples while looking for one that the user may
// see.
const randomKeyTries = 1000

func randomKey(r *store.Reader, _ none) resp.Value {
	for range randomKeyTries {
		e := r.Random(r.Random64())
		if e == nil {
			break
		}
		if key := e.Key(); r.CanSeeKey(key) {
			return resp.BulkString(key)
		}
	}
	return resp.Null
}
