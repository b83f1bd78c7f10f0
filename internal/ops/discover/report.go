package discover

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// policyName is the name in the proposed commands, as in the guide's examples.
const policyName = "web"

// A Report is the result of Run.
type Report struct {
	candidates []*candidate
	searched   int  // keys
	matched    int  // keys that hold the owner
	incomplete int  // keys that were too large or complex to search completely
	hidden     int  // paths that are not printable
	omitted    int  // candidates beyond maxCandidates
	overflow   bool // there were too many leads to keep
	sharded    bool

	needsUpgrade bool             // a candidate was omitted because the cluster cannot parse it yet
	unread       map[keyGroup]int // keys that contain the owner's bytes, but not at any path
	hazards      []*hazard        // set only if there is no candidate
}

func (r *Report) addUnread(g keyGroup) {
	if r.unread[g] > 0 || len(r.unread) < maxGroups {
		r.unread[g]++
	}
}

// Found reports whether the report proposes a policy with an owner path.
func (r *Report) Found() bool { return len(r.candidates) > 0 && r.candidates[0].paths != nil }

// Text formats the report for an operator. It contains no values, no complete key names and no
// control characters other than newlines, and redis-cli accepts its commands as they are.
func (r *Report) Text() string {
	b := new(strings.Builder)
	fmt.Fprintf(b, "Keys searched: %d. Keys that contain the owner: %d.\n", r.searched, r.matched)
	if r.incomplete > 0 {
		fmt.Fprintf(b, "Keys too large or complex to search completely: %d.\n", r.incomplete)
	}
	if r.hidden > 0 {
		fmt.Fprintf(b, hiddenPaths, r.hidden)
	}
	if r.needsUpgrade {
		b.WriteString(textNeedsUpgrade)
	}
	r.writeUnread(b)
	for _, h := range r.hazards {
		writeNote(b, "", "Warning: "+h.warning)
	}
	if r.matched == 0 {
		b.WriteString(notFound)
	}

	for i, c := range r.candidates {
		c.write(b, i+1)
	}
	if r.omitted > 0 || r.overflow {
		b.WriteString(tooManyPaths)
	}
	if len(r.candidates) > 1 {
		b.WriteString(severalPaths)
	}
	if len(r.candidates) > 0 {
		how := "paste its two commands into redis-cli on the master"
		if r.sharded {
			how = `pass its SESSION command to "holdfast shard apply"`
		}
		fmt.Fprintf(b, beforeApplying, how)
	}
	if r.Found() {
		b.WriteString(nextStep)
	}
	return b.String()
}

// writeUnread reports the few prefixes that have the most keys with the owner's bytes.
func (r *Report) writeUnread(b *strings.Builder) {
	const maxShown = 3
	groups := slices.SortedFunc(maps.Keys(r.unread), func(x, y keyGroup) int {
		return cmp.Or(cmp.Compare(r.unread[y], r.unread[x]), cmp.Compare(x.db, y.db), cmp.Compare(x.prefix, y.prefix))
	})
	for _, g := range groups[:min(len(groups), maxShown)] {
		fmt.Fprintf(b, "Keys that contain the owner's bytes where no path can read them: %d (database %d, prefix %q).\n",
			r.unread[g], g.db, g.prefix)
	}
	if len(groups) > 0 {
		b.WriteString("Warning: if those keys are sessions of this user, SESSION REVOKE cannot end them.\n")
	}
}

// writeNote writes text in lines that start with indent and fit in 100 columns.
func writeNote(b *strings.Builder, indent, text string) {
	const width = 100
	line := indent
	for word := range strings.FieldsSeq(text) {
		if len(line)+len(word) > width {
			fmt.Fprintln(b, strings.TrimRight(line, " "))
			line = indent
		}
		line += word + " "
	}
	fmt.Fprintln(b, strings.TrimRight(line, " "))
}

