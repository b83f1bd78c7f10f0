package raftfsm_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/session"
)

// Values of modelKey.user that do not name an owner. All are valid JSON.
const anonymous, unreadable = "null", "true"

type modelKey struct {
	user       string // the member that the policy's path selects
	expireTime int64
	owner      string // "" unless the key is a session
	since      int64
	step       int    // the step in which the session began
	scanOp     uint64 // orders the sessions that different entries of one scan found
}

// policyModel is a naive implementation of one session policy for database 0.
type policyModel struct {
	now                            int64
	step                           int
	tombstone, maxAge, maxPerOwner int64
	touchAfter                     int64
	skipped                        int // number of skipped renewals
	keys, otherDB                  map[string]*modelKey
	ended                          map[[2]string]modelTombstone // by key and owner
	blocks                         map[string]int64             // the end of each owner's block
	revoked                        map[string]bool              // owners whose tombstones are extended
}

type modelTombstone struct {
	at      int64
	revoked bool
}

func (m *policyModel) inEffect(owner string, ts modelTombstone) bool {
	revoked := ts.revoked || m.revoked[owner] // a run is shorter than a day
	return m.now < ts.at+1000*m.tombstone || revoked && m.tombstone > 0
}

func (m *policyModel) end(name string) {
	if k := m.keys[name]; k != nil && k.owner != "" {
		if m.tombstone > 0 {
			m.ended[[2]string{name, k.owner}] = modelTombstone{at: m.now}
		}
		k.owner = ""
	}
}

func (m *policyModel) remove(name string) {
	m.end(name)
	delete(m.keys, name)
}

func (m *policyModel) revoke(name string) {
	owner := m.keys[name].owner
	if delete(m.keys, name); m.tombstone > 0 {
		m.ended[[2]string{name, owner}] = modelTombstone{m.now, true}
	}
}

// discards removes a key that a tombstone or a block applies to, and reports whether it did.
func (m *policyModel) discards(name string, k *modelKey) bool {
	for of, ts := range m.ended {
		if k.user != k.owner && of[0] == name && (of[1] == k.user || k.user == unreadable) && m.inEffect(of[1], ts) {
			m.remove(name)
			return true
		}
	}
	if k.user != k.owner && m.now < m.blocks[k.user] {
		m.end(name)
		k.owner = k.user
		m.remove(name)
		return true
	}
	return false
}

func (k *modelKey) expired(now int64) bool { return k.expireTime != 0 && k.expireTime <= now }

// find returns a key, unless it has to remove the key as expired.
func (m *policyModel) find(name string) *modelKey {
	if k := m.keys[name]; k != nil && k.expired(m.now) {
		m.remove(name)
	}
	return m.keys[name]
}

func (m *policyModel) setExpireTime(k *modelKey, expireTime int64) {
	if k.expireTime = expireTime; k.owner != "" && m.maxAge > 0 {
		k.expireTime = min(cmp.Or(expireTime, 1<<62), k.since+1000*m.maxAge)
	}
}

// skips reports whether TOUCHAFTER skips a renewal of a live key.
func (m *policyModel) skips(name string, expireTime int64) bool {
	for of, ts := range m.ended {
		if of[0] == name && m.inEffect(of[1], ts) {
			return false
		}
	}

	k := m.keys[name]
	renewed := *k
	m.setExpireTime(&renewed, expireTime)
	gain := renewed.expireTime - k.expireTime
	if k.expireTime == 0 || gain < 0 || gain >= 1000*m.touchAfter || gain >= (expireTime-m.now)/10 {
		return false
	}
	m.skipped++
	return true
}

// begin gives a key the owner in its value, and reports whether that starts a session.
func (m *policyModel) begin(k *modelKey) bool {
	begins := k.owner == "" && k.user != anonymous && k.user != unreadable
	if begins {
		k.owner, k.since, k.step = k.user, m.now, m.step
	}
	m.setExpireTime(k, k.expireTime)
	return begins
}

