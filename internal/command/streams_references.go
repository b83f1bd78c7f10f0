package command

import (
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// A consumer group references an entry while it is pending or has yet to be delivered. This file
// implements the commands and trimming options of Redis 8 that take references into account.

const (
	referenceSyntax = "[KEEPREF | DELREF | ACKED]"
	idListSyntax    = "IDS numids id [id ...]"
)

func referenceSpecs() []*Spec {
	const complexity = "O(log N) for each ID, and with DELREF or ACKED for each consumer group"
	return []*Spec{
		{
			Name: "xdelex", Arity: -5, Flags: FlagFast, Keys: oneKey(KeyRW | KeyDelete), Since: "8.2.0", Newer: true, Complexity: complexity,
			Summary: "Removes entries from a stream, optionally with their pending entries or only if all groups have acknowledged them.",
			Syntax:  "key " + referenceSyntax + " " + idListSyntax,
			Do:      Writes(parseDeletion(false), deleteEntries),
		},
		{
			Name: "xackdel", Arity: -6, Flags: FlagFast, Keys: oneKey(KeyRW | KeyUpdate | KeyDelete), Since: "8.2.0", Newer: true, Complexity: complexity,
			Summary: "Acknowledges a consumer group's pending entries, and removes them from the stream as XDELEX does.",
			Syntax:  "key group " + referenceSyntax + " " + idListSyntax,
			Do:      Writes(parseDeletion(true), deleteEntries),
		},
		{
			Name: "xnack", Arity: -7, Flags: FlagFast, Keys: oneKey(KeyRW | KeyUpdate), Since: "8.8.0", Newer: true, Complexity: "O(log N) for each ID",
			Summary: "Releases pending entries from their consumers, so that any consumer can claim them immediately.",
			Syntax:  "key group <SILENT | FAIL | FATAL> " + idListSyntax + " [RETRYCOUNT count] [FORCE]",
			Do:      Writes(parseXNack, xnack),
		},
	}
}

// referencePolicy specifies how removing an entry treats the references to it.
type referencePolicy uint8

const (
	noPolicy         referencePolicy = iota // the same as keepReferences
	keepReferences                          // KEEPREF: the pending entries remain
	deleteReferences                        // DELREF: the pending entries are removed too
	skipReferenced                          // ACKED: a referenced entry is not removed
)

// parse sets p and returns true if p is not set yet and arg names a policy.
func (p *referencePolicy) parse(arg []byte) bool {
	if *p != noPolicy {
		return false
	}
	*p = referencePolicy(1 + slices.IndexFunc([]string{"keepref", "delref", "acked"}, func(name string) bool { return is(arg, name) }))
	return *p != noPolicy
}

// references finds the references of a stream's consumer groups.
type references struct {
	*streamEdit
	groups    [][]byte
	delivered collection.StreamID // every group has delivered the entries up to this ID
}

// references returns the groups that matter to the given policy. It stops at the work limit.
func (s *streamEdit) references(p referencePolicy) references {
	refs := references{streamEdit: s, delivered: collection.MaxStreamID()}
	if p <= keepReferences {
		return refs
	}
	for g := range s.Groups() {
		if s.tx.Spend(searchWork + int64(len(g.Name))); s.tx.Left() < 0 {
			break
		}
		refs.groups = append(refs.groups, clone(g.Name))
		if g.LastID.Less(refs.delivered) {
			refs.delivered = g.LastID
		}
	}
	return refs
}

// isPendingIn reports whether id is pending in a group. At the work limit, it returns false.
func (r *references) isPendingIn(group []byte, id collection.StreamID) (pending bool) {
	if r.tx.Spend(searchWork + int64(len(group))); r.tx.Left() >= 0 {
		_, pending = r.Pending(group, id)
	}
	return pending
}

func (r *references) has(id collection.StreamID) bool {
	return r.delivered.Less(id) || slices.ContainsFunc(r.groups, func(group []byte) bool { return r.isPendingIn(group, id) })
}

// drop removes the pending entries with the given ID and reports whether there were any.
func (r *references) drop(id collection.StreamID) (dropped bool) {
	for _, group := range r.groups {
		dropped = r.isPendingIn(group, id) && r.acknowledge(group, id) || dropped
	}
	return dropped
}

// pendingAt returns the IDs that are pending in a group and within the range of the entries with
// indexes in [from, to).
func (r *references) pendingAt(group []byte, from, to int) (ids []collection.StreamID) {
	if r.tx.Spend(3*searchWork + int64(len(group))); r.tx.Left() < 0 {
		return nil
	}
	last := r.IDAt(to - 1)
	for p := range pendingFrom(&r.tx.Reader, &r.Stream, group, r.IDAt(from)) {
		if last.Less(p.ID) {
			break
		}
		r.tx.Spend(2 * readWork)
		ids = append(ids, p.ID)
	}
	return ids
}

// dropFirst removes the pending entries for the first n entries of the stream.
func (r *references) dropFirst(n int) {
	for _, group := range r.groups {
		for _, id := range r.pendingAt(group, 0, n) {
			if r.tx.Spend(searchWork); r.tx.Left() < 0 {
				return
			}
			if _, exists := r.Search(id); exists {
				r.acknowledge(group, id)
			}
		}
	}
}

// trimUnreferenced removes the first n unreferenced entries among the first end entries, and
// returns how many it found. It examines the entries in windows of increasing size, to avoid
// reading many more pending entries than it has to skip.
func (r *references) trimUnreferenced(n, end int) (removed int) {
	end = min(end, r.SearchAfter(r.delivered))
	for from, size := 0, n; removed < n && from < end && r.tx.Left() >= 0; size *= 2 {
		to := min(from+size, end)
		gone := 0
		for _, run := range r.unreferenced(from, to) {
			count := min(run.to-run.from, n-removed-gone)
			if r.tx.SpendChanges(1); count == 0 || r.tx.Left() < 0 {
				break
			}
			r.Delete(run.from-gone, run.from-gone+count)
			gone += count
		}
		removed, from, end = removed+gone, to-gone, end-gone
	}
	return removed
}

// entryRun is the range [from, to) of entry indexes.
type entryRun struct{ from, to int }

// unreferenced returns the runs of entries in [from, to) that are not pending in any group.
func (r *references) unreferenced(from, to int) (runs []entryRun) {
	var pending []collection.StreamID
	for _, group := range r.groups {
		pending = append(pending, r.pendingAt(group, from, to)...)
	}
	if len(pending) == 0 {
		return []entryRun{{from, to}}
	}
	if r.tx.Spend(2 * readWork * int64(to-from+len(pending))); r.tx.Left() < 0 {
		return nil
	}
	slices.SortFunc(pending, collection.StreamID.Compare)
	i := from
	for e := range r.From(from) {
		for len(pending) > 0 && pending[0].Less(e.ID) {
			pending = pending[1:]
		}
		switch n := len(runs); {
		case len(pending) > 0 && pending[0] == e.ID:
		case n > 0 && runs[n-1].to == i:
			runs[n-1].to++
		default:
			runs = append(runs, entryRun{i, i + 1})
		}
		if i++; i == to {
			break
		}
	}
	return runs
}

// parseIDList parses "numids id [id ...]" at the start of args, and returns the IDs unparsed.
func parseIDList(args [][]byte, notPositive, tooFew error) (ids [][]byte, err error) {
	switch n, _ := decimal.Parse(args[0]); {
	case n < 1:
		return nil, notPositive
	case n >= int64(len(args)):
		return nil, tooFew
	default:
		return args[1 : 1+n], nil
	}
}

// deletionOp is a call of XDELEX or XACKDEL.
type deletionOp struct {
	idsOp
	acknowledges bool
	policy       referencePolicy
}

func parseDeletion(acknowledges bool) func(args [][]byte) (deletionOp, error) {
	return func(args [][]byte) (op deletionOp, err error) {
		op.key, op.acknowledges = args[1], acknowledges
		rest := args[2:]
		if acknowledges {
			op.group, rest = rest[0], rest[1:]
		}
		var ids [][]byte
		for err = checkStreamNames(op.group); err == nil && len(rest) > 0; rest = rest[1:] {
			if is(rest[0], "ids") && len(rest) > 1 {
				ids, err = parseIDList(rest[1:], resp.ErrIDCount, resp.ErrIDCountMismatch)
				rest = rest[1+len(ids):]
			} else if !op.policy.parse(rest[0]) {
				err = resp.ErrSyntax
			}
		}
		if err == nil {
			op.ids, err = parseStreamIDs(ids)
		}
		return op, err
	}
}

// The results of XDELEX and XACKDEL for each ID.
const (
	entryNotFound   = -1
	entryDeleted    = 1
	entryReferenced = 2
)

func deleteEntries(tx *store.Tx, op deletionOp) resp.Value {
	s, err := editStream(tx, op.key)
	if err != nil {
		return resp.Err(err)
	}
	if tx.SpendChanges(len(op.ids)); tx.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	refs, before, changed := s.references(op.policy), s.Len(), false
	results := make([]resp.Value, len(op.ids))
	for i := 0; i < len(op.ids) && tx.Left() >= 0; i++ {
		id, result := op.ids[i], int64(entryNotFound)
		acknowledged := op.acknowledges && s.acknowledge(op.group, id)
		switch {
		case op.acknowledges && !acknowledged:
		case op.policy == skipReferenced && refs.has(id):
			result = entryReferenced
		default:
			changed = op.policy == deleteReferences && refs.drop(id) || changed
			if s.deleteEntry(id) || acknowledged {
				result = entryDeleted
			}
		}
		results[i], changed = resp.Int(result), changed || acknowledged
	}
	if s.Len() < before {
		s.store("xdel")
	} else if changed {
		s.storeMetadata("")
	}
	return resp.Array(results...)
}

type xnackOp struct {
	idsOp
	silent, force bool
	count         int64 // the new delivery count, or negative to derive it from the current one
}

func parseXNack(args [][]byte) (op xnackOp, err error) {
	op.key, op.group, op.silent, op.count = args[1], args[2], is(args[3], "silent"), -1
	if is(args[3], "fatal") {
		op.count = math.MaxInt64
	} else if !op.silent && !is(args[3], "fail") {
		return op, resp.ErrNackMode
	}
	var ids [][]byte
	for rest := args[4:]; err == nil && len(rest) > 0; rest = rest[1:] {
		switch {
		case is(rest[0], "force"):
			op.force = true
		case is(rest[0], "ids") && len(rest) > 1:
			ids, err = parseIDList(rest[1:], resp.ErrNackIDCount, resp.ErrNackIDCountMismatch)
			rest = rest[1+len(ids):]
		case is(rest[0], "retrycount") && len(rest) > 1:
			rest = rest[1:]
			op.count, err = parseUpTo(math.MaxInt64, rest[0], resp.ErrRetryCount)
		default:
			err = resp.UnknownStreamOption("XNACK", rest[0])
		}
	}
	switch {
	case err != nil:
		return op, err
	case ids == nil:
		return op, resp.ErrNoIDs
	}
	if op.ids, err = parseStreamIDs(ids); err == nil {
		err = checkStreamNames(op.group)
	}
	return op, err
}

func xnack(tx *store.Tx, op xnackOp) resp.Value {
	s, err := editStream(tx, op.key)
	if _, found := s.Group(op.group); err != nil || !found {
		return resp.ErrOr(err, resp.Err(resp.NoKeyOrGroup(op.key, op.group)))
	}
	var released int64
	for _, id := range op.ids {
		if tx.Spend(2 * searchWork); tx.Left() < 0 {
			break
		}
		p, pending := s.Pending(op.group, id)
		if _, exists := s.Search(id); !pending && (!op.force || !exists) {
			continue
		}
		if op.count >= 0 {
			p.DeliveryCount = op.count
		} else if op.silent {
			p.DeliveryCount = max(p.DeliveryCount-1, 0)
		}
		s.spendPending(op.group, p.Consumer)
		s.SetPending(op.group, collection.PendingEntry{ID: id, DeliveryTime: collection.Released, DeliveryCount: p.DeliveryCount})
		released++
	}
	if released > 0 {
		s.storeMetadata("")
	}
	return resp.Int(released)
}
