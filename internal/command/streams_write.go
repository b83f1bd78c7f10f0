package command

import (
	"bytes"
	"cmp"
	"math"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

func streamWriteSpecs() []*Spec {
	const trimSyntax = "<MAXLEN | MINID> [= | ~] threshold [LIMIT count]"
	return []*Spec{
		{
			Name: "xadd", Arity: -5, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyUpdate), Tips: nondeterministic(),
			Since: "5.0.0", Complexity: "O(log N), plus any trimming as in XTRIM",
			Summary: "Appends an entry to a stream, creating the key if needed, and optionally trims the stream.",
			Syntax:  "key [NOMKSTREAM] " + referenceSyntax + " [" + trimSyntax + "] <* | id> field value [field value ...]",
			Do:      Writes(parseXAdd, xadd),
		},
		{
			Name: "xtrim", Arity: -4, Keys: oneKey(KeyRW | KeyDelete), Tips: nondeterministic(), Since: "5.0.0",
			Complexity: "O(log N), plus O(M) with DELREF or ACKED for M pending entries examined",
			Summary:    "Removes the oldest entries from a stream.", Syntax: "key " + trimSyntax + " " + referenceSyntax,
			Do: Writes(parseXTrim, xtrim),
		},
		{
			Name: "xdel", Arity: -3, Flags: FlagFast, Keys: oneKey(KeyRW | KeyDelete), Since: "5.0.0", Complexity: "O(log N) for each ID",
			Summary: "Removes entries from a stream by ID. The key remains even if the stream becomes empty.", Syntax: "key id [id ...]",
			Do: Writes(parseXDel, xdel),
		},
		{
			Name: "xsetid", Arity: -3, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyUpdate), Since: "5.0.0", Complexity: "O(log N)",
			Summary: "Sets the last ID and the counters of a stream. Intended for replication.",
			Syntax:  "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
			Do:      Writes(parseXSetID, xsetid),
		},
	}
}

// streamEdit is a stream that a command has opened for writing.
type streamEdit struct {
	collection.Stream
	tx  *store.Tx
	key []byte
	e   *store.Entry // nil if the key does not exist
}

// editStream opens the stream at key, which is empty if the key does not exist. If the command
// changes the stream, it must call store or storeMetadata.
func editStream(tx *store.Tx, key []byte) (streamEdit, error) {
	e, err := find(&tx.Reader, key, store.TypeStream)
	if e != nil {
		tx.Spend(searchWork)
	}
	return streamEdit{Stream: tx.Edit(e).Stream(), tx: tx, key: key, e: e}, err
}

// store stores a stream whose entries have changed, creating the key if necessary, and records the
// events.
func (s *streamEdit) store(events ...string) {
	if v := store.CollectionValue(store.TypeStream, s.Body()); s.e != nil {
		s.tx.Replace(s.e, v)
	} else {
		s.tx.Set(s.key, v, 0)
	}
	for _, event := range events {
		s.tx.Notify(store.ClassStream, event, s.key)
	}
}

// storeMetadata is like store, but for a change to only the consumer groups or the stream's state.
// As in Redis, such a change does not affect WATCH. If event is empty, it records a ClassGroup
// event.
func (s *streamEdit) storeMetadata(event string) {
	if s.e == nil {
		s.store(event)
		return
	}
	s.tx.ReplaceMetadata(s.e, store.CollectionValue(store.TypeStream, s.Body()))
	if event == "" {
		s.tx.Notify(store.ClassGroup, "group", s.key)
	} else {
		s.tx.Notify(store.ClassStream, event, s.key)
	}
}

// trimRule holds the trimming options of XADD and XTRIM.
type trimRule struct {
	byLen, byID bool
	maxLen      int64
	minID       collection.StreamID
	approximate bool
	hasLimit    bool
	limit       int64 // maximum number of entries to remove; 0 for no limit
	policy      referencePolicy
}

// Redis stores a stream in nodes of up to nodeEntries entries and nodeBytes bytes, and approximate
// trimming removes only whole nodes.
const (
	nodeEntries      = 100
	nodeBytes        = 4096
	defaultTrimLimit = 100 * nodeEntries
)

// parseOption parses the trimming option at the start of args and returns the number of arguments
// that it used, which is 0 if there is no such option.
func (t *trimRule) parseOption(args [][]byte) (used int, err error) {
	switch {
	case t.policy.parse(args[0]):
		return 1, nil
	case len(args) < 2:
		return 0, nil
	case is(args[0], "limit"):
		t.hasLimit = true
		t.limit, err = parseUpTo(math.MaxInt64, args[1], resp.ErrTrimLimit)
		return 2, err
	case !is(args[0], "maxlen") && !is(args[0], "minid"):
		return 0, nil
	case t.byLen || t.byID:
		return 0, resp.ErrTrimTwice
	}
	used = 2
	if mode := string(args[1]); len(args) > 2 && (mode == "~" || mode == "=") {
		used, t.approximate = 3, mode == "~"
	}
	if t.byID = is(args[0], "minid"); t.byID {
		t.minID, err = parseStreamID(args[used-1], 0)
	} else {
		t.byLen = true
		t.maxLen, err = parseUpTo(math.MaxInt64, args[used-1], resp.ErrTrimMaxLen)
	}
	return used, err
}

