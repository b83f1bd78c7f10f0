// Package discover derives session policies from the sessions of one known user. It is a client
// that sends only read commands, and it knows nothing about how the connection was made.
//
// Run searches every string and hash for the owner, evaluates each path that it finds on a sample
// of the keys with the same prefix, and asks the server for a dry run of the best candidates.
// Paths for different login methods are combined into one candidate. The search also notes keys
// that hold the owner in an unknown format, and the libraries in hazards.go.
//
// Key and member names are untrusted and may be secret, so a report contains only those that pass
// the checks in names.go.
package discover

import (
	"context"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/ownerpath"
)

// Limits that bound time and memory regardless of the size of the database.
const (
	maxValueBytes = 1 << 20
	keyWork       = 10_000_000 // nominal nanoseconds for searching one key
	leadsPerScore = 100        // so that incidental matches cannot displace likely paths
	sampleSize    = 1000       // keys per prefix
	maxMatches    = 100        // keys of the test user per prefix that are added to the sample
	maxCandidates = 10         // each costs the server a pass over the database
)

const progressKeys = 100_000

// Conn is a connection to the master.
type Conn interface {
	// Pipeline sends the commands and returns one reply for each, which may be an error reply.
	Pipeline(ctx context.Context, commands ...[]string) ([]resp.Value, error)
}

// Options says what to search for, and where.
type Options struct {
	Owner     string // must not be empty
	Databases []int  // nil for all that have keys
	Prefix    string // if not empty, the only prefix to search and to propose
	// Progress, if not nil, is called with the number of keys searched so far, every few seconds.
	Progress func(keys int)
}

// Run searches for the owner. It changes the connections' selected database.
func Run(ctx context.Context, keyspace Keyspace, o Options) (*Report, error) {
	d := &discovery{
		Options: o, keyspace: keyspace,
		ownerHash: maphash.String(ownerSeed, o.Owner), spellings: spellings(o.Owner),
		leads: map[leadID]*lead{}, perScore: map[int]int{}, matches: map[keyGroup][]string{},
		opaque: map[keyShape]int{}, hazards: map[*hazard][]keyGroup{},
	}
	d.report.unread = map[keyGroup]int{}
	d.report.sharded = keyspace.ShardOf != nil
	databases, err := d.keyspace.prepare(ctx)
	if err != nil {
		return nil, err
	}
	if o.Databases != nil {
		databases = o.Databases
	}
	for _, db := range databases {
		if err := d.searchDatabase(ctx, db); err != nil {
			return nil, err
		}
	}
	if err := d.propose(ctx); err != nil {
		return nil, err
	}
	return &d.report, nil
}

// propose adds the best candidates to the report, each with its dry run and its warnings.
func (d *discovery) propose(ctx context.Context) error {
	candidates := d.candidates()
	d.report.omitted = max(0, len(candidates)-maxCandidates)
	for _, c := range candidates[:len(candidates)-d.report.omitted] {
		err := c.dryRun(ctx, d.keyspace)
		if c.needsUpgrade(err) {
			d.report.needsUpgrade = true
			continue
		}
		if err != nil {
			return err
		}

		c.missed = d.missedBy(c)
		c.hazards = d.hazardsWhere(c.covers)
		d.report.candidates = append(d.report.candidates, c)
	}

	// Without a candidate, an unsupported library is the likely reason that nothing was found.
	if len(d.report.candidates) == 0 {
		d.report.hazards = d.hazardsWhere(func(keyGroup) bool { return true })
	}
	return nil
}

// discovery is the state of one call of Run.
type discovery struct {
	Options
	keyspace   Keyspace
	ownerHash  uint64
	spellings  [][]byte
	report     Report
	matches    map[keyGroup][]string  // keys that hold the owner, for the groups that have leads
	hazards    map[*hazard][]keyGroup // where each was seen
	leads      map[leadID]*lead
	perScore   map[int]int      // number of leads
	opaque     map[keyShape]int // keys that are named like sessions but cannot be decoded
	opaqueKeys int              // the sum of those counts
}

// A keyGroup is the set of keys that one policy would cover.
type keyGroup struct {
	db     int
	prefix string
}

// A keyShape is a keyGroup whose IDs have one length.
type keyShape struct {
	keyGroup
	idLength int
}

func (d *discovery) searchDatabase(ctx context.Context, db int) error {
	err := d.keyspace.scan(ctx, db, d.Prefix, func(keys []string) (bool, error) {
		skipped, err := d.keyspace.fetch(ctx, keys, func(e entry) { d.search(db, e) })
		d.report.incomplete += skipped
		return true, err
	})
	if err != nil {
		return err
	}
	return d.sample(ctx, db)
}