const (
	hiddenPaths = `Paths not shown because a member name may be a token or is unsafe to print: %d.
`
	textNeedsUpgrade = `Some keys hold only the owner. Their path, @text, requires apply level 2.
`
	notFound = `
No session of this user was found. Check that:
- The user is logged in, and the application stores its sessions in this cluster.
- The owner is spelled exactly as the application stores it. Try the ID, the user name and the
  email address.
- Sessions are not encrypted or in an unsupported format. Such sessions cannot be listed or revoked.
`
	tooManyPaths = `
Less likely paths were omitted. Use --prefix, or a test user with a more distinctive ID.
`
	severalPaths = `
Warning: there are several candidates. Some paths may hold data that a visitor controls, such as
form input, a flash message or a cart. The visitor could then evade a revocation or pose as another
owner. Choose the path that the application's login sets.
`
	beforeApplying = `
Nothing was changed. To set a policy, %s.
If "` + policyName + `" is already the name of a policy, choose another.
Add TOUCHAFTER 60 to skip most TTL renewals; sessions can then expire up to a minute early.
Then log in, load a page, log out and log in again. If you do not stay logged in, use TOMBSTONE 0.
`
	nextStep = `
Next, run "holdfast session revoke --owner USER" to log a user out everywhere. It also blocks the
user's logins for an hour. From an application, send "SESSION REVOKE ` + policyName + ` USER BLOCK 10".
With TOMBSTONE 0, the logout is certain only with "--block 24h" or "BLOCK 86400".
`
)

func (c *candidate) write(b *strings.Builder, rank int) {
	title := cmp.Or(c.library.name, "Unknown library")
	if c.paths == nil {
		title = "Sessions with no readable owner (only TOMBSTONE, MAXAGE and TOUCHAFTER apply)"
	}
	command := slices.Concat([]string{"SESSION", "POLICY", "SET", policyName}, c.scope(), []string{"TOMBSTONE", strconv.Itoa(c.tombstone())})
	fmt.Fprintf(b, "\n%d. %s\n\n   SELECT %d\n   %s\n\n", rank, title, c.db, redisconf.Join(command...))
	fmt.Fprintf(b, "   Dry run: keys %d, owned %d, anonymous %d, unreadable %d\n", c.counts.keys, c.counts.owned, c.counts.anonymous, c.counts.unreadable)
	if c.paths != nil {
		fmt.Fprintf(b, "   Sample: keys %d, distinct owners %d\n", c.sample.keys, len(c.sample.owners))
	}

	for _, h := range c.hazards {
		writeNote(b, "   ", "Warning: "+h.warning)
	}
	for _, note := range []struct {
		applies bool
		text    string
	}{
		{c.counts.unreadable > 0, "Warning: some keys are unreadable. If they are sessions, SESSION REVOKE cannot end them."},
		{c.missed > 0, fmt.Sprintf(missedKeys, c.missed)},
		{c.combined, combinedPaths},
		{c.input, "Warning: the names in this path suggest that a visitor controls the value."},
		{c.prefix == "" && c.idLength == 0, "The empty prefix covers the whole database. If the sessions have a prefix, pass --prefix."},
		{c.library.login == idKept, keepsID},
		{c.library.login == idUnknown && c.tombstone() != 0, mayKeepID},
	} {
		if note.applies {
			writeNote(b, "   ", note.text)
		}
	}
}

// Notes on a candidate, which writeNote wraps.
const (
	missedKeys    = `Warning: keys with this prefix that hold the owner only at another path: %d.`
	combinedPaths = `The paths come from different sessions of this user. Check that a login sets each
		of them, and remove any that a visitor controls or that names another kind of account.`
	keepsID = `TOMBSTONE is 0 because this library keeps the session ID at login, so a tombstone would
		lock users out after a logout. If the session cookie does change at login, use TOMBSTONE 86400.`
	mayKeepID = `Warning: compare the session cookie before and after a login. If it stays the same, as
		in PHP without session_regenerate_id, use TOMBSTONE 0, or users are locked out after a logout.`
)