// finish validates the combination of options and applies the default limit.
func (t *trimRule) finish(required bool) error {
	switch given := t.byLen || t.byID; {
	case t.limit > 0 && !given:
		return resp.ErrLimitWithoutTrim
	case required && !given:
		return resp.ErrNoTrim
	case t.hasLimit && !t.approximate:
		return resp.ErrExactLimit
	case t.approximate && !t.hasLimit:
		t.limit = defaultTrimLimit
	}
	return nil
}

// trim removes entries according to t and returns how many it removed.
func (s *streamEdit) trim(t *trimRule) int {
	n, end := 0, s.Len() // remove n of the first end entries
	switch {
	case t.byLen:
		n = int(max(int64(s.Len())-t.maxLen, 0))
	case t.byID:
		n, _ = s.Search(t.minID)
		end = n
	}
	if t.limit > 0 {
		n = int(min(int64(n), t.limit))
	}
	if t.approximate && t.policy <= keepReferences && n > 0 && n < s.Len() {
		n = s.roundToNodes(n)
	}
	if n == 0 {
		return 0
	}
	refs := s.references(t.policy)
	if t.policy == skipReferenced {
		return refs.trimUnreferenced(n, end)
	}
	refs.dropFirst(n)
	s.tx.SpendChanges(1)
	s.Delete(0, n)
	return n
}

// roundToNodes returns how many of the first n entries approximate trimming removes. The result
// must be the same throughout the cluster, so it cannot depend on block boundaries. To
// emulate Redis's stream nodes, trimming stops at a multiple of nodeEntries, counted from the first
// entry ever added, unless that would keep more than nodeBytes of excess entries.
func (s *streamEdit) roundToNodes(n int) int {
	partial := min(int((s.State().EntriesAdded-int64(s.Len()-n))%nodeEntries), n)
	if s.tx.Spend(searchWork); s.StoredSize(n-partial, n) > nodeBytes {
		return n
	}
	return n - partial
}

type xaddOp struct {
	key      []byte
	trim     trimRule
	noCreate bool
	// id is the ID argument. autoMs and autoSeq report which of its parts were given as "*".
	id              collection.StreamID
	autoMs, autoSeq bool
	fields          [][]byte
}

func parseXAdd(args [][]byte) (op xaddOp, err error) {
	op.key = args[1]
	rest := args[2:]
	for used := 1; used > 0 && len(rest) > 0; rest = rest[used:] {
		if used, err = op.trim.parseOption(rest); err != nil {
			return op, err
		}
		if is(rest[0], "nomkstream") {
			op.noCreate, used = true, 1
		}
	}
	if len(rest) > 0 {
		op.fields, err = rest[1:], op.parseID(rest[0])
	}
	if err == nil {
		err = op.trim.finish(false)
	}
	switch {
	case err != nil:
	case len(op.fields) == 0 || len(op.fields)%2 != 0:
		err = resp.Arity("xadd")
	case !op.autoSeq && op.id.IsZero():
		err = resp.ErrZeroID
	}
	return op, err
}

func (op *xaddOp) parseID(arg []byte) (err error) {
	if string(arg) == "*" {
		op.autoMs, op.autoSeq = true, true
		return nil
	}
	if ms, ok := bytes.CutSuffix(arg, []byte("-*")); ok && !bytes.Contains(ms, []byte("-")) {
		arg, op.autoSeq = ms, true
	}
	op.id, err = parseStreamID(arg, 0)
	return err
}

// resolveID returns the ID of the new entry, given the stream's last ID and the cluster time. The
// result is not greater than last if the ID argument is too small.
func (op *xaddOp) resolveID(last collection.StreamID, now int64) collection.StreamID {
	id := op.id
	if op.autoMs {
		id.Ms = max(uint64(now), last.Ms)
	}
	if op.autoSeq && id.Ms == last.Ms && (op.autoMs || last.Seq < math.MaxUint64) {
		id, _ = last.Next()
	}
	return id
}