// search records the paths at which e holds the owner.
func (d *discovery) search(db int, e entry) {
	var paths []*ownerpath.Path
	left, decoded, partial, mentioned := int64(keyWork), false, false, false
	for field, value := range e.strings() {
		found := ownerpath.Locate(field, value, d.Owner, left)
		paths, left = append(paths, found.Paths...), left-found.Work
		decoded, partial = decoded || found.Decoded, partial || found.Partial
		mentioned = mentioned || d.mentionsOwner(value, found.Decoded)
	}

	d.noteHazards(db, e)
	if mentioned && len(paths) == 0 {
		d.report.addUnread(d.groupOf(db, e.key))
	}
	if d.report.searched++; d.report.searched%progressKeys == 0 && d.Progress != nil {
		d.Progress(d.report.searched)
	}
	if partial {
		d.report.incomplete++
	}
	switch {
	case len(paths) > 0:
		d.report.matched++
		d.addMatch(d.groupOf(db, e.key), e.key, paths)
	case !decoded && e.fields == nil && d.opaqueKeys < sampleSize && namesSessions(e.key):
		if g := d.groupOf(db, e.key); namesSessions(g.prefix) {
			d.opaque[keyShape{g, len(e.key) - len(g.prefix)}]++
			d.opaqueKeys++
		}
	}
}

func (d *discovery) groupOf(db int, key string) keyGroup {
	if d.Prefix != "" {
		return keyGroup{db, d.Prefix}
	}
	return keyGroup{db, prefixOf(key, d.Owner)}
}

// addMatch records that key holds the owner at each of the paths.
func (d *discovery) addMatch(g keyGroup, key string, paths []*ownerpath.Path) {
	before := len(d.leads)
	for _, path := range paths {
		d.addLead(g, key, path.String())
	}

	// The number of leads is limited, and so is therefore the number of groups.
	keys, known := d.matches[g]
	if (known || len(d.leads) > before) && len(keys) < maxMatches {
		d.matches[g] = append(keys, key)
	}
}

// addLead records that path finds the owner in key. It also adds the path that the same session
// would have if it were compressed, or not compressed, which the sample may then confirm.
func (d *discovery) addLead(g keyGroup, key, path string) {
	paths := railsPaths(path)
	if l := d.leads[leadID{g, paths[0]}]; l != nil && l.witness != "" {
		return
	}
	if l := d.lead(g, paths); l != nil {
		l.witness = key
	}
	if len(paths) == 1 && strings.HasPrefix(path, "@") {
		plain := strings.TrimPrefix(strings.TrimPrefix(path, "@zlib/"), "@gzip/")
		for _, compression := range []string{"", "@zlib/", "@gzip/"} {
			d.lead(g, []string{compression + plain})
		}
	}
}

// lead returns the lead with the given paths, creating it if necessary. It returns nil if the paths
// are invalid or there are too many leads.
func (d *discovery) lead(g keyGroup, paths []string) *lead {
	id := leadID{g, paths[0]}
	if l := d.leads[id]; l != nil {
		return l
	}
	l := newLead(id)
	if d.perScore[l.score] == leadsPerScore {
		d.report.overflow = true
		return nil
	}
	for _, text := range paths {
		if path, err := ownerpath.Parse(text); err == nil {
			l.paths = append(l.paths, path)
		}
	}
	if l.paths == nil {
		return nil
	}
	d.leads[id] = l
	d.perScore[l.score]++
	return l
}

// sample evaluates the leads in db on the keys in which they were found, and on up to sampleSize
// other keys per prefix. SCAN returns keys in hash order, so the first ones are a random sample.
func (d *discovery) sample(ctx context.Context, db int) error {
	groups := map[string][]*lead{}
	for _, l := range d.leads {
		if l.db == db {
			groups[l.prefix] = append(groups[l.prefix], l)
		}
	}
	if len(groups) == 0 {
		return nil
	}
	keys := map[string][]string{}
	err := d.keyspace.scan(ctx, db, d.Prefix, func(page []string) (more bool, _ error) {
		for prefix := range groups {
			for _, key := range page {
				if len(keys[prefix]) < sampleSize && strings.HasPrefix(key, prefix) {
					keys[prefix] = append(keys[prefix], key)
				}
			}
			more = more || len(keys[prefix]) < sampleSize
		}
		return more, nil
	})
	for prefix, leads := range groups {
		if err == nil {
			err = d.evaluate(ctx, leads, append(keys[prefix], d.matches[keyGroup{db, prefix}]...))
		}
	}
	return err
}

func (d *discovery) evaluate(ctx context.Context, leads []*lead, keys []string) error {
	for _, l := range leads {
		if l.witness != "" {
			keys = append(keys, l.witness)
		}
	}
	slices.Sort(keys)
	_, err := d.keyspace.fetch(ctx, slices.Compact(keys), func(e entry) {
		for _, l := range leads {
			l.observe(e)
		}
	})
	return err
}
