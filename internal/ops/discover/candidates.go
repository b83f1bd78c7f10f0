package discover

import (
	"cmp"
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/resp"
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
	keys      int
	ownerOf   map[int]uint64  // for each key with an owner, by its position, the owner's hash
	owners    map[uint64]bool // hashes
	idLengths map[int]bool    // of the keys with an owner
}

func newEvidence() evidence {
	return evidence{ownerOf: map[int]uint64{}, owners: map[uint64]bool{}, idLengths: map[int]bool{}}
}

// owned returns the number of keys that have an owner.
func (e *evidence) owned() int { return len(e.ownerOf) }

// missedBy returns the positions of the keys that belong to owner in e, but not in other.
func (e *evidence) missedBy(other *evidence, owner uint64) (keys []int) {
	for key, found := range e.ownerOf {
		if found == owner && other.ownerOf[key] != owner {
			keys = append(keys, key)
		}
	}
	return keys
}

// compare returns the number of keys that have an owner in both e and other, and the number of
// those in which the owners differ.
func (e *evidence) compare(other *evidence) (shared, conflicts int) {
	for key, owner := range e.ownerOf {
		second, found := other.ownerOf[key]
		if found {
			shared++
		}
		if found && second != owner {
			conflicts++
		}
	}
	return shared, conflicts
}

// observe adds e to the sample.
func (l *lead) observe(e entry) {
	l.sample.keys++
	for _, path := range l.paths {
		if r := e.read(path); r.Kind == ownerpath.Owned {
			owner := maphash.Bytes(ownerSeed, r.Owner)
			l.sample.ownerOf[l.sample.keys] = owner
			l.sample.owners[owner] = true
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
		cmp.Compare(b.sample.owned()*a.sample.keys, a.sample.owned()*b.sample.keys),
		cmp.Compare(len(a.path), len(b.path)),
		cmp.Compare(a.path, b.path), cmp.Compare(a.db, b.db), cmp.Compare(a.prefix, b.prefix))
}

// A candidate is a proposed policy.
type candidate struct {
	lead     // the best one, with the paths and evidence of the others; no paths means no OWNER
	idLength int
	counts   counts
	combined bool // its paths lead to different members
	missed   int  // keys with its prefix in which only other paths find the test user
	hazards  []*hazard
}

// candidates returns the policies to propose, best first.
func (d *discovery) candidates() (list []*candidate) {
	var found, guessed []*lead
	for _, l := range slices.SortedFunc(maps.Values(d.leads), compareLeads) {
		switch {
		case l.sample.owned() == 0:
		case !l.printable():
			d.report.hidden++
		case l.witness == "":
			guessed = append(guessed, l)
		default:
			found = append(found, l)
		}
	}

	// The first path that finds an owner wins, so merging the best leads first keeps a less
	// trustworthy path from hiding the user from a better one. A guess only extends a candidate.
	for _, l := range slices.Concat(found, guessed) {
		i := slices.IndexFunc(list, func(c *candidate) bool { return c.accepts(l, d.ownerHash) })
		switch {
		case i >= 0:
			list[i].merge(l)
		case l.witness != "":
			list = append(list, &candidate{lead: *l})
		}
	}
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

// accepts reports whether l belongs in the same policy as c. It must find the owners of other
// sessions of the same application, and be one of the following:
//
//   - one of the candidate's paths in another encoding;
//   - the layout of another login method: it finds the test user, whose hash is owner, in a session
//     that c misses, and never contradicts c. A visitor can put any text into a session, so the
//     names in both paths must also suggest a login, and the report asks the operator to check.
func (c *candidate) accepts(l *lead, owner uint64) bool {
	if l.keyGroup != c.keyGroup || len(c.paths)+len(l.paths) > session.MaxOwnerPaths {
		return false
	}
	sameIDs := slices.ContainsFunc(slices.Collect(maps.Keys(l.sample.idLengths)), func(n int) bool { return c.sample.idLengths[n] })
	if !sameIDs {
		return false
	}

	shared, conflicts := l.sample.compare(&c.sample)
	if c.hasMembersOf(l) {
		return shared == 0
	}
	return conflicts == 0 && c.suggestsLogin() && l.suggestsLogin() && len(l.sample.missedBy(&c.sample, owner)) > 0
}

// hasMembersOf reports whether one of the candidate's paths differs from l only in its formats.
func (c *candidate) hasMembersOf(l *lead) bool {
	return slices.ContainsFunc(c.paths, func(p *ownerpath.Path) bool { return members(p.String()) == members(l.path) })
}

func (c *candidate) merge(l *lead) {
	c.combined = c.combined || !c.hasMembersOf(l)
	c.paths = append(c.paths, l.paths...)
	maps.Copy(c.sample.ownerOf, l.sample.ownerOf)
	maps.Copy(c.sample.owners, l.sample.owners)
	maps.Copy(c.sample.idLengths, l.sample.idLengths)
}

// missedBy returns the number of sampled keys in which another lead finds the test user, but c does
// not.
func (d *discovery) missedBy(c *candidate) int {
	missed := map[int]bool{}
	for _, l := range d.leads {
		if l.keyGroup != c.keyGroup {
			continue
		}
		for _, key := range l.sample.missedBy(&c.sample, d.ownerHash) {
			missed[key] = true
		}
	}
	return len(missed)
}

// covers reports whether the keys of g have the candidate's prefix.
func (c *candidate) covers(g keyGroup) bool {
	return g.db == c.db && strings.HasPrefix(g.prefix, c.prefix)
}

// tombstone returns the value of TOMBSTONE, which is 0 if a tombstone is known to do harm.
func (c *candidate) tombstone() int {
	if c.library.login == idKept || slices.ContainsFunc(c.hazards, func(h *hazard) bool { return h.writesEnded }) {
		return 0
	}
	return tombstoneSeconds
}

// needsUpgrade reports whether err says that the cluster cannot parse the candidate's paths yet.
// Release 0.1.0 replies ERR, and a later one replies TRYAGAIN until the apply level is raised.
func (c *candidate) needsUpgrade(err error) bool {
	code := resp.Code(err)
	return session.LevelOf(c.scope()) > 1 && (code == "ERR" || code == "TRYAGAIN")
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
	if err != nil || c.idLength > 0 || length == 0 || c.sample.owned() < minSameLength || c.counts.unreadable == 0 {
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