func (m *policyModel) set(name, user string, expireTime int64) {
	k := cmp.Or(m.find(name), &modelKey{})
	m.keys[name], k.user, k.expireTime = k, user, expireTime
	if m.discards(name, k) {
		return
	}
	if user != k.owner && user != unreadable {
		m.end(name)
	}
	if m.begin(k) && m.maxPerOwner > 0 && len(m.sessions(user)) > int(m.maxPerOwner) {
		live := slices.DeleteFunc(m.sessions(user), func(name string) bool { return m.find(name) == nil })
		for _, old := range live[:max(len(live)-int(m.maxPerOwner), 0)] {
			m.remove(old)
		}
	}
}

func sessionID(name string) string { return session.IDOf([]byte(name)).String() }

// sessions returns the names of an owner's sessions, oldest first.
func (m *policyModel) sessions(owner string) (names []string) {
	for name, k := range m.keys {
		if k.owner == owner {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(m.keys[a].step-m.keys[b].step, cmp.Compare(m.keys[a].scanOp, m.keys[b].scanOp), cmp.Compare(sessionID(a), sessionID(b)))
	})
	return names
}

func (m *policyModel) maintain(scan bool) {
	for name, k := range m.keys {
		ts, ended := m.ended[[2]string{name, k.user}]
		switch expired := k.expired(m.now); {
		case !scan:
		case expired && k.owner == "" && (m.now < m.blocks[k.user] || ended && m.inEffect(k.user, ts)):
			delete(m.keys, name)
		case expired:
			m.begin(k)
			m.remove(name)
		case !m.discards(name, k):
			m.begin(k)
		}
	}
	maps.DeleteFunc(m.ended, func(of [2]string, ts modelTombstone) bool { return !m.inEffect(of[1], ts) })
	if m.tombstone == 0 {
		clear(m.revoked)
	}
	maps.DeleteFunc(m.blocks, func(_ string, until int64) bool { return until <= m.now })
}

func (m *policyModel) forgetSessions() {
	for _, k := range m.keys {
		k.owner = ""
	}
}

// policyRun applies the same random steps to a model and to two nodes.
type policyRun struct {
	*policyLog
	m   policyModel
	rnd *rand.Rand
}

// The model has enough keys for the table to outgrow a single block.
const modelKeys, modelOwners = 200, 80

func (r *policyRun) key() string   { return fmt.Sprint("s:", r.rnd.IntN(modelKeys)) }
func (r *policyRun) owner() string { return fmt.Sprint(r.rnd.IntN(1 + r.rnd.IntN(modelOwners))) }

// write returns a random write command and a function that applies it to the model.
func (r *policyRun) write() (line string, apply func()) {
	m, name, other, expireTime := &r.m, r.key(), r.key(), r.now+1+r.rnd.Int64N(20_000)
	ifExists := func(fn func(k *modelKey)) func() {
		return func() {
			if k := m.find(name); k != nil {
				fn(k)
			}
		}
	}
	user := []string{anonymous, unreadable, r.owner()}[min(r.rnd.IntN(12), 2)]
	if k := m.keys[name]; k != nil && r.rnd.IntN(3) == 0 { // a renewal near the tolerance
		user, expireTime = k.user, max(k.expireTime-200, r.now+1)+r.rnd.Int64N(1500)
	}

	switch n := r.rnd.IntN(16); {
	case n == 0:
		return "del " + name, func() { m.remove(name) }
	case n == 1:
		return "persist " + name, ifExists(func(k *modelKey) { m.setExpireTime(k, 0) })
	case n == 2:
		return fmt.Sprint("pexpireat ", name, " ", expireTime), ifExists(func(k *modelKey) {
			if !m.skips(name, expireTime) {
				m.setExpireTime(k, expireTime)
			}
		})
	case n == 3 && name != other:
		return "rename " + name + " " + other, ifExists(func(k *modelKey) { m.remove(name); m.set(other, k.user, k.expireTime) })
	case n == 4 && name != other:
		return "copy " + name + " " + other + " replace", ifExists(func(k *modelKey) { m.set(other, k.user, k.expireTime) })
	}
	return fmt.Sprintf(`set %s {"u":%s} pxat %d`, name, user, expireTime), func() {
		if k := m.find(name); k == nil || k.user != user || !m.skips(name, expireTime) {
			m.set(name, user, expireTime)
		}
	}
}

