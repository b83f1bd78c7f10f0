//go:build linux

package world

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// quietPeriod is how long status must be healthy and free of warnings before an audit.
const quietPeriod = 6 * time.Second

// versions is the number of values that each part of a revision can have.
const versions = 3

// revision is a version of the config file. Each part selects the credentials of one port.
type revision struct{ users, sentinel int }

type credential struct {
	port           uint16
	user, password string
}

func (r revision) credentials() []credential {
	return []credential{
		{dataPort, "app", fmt.Sprint("password-", r.users)},
		{dataPort, fmt.Sprint("admin-", r.users), "password"},
		{sentinelPort, "monitor", fmt.Sprint("password-", r.sentinel)},
	}
}

// install writes the node's config file without restarting the node.
func (s *server) install(r revision) {
	var text strings.Builder
	for _, c := range r.credentials() {
		directive := map[uint16]string{dataPort: "user", sentinelPort: "sentinel-acl-user"}[c.port]
		fmt.Fprintf(&text, "%s %s on >%s +ping\n", directive, c.user, c.password)
	}

	c := s.cluster
	c.Event("operator", fmt.Sprintf("%s has revision %+v", s.ID, r))
	s.files, s.configFile, c.editedAt = r, filepath.Join(c.dir, s.ID+".conf"), clock.Mono()
	c.must(os.WriteFile(s.configFile+".new", []byte(text.String()), 0o600))
	c.must(os.Rename(s.configFile+".new", s.configFile))
}

// auditor checks that status tells the truth. Whenever it has been healthy and free of warnings for
// quietPeriod, all replicas must agree, no acknowledged write may be missing, and the credentials
// in force must be those in the config files.
type auditor struct {
	*cluster
	stop   func()
	audits int // number of audits so far

	// Write number n sets bit n of auditKey.
	writes       int
	acknowledged map[int]auditedWrite
	// sessions holds connections that earlier audits have left open.
	sessions map[login]*testkit.Client
}

const auditKey = "audit"

type auditedWrite struct {
	index uint64        // a log index no earlier than the write's
	at    time.Duration // clock.Mono
}

type login struct {
	credential
	server *server
}

func startAuditor(c *cluster) *auditor {
	a := &auditor{cluster: c, acknowledged: map[int]auditedWrite{}, sessions: map[login]*testkit.Client{}}
	a.stop = c.newClientHost().Start(func() {
		go a.watch()
		for {
			time.Sleep(rand.N(time.Second))
			_, _ = a.write() // faults may make it fail
		}
	}).Kill
	return a
}

// write attempts a write, and returns a log index no earlier than its own.
func (a *auditor) write() (index uint64, err error) {
	m := a.master()
	if m == nil {
		return 0, errNoMaster
	}
	number, process := a.writes, m.life
	a.writes++
	if _, err := m.query("SETBIT", auditKey, strconv.Itoa(number), "1"); err != nil {
		return 0, err
	}
	if m.life != process || !m.writable() { // the write may have been forwarded
		return 0, errNoMaster
	}

	index = m.applied()
	a.acknowledged[number] = auditedWrite{index, clock.Mono()}
	return index, nil
}

// forgetUnwitnessed gives the running nodes time to save their histories. It then excuses the
// earlier writes for which none of them is certain to be a witness, as defined by P1.
func (a *auditor) forgetUnwitnessed() {
	start, applied := clock.Mono(), map[*server]uint64{}
	for _, s := range a.servers {
		applied[s] = s.applied()
	}

	for range 30 {
		time.Sleep(50 * time.Millisecond)
		maps.DeleteFunc(applied, func(s *server, _ uint64) bool {
			d := s.disk
			return s.silent() || s.silentSince > start || d.Delay > 0 || d.Hangs > 0 || d.Errors > 0 || d.Filled > 0
		})
	}

	witnessed := slices.Max(slices.AppendSeq([]uint64{0}, maps.Values(applied)))
	maps.DeleteFunc(a.acknowledged, func(_ int, w auditedWrite) bool { return w.index > witnessed })
}

func (a *auditor) watch() {
	for {
		start := clock.Mono()
		if !a.staysQuiet(quietPeriod) {
			continue
		}

		var err error
		for _, s := range a.servers {
			err = cmp.Or(err, a.checkWrites(s, start), a.checkCredentials(s))
		}
		err = cmp.Or(err, a.checkReplicas())

		// A finding does not count if the cluster changed during the audit.
		if !a.staysQuiet(time.Second) || a.editedAt >= start {
			continue
		}
		if err != nil {
			a.Violation("status", fmt.Sprintf("status has been healthy without a warning since %v, but %v", start, err))
		}
		a.audits++
		a.Count("check: audit of a healthy cluster")
	}
}

