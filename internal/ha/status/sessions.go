package status

import (
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/holdfast/holdfast/store/session"
)

// Policy holds the state and counts of a session policy, named as in SESSION POLICY LIST.
type Policy struct {
	Name       string `json:"name"`
	State      string `json:"state"`
	Keys       int64  `json:"keys"`
	Sessions   int64  `json:"sessions"`
	Owners     int64  `json:"owners"`
	Unreadable int64  `json:"unreadable"`
	Tombstones int64  `json:"tombstones"`
	Blocked    int64  `json:"blocked"`
	Dropped    int64  `json:"dropped"`
	// Incomplete and Lockout are as in session.Stats.
	Incomplete bool `json:"incomplete,omitempty"`
	Lockout    bool `json:"lockout,omitempty"`
}

// DescribePolicies converts the store's statistics.
func DescribePolicies(stats []session.Stats) (list []Policy) {
	for i := range stats {
		s := &stats[i]
		list = append(list, Policy{
			Name: s.Policy.Name, State: s.State.String(), Keys: s.Keys, Sessions: s.Sessions, Owners: s.Owners,
			Unreadable: s.Unreadable, Tombstones: s.Tombstones, Blocked: s.Blocked, Dropped: s.Dropped,
			Incomplete: s.Incomplete, Lockout: s.Lockout,
		})
	}
	return list
}

func (p *Policy) indexing() bool { return p.State == session.Indexing.String() }

// ownerless reports whether keys match the policy but none has an owner.
func (p *Policy) ownerless() bool { return !p.indexing() && p.Keys > 0 && p.Sessions == 0 }

// unreadable reports whether more than 5% of the keys, and more than a few, are unreadable. Locks
// are unreadable too, but only exist while a request runs.
func (p *Policy) unreadable() bool {
	return !p.indexing() && p.Unreadable >= 5 && p.Unreadable*20 > p.Keys
}

func (p *Policy) condition() Condition {
	switch {
	case p.indexing():
		return Condition{Unknown, "Indexing"}
	case p.Lockout:
		return Condition{Warning, "Logins discarded"}
	case p.Incomplete:
		return Condition{Warning, "Tombstones missing"}
	case p.unreadable():
		return Condition{Warning, "Unreadable keys"}
	case p.ownerless():
		return Condition{Warning, "No owners"}
	case p.Keys == 0:
		return Condition{Off, "No matching keys"}
	}
	return Condition{OK, "Active"}
}

// warnings returns advice about states that may be either normal or a mistake. Warnings do not
// affect the verdict, because procedures such as a rolling upgrade wait for a healthy cluster.
func (c *Cluster) warnings() []Verdict {
	list := append([]Verdict{}, c.configWarnings()...)
	list = append(list, c.nodeSettingWarnings()...)
	for i := range c.Policies {
		list = append(list, c.Policies[i].warnings()...)
	}
	return list
}

func (p *Policy) warnings() (list []Verdict) {
	warn := func(runbook, format string, args ...any) {
		list = append(list, Verdict{Healthy, fmt.Sprintf(format, args...), runbook})
	}

	if p.Lockout {
		warn("session-lockout", "Session policy %q appears to be locking users out, as happens if the application keeps the session ID at login. "+
			"If users cannot log in again after a logout, repeat SESSION POLICY SET with TOMBSTONE 0.", p.Name)
	}
	if p.Incomplete {
		warn("session-tombstones-dropped", "Session policy %q lacks some tombstones, because memory was short, sessions were flushed or TOMBSTONE was recently 0. "+
			"Until those would have expired, a revocation is certain only with a block of at least a day.", p.Name)
	}
	switch {
	case p.unreadable():
		warn("session-owners-not-found", "Session policy %q cannot read the owner of %d of its %d keys. If those keys are sessions, they cannot be revoked.",
			p.Name, p.Unreadable, p.Keys)
	case p.ownerless():
		warn("session-owners-not-found", "Keys match session policy %q, but none has an owner. If users are logged in, check the policy's OWNER path.", p.Name)
	}
	return list
}

// writePolicies writes a table of the session policies, if there are any.
func (c *Cluster) writePolicies(b *strings.Builder) {
	if len(c.Policies) == 0 {
		return
	}
	table := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nSESSION POLICY\tSTATE\tKEYS\tSESSIONS\tOWNERS\tUNREADABLE\tTOMBSTONES\tBLOCKED\tDROPPED")
	for _, p := range c.Policies {
		fmt.Fprintf(table, "%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\n",
			printable(p.Name), printable(p.State), p.Keys, p.Sessions, p.Owners, p.Unreadable, p.Tombstones, p.Blocked, p.Dropped)
	}
	_ = table.Flush() // a strings.Builder cannot fail
}
