package discover

import (
	"cmp"
	"fmt"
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
	return b.String()
}

const (
	hiddenPaths = `Paths not shown because a member name may be a token or is unsafe to print: %d.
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
The application must change the session ID at login; otherwise, use TOMBSTONE 0.
Add TOUCHAFTER 60 to skip most TTL renewals; sessions can then expire up to a minute early.
Nothing was changed. To set a policy, %s.
If "` + policyName + `" is already the name of a policy, choose another.
`
)

func (c *candidate) write(b *strings.Builder, rank int) {
	title := cmp.Or(c.library.name, "Unknown library")
	if c.paths == nil {
		title = "Sessions with no readable owner (only TOMBSTONE, MAXAGE and TOUCHAFTER apply)"
	}
	command := slices.Concat([]string{"SESSION", "POLICY", "SET", policyName}, c.scope(), []string{"TOMBSTONE", strconv.Itoa(c.library.tombstone)})
	fmt.Fprintf(b, "\n%d. %s\n\n   SELECT %d\n   %s\n\n", rank, title, c.db, redisconf.Join(command...))
	fmt.Fprintf(b, "   Dry run: keys %d, owned %d, anonymous %d, unreadable %d\n", c.counts.keys, c.counts.owned, c.counts.anonymous, c.counts.unreadable)
	if c.paths != nil {
		fmt.Fprintf(b, "   Sample: keys %d, distinct owners %d\n", c.sample.keys, len(c.sample.owners))
	}
	for _, note := range []struct {
		applies bool
		text    string
	}{
		{c.counts.unreadable > 0, "Warning: some keys are unreadable. If they are sessions, SESSION REVOKE cannot end them."},
		{c.input, "Warning: the names in this path suggest that a visitor controls the value."},
		{c.prefix == "" && c.idLength == 0, "The empty prefix covers the whole database. If the sessions have a prefix, pass --prefix."},
		{c.library.tombstone == 0, "TOMBSTONE is 0 because this library keeps the session ID at login. See \"Lockout after a logout\" in docs/guides/session-policies.md."},
	} {
		if note.applies {
			fmt.Fprintf(b, "   %s\n", note.text)
		}
	}
}