// writes executes several writes separately, in a transaction, in a script, or in a script that
// exceeds its memory limit and is rolled back.
func (r *policyRun) writes(form int) {
	const separate, atomic, scripted, stopped = 0, 1, 2, 3
	var requests []command.Request
	script := ""
	for range 1 + r.rnd.IntN(4) {
		line, apply := r.write()
		requests = append(requests, r.calls(line)...)
		script += "redis.pcall('" + strings.Join(strings.Fields(line), "','") + "') "
		if r.m.step++; form != stopped {
			apply()
		}
	}
	switch form {
	case separate:
		r.submit(requests...)
	case atomic:
		r.submit(transaction(nil, requests...))
	case scripted:
		r.submit(r.call("eval", script, "0"))
	case stopped:
		last := []string{"'ping'", "'flushdb'", "'swapdb',0,1"}[r.rnd.IntN(3)]
		r.submit(r.call("eval", script+"redis.pcall("+last+") "+script+"return string.rep('x', 1e8)", "0"))
	}
}

// maintain completes the background work. The model adopts the order of the scan, which is
// unspecified.
func (r *policyRun) maintain(scan bool) {
	const tombstoneSlack = 1000
	st := r.nodes[0].store
	for st.MaintenanceDue(r.now + tombstoneSlack) {
		r.apply(raftfsm.SessionsEntry(r.now))
	}
	r.m.maintain(scan)
	st.View(0, 0, func(view *store.Reader) {
		for owner := range modelOwners {
			view.EachSession(view.System().Policies[0], fmt.Append(nil, owner), func(s *session.Session, e *store.Entry) {
				r.m.keys[e.Key()].scanOp = s.Op
			})
		}
	})
}

func (r *policyRun) setPolicy(created bool) {
	m, before := &r.m, r.m.maxAge
	m.tombstone, m.maxAge, m.maxPerOwner = 3*r.rnd.Int64N(4), 4*r.rnd.Int64N(4), 3*r.rnd.Int64N(3)
	m.touchAfter = r.rnd.Int64N(3)
	r.do(fmt.Sprintf("session policy set p prefix s: owner @json/u tombstone %d maxage %d maxperowner %d touchafter %d",
		m.tombstone, m.maxAge, m.maxPerOwner, m.touchAfter))
	r.maintain(created || m.maxAge != 0 && (before == 0 || m.maxAge < before))
}

func (r *policyRun) revoke() {
	owner, option := r.owner(), []string{"", "id", "except"}[r.rnd.IntN(3)]
	names := r.m.sessions(owner)
	chosen := append(names, r.key())[r.rnd.IntN(len(names)+1)]
	for _, name := range names {
		if (option == "" || (option == "id") == (name == chosen)) && r.m.find(name) != nil {
			r.m.revoke(name)
		}
	}
	if option != "" {
		option += " " + sessionID(chosen)
	}
	if seconds := r.rnd.Int64N(6); seconds < 3 {
		r.m.blocks[owner] = max(r.m.blocks[owner], r.now+1000*seconds)
		if seconds == 0 {
			delete(r.m.blocks, owner)
		}
		option += fmt.Sprint(" block ", seconds)
	}
	if r.m.tombstone > 0 {
		r.m.revoked[owner] = true
	}
	r.do("session revoke p " + owner + " " + option)
}

