package verify

import (
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestUserCheckerRejectsRevokedAccess(t *testing.T) {
	ok, value, denied := testkit.Reply{Type: '+'}, testkit.Reply{Type: '$'}, testkit.Reply{Type: '-', Text: []byte("NOPERM no")}
	deleted := testUser{revocation: revocation{login: true, read: true, write: true}, revokedAt: 1}
	disabled := testUser{revocation: revocation{login: true}, revokedAt: 1}
	for name, tt := range map[string]struct {
		user    testUser
		target  Target
		attempt accessAttempt
		want    string
	}{
		"denied":               {deleted, Target{}, accessAttempt{master: true, read: denied, write: denied}, ""},
		"login on the master":  {deleted, Target{}, accessAttempt{master: true, login: ok}, "could log in"},
		"read on the master":   {deleted, Target{}, accessAttempt{master: true, read: value}, "could read"},
		"lagging replica":      {deleted, Target{}, accessAttempt{login: ok, read: value}, ""},
		"forwarded read":       {deleted, Target{Forwarding: true}, accessAttempt{read: value}, "could read"},
		"forwarded stale read": {deleted, Target{Forwarding: true, LocalReads: true}, accessAttempt{read: value}, ""},
		"write on any node":    {deleted, Target{}, accessAttempt{write: ok}, "could write"},
		"old connection":       {disabled, Target{}, accessAttempt{master: true, read: value, write: ok}, ""},
		"grant lost":           {testUser{}, Target{}, accessAttempt{master: true, read: denied}, "denied access"},
	} {
		wantAnomaly(t, name, tt.user.check(&tt.target, &tt.attempt), tt.want)
	}
}
