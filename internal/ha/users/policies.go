package users

import (
	"cmp"
	"errors"
	"slices"

	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/session"
)

// SavedPolicies records that this node's configuration now defines the given session policies.
func (u *Manager) SavedPolicies(list session.Policies) { u.policies.Store(&list) }

// missingPolicies returns the configured policies that have never existed in the cluster.
func (u *Manager) missingPolicies(shared *store.SharedRecords) session.Policies {
	return slices.DeleteFunc(slices.Clone(*u.policies.Load()), func(p *session.Policy) bool {
		_, known := shared.Get(store.SharedID{Kind: store.SharedPolicy, Name: p.Name})
		return known
	})
}

// MismatchedPolicies returns the names of the configured session policies that the cluster has
// changed, deleted or rejected.
func (u *Manager) MismatchedPolicies() []string {
	if u.unseeded() {
		return nil
	}
	return difference(*u.policies.Load(), u.cfg.Store.Policies())
}

// UnsavedPolicies returns the names of the cluster's session policies that this node's
// configuration lacks or defines differently.
func (u *Manager) UnsavedPolicies() []string {
	return difference(u.cfg.Store.Policies(), *u.policies.Load())
}

// difference returns the names of the policies in a that b does not have with the same settings.
func difference(a, b session.Policies) (names []string) {
	for _, p := range a {
		if other := b.Find(p.Name); other == nil || other.Encode() != p.Encode() {
			names = append(names, p.Name)
		}
	}
	return names
}

var errNoRoom = errors.New("the cluster lacks the policy's database or has too many users")

// logMismatchedPolicies must be called after the missing policies were submitted to the cluster.
func (u *Manager) logMismatchedPolicies() {
	rejected := u.missingPolicies(u.shared())
	for _, name := range u.MismatchedPolicies() {
		if p := rejected.Find(name); p != nil {
			_, err := u.cfg.Store.Policies().With(p)
			u.cfg.Log.Error("the cluster rejected a locally configured session policy; "+
				"resolve the conflict and run SESSION POLICY SET, or remove the directive", "policy", name, "err", cmp.Or(err, errNoRoom))
			continue
		}
		u.cfg.Log.Warn("a locally configured session policy was changed or deleted in the cluster, which takes precedence; "+
			"run CONFIG REWRITE to update the config file, or SESSION POLICY SET to update the cluster", "policy", name)
	}
}