func xadd(tx *store.Tx, op xaddOp) resp.Value {
	s, err := editStream(tx, op.key)
	if err != nil || s.e == nil && op.noCreate {
		return resp.ErrOr(err, resp.Null)
	}
	last := s.State().LastID
	if last == collection.MaxStreamID() {
		return resp.Err(resp.ErrNoMoreIDs)
	}
	id := op.resolveID(last, tx.Now())
	tx.SpendChanges(1)
	for _, arg := range op.fields { // the entry is encoded first and then copied into a block
		tx.Spend(copyWork(len(arg)))
	}
	if tx.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	if !s.Append(id, op.fields) {
		return resp.Err(resp.ErrOldID)
	}
	if s.trim(&op.trim) > 0 {
		s.store("xadd", "xtrim")
	} else {
		s.store("xadd")
	}
	return idReply(id)
}

type xtrimOp struct {
	key  []byte
	trim trimRule
}

func parseXTrim(args [][]byte) (xtrimOp, error) {
	op := xtrimOp{key: args[1]}
	for rest := args[2:]; len(rest) > 0; {
		used, err := op.trim.parseOption(rest)
		if err != nil {
			return op, err
		}
		if used == 0 {
			return op, resp.ErrSyntax
		}
		rest = rest[used:]
	}
	err := op.trim.finish(true)
	return op, err
}

func xtrim(tx *store.Tx, op xtrimOp) resp.Value {
	s, err := editStream(tx, op.key)
	if err != nil {
		return resp.Err(err)
	}
	removed := s.trim(&op.trim)
	if removed > 0 {
		s.store("xtrim")
	}
	return resp.Int(int64(removed))
}

// idsOp is a call that takes a key, a list of IDs and, for XACK, a group.
type idsOp struct {
	key, group []byte
	ids        []collection.StreamID
}

func parseXDel(args [][]byte) (idsOp, error) {
	ids, err := parseStreamIDs(args[2:])
	return idsOp{key: args[1], ids: ids}, err
}

func xdel(tx *store.Tx, op idsOp) resp.Value {
	s, err := editStream(tx, op.key)
	if err != nil || s.e == nil {
		return resp.ErrOr(err, resp.Zero)
	}
	if tx.SpendChanges(len(op.ids)); tx.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	before := s.Len()
	for _, id := range op.ids {
		s.deleteEntry(id)
	}
	if s.Len() < before {
		s.store("xdel")
	}
	return resp.Int(int64(before - s.Len()))
}

// deleteEntry removes the entry with the given ID and reports whether it existed.
func (s *streamEdit) deleteEntry(id collection.StreamID) bool {
	i, found := s.Search(id)
	if !found {
		return false
	}
	s.Delete(i, i+1)
	if state := s.State(); state.MaxDeletedID.Less(id) {
		state.MaxDeletedID = id
		s.SetState(state)
	}
	return true
}

// xsetidOp holds the new state of a stream. A negative EntriesAdded and a zero MaxDeletedID leave
// the current values unchanged.
type xsetidOp struct {
	key []byte
	collection.StreamState
}

func parseXSetID(args [][]byte) (op xsetidOp, err error) {
	op.key, op.EntriesAdded = args[1], -1
	op.LastID, err = parseStreamID(args[2], 0)
	for rest := args[3:]; err == nil && len(rest) > 0; rest = rest[2:] {
		switch {
		case len(rest) > 1 && is(rest[0], "entriesadded"):
			op.EntriesAdded, err = parseUpTo(math.MaxInt64, rest[1], resp.ErrEntriesAdded)
		case len(rest) > 1 && is(rest[0], "maxdeletedid"):
			if op.MaxDeletedID, err = parseStreamID(rest[1], 0); op.LastID.Less(op.MaxDeletedID) {
				err = resp.ErrBelowGivenMax
			}
		default:
			return op, resp.ErrSyntax
		}
	}
	return op, err
}

func xsetid(tx *store.Tx, op xsetidOp) resp.Value {
	s, err := editStream(tx, op.key)
	if err != nil || s.e == nil {
		return resp.ErrOr(err, resp.Err(resp.ErrNoSuchKey))
	}
	old, state := s.State(), op.StreamState
	if state.EntriesAdded < 0 {
		state.EntriesAdded = old.EntriesAdded
	}
	// A primary cluster also replicates a zero; see recordState in package collection.
	if p := tx.Primacy(); !tx.Replicating() || p.Replicating() && p.Peer.Kind != primacy.Holdfast {
		state.MaxDeletedID = cmp.Or(state.MaxDeletedID, old.MaxDeletedID)
	}
	switch {
	case state.LastID.Less(old.MaxDeletedID) && !tx.Replicating(): // a Redis 7.0 source allows it
		return resp.Err(resp.ErrBelowMaxDeleted)
	case s.SearchAfter(state.LastID) < s.Len():
		return resp.Err(resp.ErrBelowTop)
	case !s.SetState(state):
		return resp.Err(resp.ErrBelowLength)
	}
	s.storeMetadata("xsetid")
	return resp.OK
}