// staysQuiet reports whether status lists all servers and shows no problem for the given time.
func (a *auditor) staysQuiet(period time.Duration) bool {
	for end := clock.Mono() + period; clock.Mono() < end; {
		time.Sleep(time.Second)
		st, err := a.servers[rand.N(len(a.servers))].status()
		if err != nil || st.Verdict.Level != status.Healthy || len(st.Nodes) != len(a.servers) {
			return false
		}

		// The warnings that the sessions workload causes must not suspend the audits.
		if slices.ContainsFunc(st.Overview().Warnings, func(w status.Verdict) bool { return !strings.HasPrefix(w.Runbook, "session-") }) {
			return false
		}
	}
	return true
}

// The checks below ignore a node that does not respond, because a fault may have just begun.

// checkWrites returns an error if s lacks a write that was acknowledged before the given time.
func (a *auditor) checkWrites(s *server, before time.Duration) error {
	reply, err := s.query("GET", auditKey)
	responded, bitmap := err == nil, reply.Text
	for _, n := range slices.Sorted(maps.Keys(a.acknowledged)) {
		missing := n/8 >= len(bitmap) || bitmap[n/8]&(0x80>>(n%8)) == 0
		if w := a.acknowledged[n]; responded && missing && w.at < before {
			return fmt.Errorf("%s lacks the write that was acknowledged at %v", s.ID, w.at)
		}
	}
	return nil
}

// checkReplicas returns an error if two nodes have different states at the same log index.
func (a *auditor) checkReplicas() error {
	state := func(s *server) (index, digest string) {
		reply, _ := s.query("INFO", "raft") // a failure leaves the reply empty
		info := testkit.ParseInfo(string(reply.Text))
		return info["raft_applied_index"], info["raft_digest"]
	}

	digests := map[string]string{} // by index
	for _, s := range a.servers {
		// INFO does not read the two fields atomically, so they count only if they stay the same.
		index, digest := state(s)
		if laterIndex, laterDigest := state(s); index == "" || index != laterIndex || digest != laterDigest {
			continue
		}
		if other, ok := digests[index]; ok && other != digest {
			return fmt.Errorf("%s differs from another replica at index %s", s.ID, index)
		}
		digests[index] = digest
	}
	return nil
}

// checkCredentials returns an error unless s accepts exactly the credentials in its config file.
func (a *auditor) checkCredentials(s *server) (err error) {
	if other := a.servers[0]; s.files != other.files {
		return fmt.Errorf("%s and %s are configured with different credentials", s.ID, other.ID)
	}

	for v := range versions {
		for _, c := range (revision{v, v}).credentials() {
			err = cmp.Or(err, a.checkLogin(login{c, s}, slices.Contains(s.files.credentials(), c)))
		}
	}
	return err
}

func (a *auditor) checkLogin(l login, configured bool) error {
	if old := a.sessions[l]; old != nil {
		delete(a.sessions, l)
		_, err := old.Do("PING")
		_ = old.Close()
		if err == nil && !configured {
			return fmt.Errorf("%s still serves a connection that logged in as %v", l.server.ID, l.credential)
		}
	}

	conn, err := testkit.Dial(l.server.addr(l.port), time.Second)
	if err != nil {
		return nil //nolint:nilerr // the node does not respond
	}
	_, err = conn.Do("AUTH", l.user, l.password)
	if err == nil {
		a.sessions[l] = conn
		return expect(configured, fmt.Sprintf("%s accepts %v, which is not configured", l.server.ID, l.credential))
	}

	_ = conn.Close()
	return expect(!configured || !strings.HasPrefix(err.Error(), "WRONGPASS"), fmt.Sprintf("%s rejects %v", l.server.ID, l.credential))
}

// awaitAudit waits until status has been quiet long enough for an audit.
func (a *auditor) awaitAudit() {
	before := a.audits
	a.await("status", "a healthy cluster without warnings", healthLimit, func() error {
		if a.audits > before {
			return nil
		}
		st, err := a.servers[0].status()
		if err != nil {
			return err
		}
		return fmt.Errorf("%s %v", st.Verdict.Advice, st.Overview().Warnings)
	})
}