func (r *policyRun) expireAndEvict() {
	st := r.nodes[0].store
	expired := st.Expired(nil, r.now, modelKeys*2)
	r.apply(raftfsm.TickEntry(r.now, expired...))
	maps.DeleteFunc(r.m.otherDB, func(_ string, k *modelKey) bool { return k.expired(r.now) })
	for name := range r.m.keys {
		r.m.find(name)
	}
	evicted, _ := store.NewEvictor(st, r.rnd.Uint64()).Choose(r.now, 1, 1, 1)
	for _, e := range r.apply(raftfsm.TickAndEvictionEntry(r.now, nil, evicted...)) {
		if e.DB == 0 {
			r.m.remove(e.Key)
		} else {
			delete(r.m.otherDB, e.Key)
		}
	}
	r.maintain(false)
}

func (r *policyRun) step() {
	m := &r.m
	r.now += r.rnd.Int64N(40)
	m.now, m.step = r.now, m.step+1
	switch n := r.rnd.IntN(500); {
	case n == 0:
		r.do("flushdb")
		clear(m.keys)
	case n < 3:
		r.do("swapdb 0 1")
		m.forgetSessions()
		m.keys, m.otherDB = m.otherDB, m.keys
		r.maintain(true)
	case n < 5:
		r.do("session policy del p")
		m.forgetSessions()
		clear(m.ended)
		clear(m.blocks)
		clear(m.revoked)
		r.setPolicy(true)
	case n < 10:
		r.setPolicy(false)
	case n < 15:
		r.restart(func() { r.writes(0) })
	case n < 30:
		r.expireAndEvict()
	case n < 50:
		r.revoke()
	default:
		r.writes(n % 4)
	}
}

func (r *policyRun) compare() {
	t, m := r.t, &r.m
	// At time 0, the view also shows the expired keys that have not been removed.
	r.nodes[0].store.View(0, 0, func(view *store.Reader) {
		owners, sessions, unknown := map[string]bool{}, 0, 0
		for name, k := range m.keys {
			if e := view.Peek([]byte(name)); e == nil || e.ExpireTime() != k.expireTime || string(e.Value().Bytes()) != `{"u":`+k.user+`}` {
				t.Fatalf("step %d: %s differs from the model's %+v", m.step, name, k)
			}
			if k.owner != "" {
				owners[k.owner], sessions = true, sessions+1
			}
			if k.user == unreadable {
				unknown++
			}
		}
		s := view.SessionStats()[0]
		got := fmt.Sprint(view.Len(), s.Keys, s.Sessions, s.Owners, s.Unreadable, s.Tombstones)
		if want := fmt.Sprint(len(m.keys), len(m.keys), sessions, len(owners), unknown, len(m.ended)+len(m.blocks)); got != want {
			t.Fatalf("step %d: the counts are %s, want %s", m.step, got, want)
		}
		var names []string
		owner := r.owner()
		view.EachSession(s.Policy, []byte(owner), func(s *session.Session, e *store.Entry) {
			if names = append(names, e.Key()); s.Since != m.keys[e.Key()].since {
				t.Fatalf("step %d: %s began at %d, want %d", m.step, e.Key(), s.Since, m.keys[e.Key()].since)
			}
		})
		if want := m.sessions(owner); !slices.Equal(names, want) {
			t.Fatalf("step %d: owner %s has %v, want %v", m.step, owner, names, want)
		}
	})
}

// Random commands, stopped scripts, SWAPDB, eviction, snapshots and policy changes have the same
// effect as in a simple model, on every node (P6).
func TestSessionPoliciesMatchModel(t *testing.T) {
	r := &policyRun{policyLog: newPolicyLog(t), rnd: testkit.Rand(t)}
	r.m = policyModel{keys: map[string]*modelKey{}, otherDB: map[string]*modelKey{}, ended: map[[2]string]modelTombstone{}, blocks: map[string]int64{}}
	r.m.revoked = map[string]bool{}
	r.setPolicy(true)
	for range 4000 {
		r.step()
		r.compare()
	}
	if r.m.skipped == 0 {
		t.Error("no renewal was skipped")
	}
}
