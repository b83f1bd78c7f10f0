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
)

const (
	maxOwnerPaths = 4
	// minSameLength is the number of sessions that must agree on the length of their IDs before it
	// is assumed for all future sessions of an unknown library.
	minSameLength = 100
)

var ownerSeed = maphash.MakeSeed()

type leadID struct {
	keyGroup
	path string
}

// A lead is a path that may locate the owners of a group of keys, with the evidence for it.
type lead struct {
	leadID
	paths     []*ownerpath.Path // the forms of path
	witness   string            // a key in which the path finds the owner; "" for a guess
	library   *library
	namesUser bool // the path is a library's, or its names suggest a user
	input     bool // its names suggest a visitor's input
	score     int  // how likely the names make it

	// These fields describe the sample, which is the same for all leads of a group.
	sampled, owned int
	ownedKeys      big.Int         // bit i is set if key i has an owner
	owners         map[uint64]bool // hashes
	idLengths      map[int]bool    // of the keys with an owner
}

// observe adds e to the sample.
func (l *lead) observe(e entry) {
	l.sampled++
	for _, path := range l.paths {
		if r := e.read(path); r.Kind == ownerpath.Owned {
			l.owned++
			l.ownedKeys.SetBit(&l.ownedKeys, l.sampled, 1)
			l.owners[maphash.Bytes(ownerSeed, r.Owner)] = true
			l.idLengths[len(e.key)-len(l.prefix)] = true
			return
		}
	}
}

// compareLeads orders leads from best to worst.
func compareLeads(a, b *lead) int {
	return cmp.Or(
		cmp.Compare(b.score, a.score),
		cmp.Compare(len(b.owners), len(a.owners)),
		cmp.Compare(b.owned*a.sampled, a.owned*b.sampled),
		cmp.Compare(len(a.path), len(b.path)),
		cmp.Compare(a.path, b.path), cmp.Compare(a.db, b.db), cmp.Compare(a.prefix, b.prefix))
}

// A candidate is a proposed policy.
type candidate struct {
	keyShape
	library *library
	leads   []*lead // best first; empty for a policy without OWNER
	counts  counts
}

// candidates returns the policies to propose, best first.
func (d *discovery) candidates() (list []*candidate) {
	for _, l := range slices.SortedFunc(maps.Values(d.leads), compareLeads) {
		i := slices.IndexFunc(list, func(c *candidate) bool { return c.accepts(l) })
		switch {
		case l.owned == 0:
		case !l.printable():
			d.report.hidden++
		case i >= 0:
			list[i].leads = append(list[i].leads, l)
		default:
			list = append(list, &candidate{keyShape: keyShape{keyGroup: l.keyGroup}, library: l.library, leads: []*lead{l}})
		}
	}
	list = slices.DeleteFunc(list, func(c *candidate) bool {
		return !slices.ContainsFunc(c.leads, func(l *lead) bool { return l.witness != "" })
	})
	if d.report.matched == 0 && len(d.opaque) > 0 {
		shape := slices.MaxFunc(slices.Collect(maps.Keys(d.opaque)), func(a, b keyShape) int {
			// A lock's name is a session's name with a suffix.
			return cmp.Or(cmp.Compare(d.opaque[a], d.opaque[b]), cmp.Compare(b.idLength, a.idLength), cmp.Compare(a.prefix, b.prefix), cmp.Compare(b.db, a.db))
		})
		list = append(list, &candidate{keyShape: shape, library: unknownLibrary})
	}
	return list
}

// accepts reports whether l finds the owners of other sessions of the same application. Finding
// them in other keys is not enough: so do a form field in a visitor's session and a cache entry.
func (c *candidate) accepts(l *lead) bool {
	first := c.leads[0]
	if l.keyGroup != c.keyGroup || len(c.paths())+len(l.paths) > maxOwnerPaths {
		return false
	}
	for _, other := range c.leads {
		if new(big.Int).And(&l.ownedKeys, &other.ownedKeys).Sign() != 0 {
			return false
		}
	}
	sameIDs := slices.ContainsFunc(slices.Collect(maps.Keys(l.idLengths)), func(n int) bool { return first.idLengths[n] })
	sameMember := members(l.path) == members(first.path)
	return sameIDs && (sameMember || l.namesUser && first.namesUser && l.library == first.library && !l.input && !first.input)
}

// members returns path without its formats.
func members(path string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(path, "/"), func(step string) bool { return step[0] == '@' }), "/")
}

func (c *candidate) paths() (paths []*ownerpath.Path) {
	for _, l := range c.leads {
		paths = append(paths, l.paths...)
	}
	return paths
}

// scope returns the options that SESSION DRYRUN and SESSION POLICY SET have in common.
func (c *candidate) scope() []string {
	options := []string{"PREFIX", c.prefix}
	if c.idLength > 0 {
		options = append(options, "IDLENGTH", strconv.Itoa(c.idLength))
	}
	for _, path := range c.paths() {
		options = append(options, "OWNER", path.String())
	}
	return options
}

// dryRun sets the counts, and adds IDLENGTH if that is safe and useful. A wrong length would hide
// sessions without a trace, whereas omitting it only leaves other keys unreadable.
func (c *candidate) dryRun(ctx context.Context, s server) (err error) {
	length, sessions := c.commonIDLength()
	if length > 0 && length == c.library.idLength {
		c.idLength = length
	}
	c.counts, err = s.dryRun(ctx, c.db, c.scope())
	if err != nil || c.idLength > 0 || sessions < minSameLength || c.counts.unreadable == 0 {
		return err
	}
	narrow := *c
	narrow.idLength = length
	narrow.counts, err = s.dryRun(ctx, c.db, narrow.scope())
	if narrow.counts.owned >= c.counts.owned && narrow.counts.unreadable < c.counts.unreadable {
		*c = narrow
	}
	return err
}

// commonIDLength returns the length of the IDs of the sampled sessions and the number of those
// sessions, or zeros if the lengths differ.
func (c *candidate) commonIDLength() (length, sessions int) {
	for _, l := range c.leads {
		for n := range l.idLengths {
			if length != 0 && n != length || n == 0 {
				return 0, 0
			}
			length = n
		}
		sessions += l.owned
	}
	return length, sessions
}
