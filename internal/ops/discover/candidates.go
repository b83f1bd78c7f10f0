package discover

import (
	"cmp"
	"context"
	"hash/maphash"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/store/ownerpath"
	"github.com/holdfast/holdfast/store/session"
)

// minSameLength is the number of sessions that must agree on the length of their IDs before it is
// assumed for all future sessions of an unknown library.
const minSameLength = 100

var ownerSeed = maphash.MakeSeed()

type leadID struct {
	keyGroup
	path string
}

// A lead is a path that may locate the owners of a group of keys, with the evidence for it.
type lead struct {
	leadID
	paths   []*ownerpath.Path // the forms of path
	witness string            // a key in which the path finds the owner; "" for a guess
	library *library
	input   bool // its names suggest a visitor's input
	score   int  // how likely the names make it

	sample evidence
}

// evidence is what a path finds in the sample, which is the same for all leads of a group.
type evidence struct {
	keys, owned int
	ownedKeys   *big.Int        // bit i is set if key i has an owner
	owners      map[uint64]bool // hashes
	idLengths   map[int]bool    // of the keys with an owner
}

func newEvidence() evidence {
	return evidence{ownedKeys: new(big.Int), owners: map[uint64]bool{}, idLengths: map[int]bool{}}
}

// observe adds e to the sample.
func (l *lead) observe(e entry) {
	l.sample.keys++
	for _, path := range l.paths {
		if r := e.read(path); r.Kind == ownerpath.Owned {
			l.sample.owned++
			l.sample.ownedKeys.SetBit(l.sample.ownedKeys, l.sample.keys, 1)
			l.sample.owners[maphash.Bytes(ownerSeed, r.Owner)] = true
			l.sample.idLengths[len(e.key)-len(l.prefix)] = true
			return
		}
	}
}

// compareLeads orders leads from best to worst.
func compareLeads(a, b *lead) int {
	return cmp.Or(
		cmp.Compare(b.score, a.score),
		cmp.Compare(len(b.sample.owners), len(a.sample.owners)),
		cmp.Compare(b.sample.owned*a.sample.keys, a.sample.owned*b.sample.keys),
		cmp.Compare(len(a.path), len(b.path)),
		cmp.Compare(a.path, b.path), cmp.Compare(a.db, b.db), cmp.Compare(a.prefix, b.prefix))
}

// A candidate is a proposed policy.
type candidate struct {
	lead     // the best one, with the paths and evidence of the others; no paths means no OWNER
	idLength int
	counts   counts
}

// candidates returns the policies to propose, best first.
func (d *discovery) candidates() (list []*candidate) {
	for _, l := range slices.SortedFunc(maps.Values(d.leads), compareLeads) {
		i := slices.IndexFunc(list, func(c *candidate) bool { return c.accepts(l) })
		switch {
		case l.sample.owned == 0:
		case !l.printable():
			d.report.hidden++
		case i >= 0:
			list[i].merge(l)
		default:
			list = append(list, &candidate{lead: *l})
		}
	}
	list = slices.DeleteFunc(list, func(c *candidate) bool { return c.witness == "" })
	slices.SortFunc(list, func(a, b *candidate) int { return compareLeads(&a.lead, &b.lead) })
	if d.report.matched == 0 && len(d.opaque) > 0 {
		shape := slices.MaxFunc(slices.Collect(maps.Keys(d.opaque)), func(a, b keyShape) int {
			// A lock's name is a session's name with a suffix.
			return cmp.Or(cmp.Compare(d.opaque[a], d.opaque[b]), cmp.Compare(b.idLength, a.idLength), cmp.Compare(a.prefix, b.prefix), cmp.Compare(b.db, a.db))
		})
		list = append(list, &candidate{lead: *newLead(leadID{keyGroup: shape.keyGroup}), idLength: shape.idLength})
	}
	return list
}

// accepts reports whether l is the same path in another encoding, and finds the owners of other
// sessions of the same application. Different members are never merged, because a session could
// have both, and one might be a form field or another kind of account.
func (c *candidate) accepts(l *lead) bool {
	if l.keyGroup != c.keyGroup || len(c.paths)+len(l.paths) > session.MaxOwnerPaths || new(big.Int).And(l.sample.ownedKeys, c.sample.ownedKeys).Sign() != 0 {
		return false
	}
	sameIDs := slices.ContainsFunc(slices.Collect(maps.Keys(l.sample.idLengths)), func(n int) bool { return c.sample.idLengths[n] })
	return sameIDs && members(l.path) == members(c.path)
}

func (c *candidate) merge(l *lead) {
	c.paths, c.witness = append(c.paths, l.paths...), cmp.Or(c.witness, l.witness)
	c.sample.owned += l.sample.owned
	c.sample.ownedKeys.Or(c.sample.ownedKeys, l.sample.ownedKeys)
	maps.Copy(c.sample.owners, l.sample.owners)
	maps.Copy(c.sample.idLengths, l.sample.idLengths)
}

// members returns path without its formats, and without the wrapper that Rails 6.1 adds.
func members(path string) string {
	path = strings.TrimPrefix(path, "@marshal/value/")
	return strings.Join(slices.DeleteFunc(strings.Split(path, "/"), func(step string) bool { return step[0] == '@' }), "/")
}

// scope returns the options that SESSION DRYRUN and SESSION POLICY SET have in common.
func (c *candidate) scope() []string {
	options := []string{"PREFIX", c.prefix}
	if c.idLength > 0 {
		options = append(options, "IDLENGTH", strconv.Itoa(c.idLength))
	}
	for _, path := range c.paths {
		options = append(options, "OWNER", path.String())
	}
	return options
}

// dryRun sets the counts, and adds IDLENGTH if that is safe and useful. A wrong length would hide
// sessions without a trace, whereas omitting it only leaves other keys unreadable.
func (c *candidate) dryRun(ctx context.Context, k Keyspace) (err error) {
	length := 0
	if lengths := slices.Collect(maps.Keys(c.sample.idLengths)); len(lengths) == 1 {
		length = lengths[0]
	}
	if length > 0 && length == c.library.idLength {
		c.idLength = length
	}
	c.counts, err = k.dryRun(ctx, c.db, c.scope())
	if err != nil || c.idLength > 0 || length == 0 || c.sample.owned < minSameLength || c.counts.unreadable == 0 {
		return err
	}
	narrow := *c
	narrow.idLength = length
	narrow.counts, err = k.dryRun(ctx, c.db, narrow.scope())
	if narrow.counts.owned >= c.counts.owned && narrow.counts.unreadable < c.counts.unreadable {
		*c = narrow
	}
	return err
}
