package command_test

import (
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/session"
)

const (
	barePolicy = "SESSION POLICY SET web PREFIX s: OWNER @json TOMBSTONE 60"
	certain    = "$7\r\ncertain\r\n:1\r\n"
	uncertain  = "$7\r\ncertain\r\n:0\r\n"
)

// pass advances the time and completes the background work.
func (m *memory) pass(seconds int64) {
	m.now += seconds * 1000
	m.finishIndexing()
}

func (m *memory) policyStats() session.Stats { return m.store.Stats(m.now).Sessions[0] }

// An extended tombstone survives the removal of expired tombstones, and a second revocation does
// not extend it again, so frequent revocations cannot make tombstones accumulate.
func TestExtendedTombstoneExpiresOnce(t *testing.T) {
	m := newPolicyMemory(t)
	m.want(t, "+OK", barePolicy)
	m.want(t, "+OK", "SET s:a 42")
	m.want(t, ":1", "DEL s:a")
	m.want(t, revoked(0, 0)+certain, "SESSION REVOKE web 42")

	m.pass(session.RevocationSeconds - 1)
	m.want(t, "+OK", "SET s:a 42")
	m.want(t, ":0", "EXISTS s:a")

	m.want(t, revoked(0, 0)+certain, "SESSION REVOKE web 42")
	m.pass(3)
	if s := m.policyStats(); s.Tombstones != 0 {
		t.Errorf("%d tombstones are left", s.Tombstones)
	}
	m.pass(session.RevocationSeconds)
	if used := m.store.Used(); used != 0 {
		t.Errorf("%d bytes are still used", used)
	}
}

// An attacker who logs in and out until tombstones are dropped cannot obtain a false all-clear.
func TestDroppedTombstonesMakeRevocationUncertain(t *testing.T) {
	for _, maxMemory := range []int64{100_000, 1000} {
		m := newPolicyMemory(t)
		m.store.Update(m.now, 0, func(tx *store.Tx) {
			tx.ChangeSystem(func(s *store.System) { s.Settings.MaxMemory = maxMemory })
		})
		m.want(t, "+OK", barePolicy)
		for i := range 1000 {
			m.want(t, "+OK", fmt.Sprintf("SET s:%d 42", i))
			m.want(t, ":1", fmt.Sprintf("DEL s:%d", i))
		}

		m.pass(59)
		if !m.policyStats().Incomplete {
			t.Errorf("maxmemory %d: the gap is not reported", maxMemory)
		}
		m.want(t, revoked(0, 0)+uncertain, "SESSION REVOKE web 7")
		m.pass(3)
		m.want(t, revoked(0, 0)+certain, "SESSION REVOKE web 7")
	}
}

// A flood of logouts, or of logins by the blocked user, cannot undo a revocation that was certain.
func TestFloodCannotDropExtendedTombstone(t *testing.T) {
	for _, flooder := range []int{7, 42} {
		m := newPolicyMemory(t)
		m.store.Update(m.now, 0, func(tx *store.Tx) {
			tx.ChangeSystem(func(s *store.System) { s.Settings.MaxMemory = 100_000 })
		})
		m.want(t, "+OK", barePolicy)
		m.want(t, "+OK", "SET s:stolen 42")
		m.want(t, ":1", "DEL s:stolen")
		m.want(t, revoked(0, 0)+certain, "SESSION REVOKE web 42 BLOCK 5")

		for i := range 1000 {
			m.now++
			m.want(t, "+OK", fmt.Sprintf("SET s:%d %d", i, flooder))
			m.want(t, ":", fmt.Sprintf("DEL s:%d", i))
		}
		m.pass(5)
		m.want(t, "+OK", "SET s:stolen 42")
		m.want(t, ":0", "EXISTS s:stolen")
	}
}

// P6: level 1 revokes as release 0.1.0 does. Raising the level reads the existing sessions again.
func TestRevocationAtLevelOne(t *testing.T) {
	const counts = "*6\r\n$5\r\nended\r\n:0\r\n$9\r\nremaining\r\n:0\r\n$10\r\nunreadable\r\n:0\r\n"
	m := newPolicyMemory(t)
	m.setLevel(1)
	m.want(t, "+OK", barePolicy)
	m.want(t, "+OK", "MSET s:ended 42 s:changed 7")
	m.want(t, "+OK", "SET s:changed opaque")
	m.want(t, ":1", "DEL s:ended")
	m.want(t, "$-1", "SET s:ended 42 XX")
	m.want(t, counts, "SESSION REVOKE web 42 BLOCK 1000")
	m.want(t, counts, "SESSION REVOKE web 42 BLOCK 1")
	m.pass(60)
	m.want(t, "+OK", "SET s:ended 42")
	m.want(t, ":1", "EXISTS s:ended")

	m.store.Update(m.now, 0, func(tx *store.Tx) { tx.RaiseLevel(2) })
	if s := m.policyStats(); s.State != session.Ready || s.Sessions != 2 || s.Unreadable != 1 {
		t.Errorf("after raising the level: %+v", s)
	}
}

func TestLockoutIsRecognized(t *testing.T) {
	const users = 20
	for name, c := range map[string]struct {
		end     string          // ends the session of user %[1]d
		writes  func(int) int64 // the number of later writes by a user
		lockout bool
	}{
		"every user logs in again":    {"DEL s:%[1]d", func(int) int64 { return 1 }, true},
		"some requests are in flight": {"DEL s:%[1]d", func(user int) int64 { return int64(user % 3 / 2) }, false},
		"one client saves in a loop":  {"DEL s:%[1]d", func(user int) int64 { return int64(user / (users - 1) * 500) }, false},
		"blocked users try to log in": {"SESSION REVOKE web %[1]d BLOCK 60", func(int) int64 { return 5 }, false},
	} {
		m := newPolicyMemory(t)
		m.want(t, "+OK", barePolicy)
		for user := range users {
			login := fmt.Sprintf("SET s:%d %[1]d", user)
			m.want(t, "+OK", login)
			m.want(t, "", fmt.Sprintf(c.end, user))
			for range c.writes(user) {
				m.want(t, "+OK", login)
			}
		}

		m.pass(29 * 60)
		if got := m.policyStats().Lockout; got != c.lockout {
			t.Errorf("%s: lockout is %t", name, got)
		}
		m.pass(31 * 60)
		if m.policyStats().Lockout {
			t.Errorf("%s: the lockout is still reported after an hour", name)
		}
	}
}
