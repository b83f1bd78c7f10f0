package node

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// event holds the fields of an audit record.
type event map[string]string

// String returns the fields other than the client's address, in a fixed order.
func (e event) String() string {
	var fields []string
	for _, name := range []string{"user", "action", "object", "outcome", "via", "detail", "code", "count"} {
		fields = append(fields, e[name])
	}
	return strings.TrimRight(strings.Join(fields, ";"), ";")
}

var logField = regexp.MustCompile(`(\w+)=("(?:[^"\\]|\\.)*"|\S*)`)

func parseEvents(log string) (events []event) {
	for line := range strings.Lines(log) {
		e := event{}
		for _, field := range logField.FindAllStringSubmatch(line, -1) {
			e[field[1]] = field[2]
			if text, err := strconv.Unquote(field[2]); err == nil {
				e[field[1]] = text
			}
		}
		if e["msg"] == audit.Message {
			events = append(events, e)
		}
	}
	return events
}

// newEvents returns the events that the nodes have recorded since the previous call. It waits for
// a marker to reach each log, so the absence of an event is meaningful.
func newEvents(all ...*member) (events []event) {
	for _, m := range all {
		m.tb.Helper()
		const marker = "action=marker"
		before := strings.Count(m.log.String(), marker)
		m.node.audit.Record(audit.Event{Action: "marker", Outcome: audit.OK})

		var parts []string
		testkit.Eventually(m.tb, soon, "the marker is logged", func() error {
			parts = strings.Split(m.log.String(), marker)
			return testkit.Check(len(parts) == before+2, "not yet")
		})
		logged := parts[before]
		events = append(events, parseEvents(logged[:strings.LastIndex(logged, "\n")+1])...)
	}
	return events
}

// wantEvents checks the new events of all nodes, which must have come from the given address.
func wantEvents(tb testing.TB, all []*member, client string, want ...string) {
	tb.Helper()
	var got []string
	for _, e := range newEvents(all...) {
		got = append(got, e.String())
		if e["client"] != client {
			tb.Errorf("%s: the client is %q, want %q", e, e["client"], client)
		}
	}

	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		tb.Errorf("got events\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// send sends commands one by one and ignores error replies.
func send(c *testkit.Client, commands ...string) {
	for _, line := range commands {
		_, _ = c.Do(strings.Fields(line)...)
	}
}

// optedOut lists the commands in @admin or @dangerous that have opted out of the audit trail.
const optedOut = `acl|dryrun acl|getuser acl|list acl|users client|list client|no-evict
	cluster|count-failure-reports cluster|replicas cluster|slaves config|get import|status info keys lastsave
	latency|doctor latency|graph latency|histogram latency|history latency|latest module|list
	raft|digest raft|members raft|status replconf restore role
	sentinel|ckquorum sentinel|debug sentinel|get-master-addr-by-name sentinel|info-cache
	sentinel|is-master-down-by-addr sentinel|master sentinel|masters sentinel|myid sentinel|pending-scripts
	sentinel|replicas sentinel|sentinels sentinel|slaves session|dryrun session|list
	shard|info shard|list shard|watch slowlog|get slowlog|len sort sort_ro standby|exchange standby|status`

// needsEvent decides independently of Spec.Audited whether a command must be audited.
func needsEvent(s *command.Spec) bool {
	privileged := s.Has(command.FlagAdmin) || s.ACL().In("admin") || s.ACL().In("dangerous")
	changesScripts := s.Group == "scripting" && (s.IsWrite() || s.Name == "flush")
	return s.Do.Route != 0 && (privileged || changesScripts) && !slices.Contains(strings.Fields(optedOut), s.FullName())
}

// sampleCall returns a call of s with a valid arity and placeholder as every argument.
func sampleCall(s *command.Spec, placeholder string) []string {
	args := strings.Split(s.FullName(), "|")
	if s.FullName() == "acl|log" {
		return append(args, "RESET")
	}
	for !s.Accepts(len(args)) {
		args = append(args, placeholder)
	}
	return args
}

// Every administrative or destructive command on both ports is exactly one event, whether it is
// executed, fails or is denied. No other command is.
func TestEveryPrivilegedCommandIsAudited(t *testing.T) {
	t.Parallel()
	const rules = "on >pw ~* &* +@all"
	m := single(t, "user", "admin "+rules, "user", "nobody on >pw", "sentinel-acl-user", "admin "+rules, "sentinel-acl-user", "nobody on >pw")
	newEvents(m)

	const placeholder = "Misplaced-Secret"
	all, found := specs(t), 0
	for _, key := range slices.Sorted(maps.Keys(all)) {
		s := all[key]
		if s.Audited() != needsEvent(s) {
			t.Errorf("%s: Audited is %t", key, s.Audited())
		}
		if !needsEvent(s) {
			continue
		}

		port, _, _ := strings.Cut(key, "/")
		addr := map[string]string{"data": m.data(), "sentinel": m.sentinel()}[port]
		for _, user := range []string{"nobody", "admin"} {
			args := sampleCall(s, placeholder)
			if s.Name == "shutdown" {
				args = append(args, "ABORT")
			}
			c := testkit.MustDial(t, addr)
			c.MustDo(t, "AUTH", user, "pw")
			_, _ = c.Do(args...)
			_ = c.Close()

			got := newEvents(m)
			if len(got) != 1 {
				t.Errorf("%s as %s: got events %v", key, user, got)
				continue
			}
			e := got[0]
			if e["user"] != user || e["client"] != c.Addr() || e["action"] != s.FullName() || e["via"] != port || e["time"] == "" ||
				(e["outcome"] == "denied") != (user == "nobody") {
				t.Errorf("%s as %s from %s: got %v", key, user, c.Addr(), map[string]string(e))
			}
			if e["outcome"] == "failed" && strings.Contains(strings.ToLower(e.String()), strings.ToLower(placeholder)) {
				t.Errorf("%s shows an argument that was rejected: %s", key, e)
			}
			found++
		}
	}
	if found < 100 {
		t.Errorf("found only %d events", found)
	}
}

// An event tells what was done, and shows no secret.
func TestAuditEventsDescribeTheAction(t *testing.T) {
	t.Parallel()
	m := single(t)
	c := m.dial()
	newEvents(m)

	sum := sha256.Sum256([]byte("alice"))
	alice := hex.EncodeToString(sum[:])[:32]
	for _, step := range [][2]string{
		{"ACL SETUSER backdoor +@all ~* ON nopass", "acl|setuser;backdoor;ok;data;on nopass +@all ~*"},
		{"ACL SETUSER app on >s3cret ~s:* ~s:token +get", "acl|setuser;app;ok;data;on >(redacted) ~s:* ~(redacted) +get"},
		{"ACL SETUSER app s3cret", "acl|setuser;;failed;data;;ERR"},
		{"ACL DELUSER backdoor", "acl|deluser;backdoor;ok;data;matched=1"},
		{"CONFIG SET maxmemory 1gb masterauth s3cret", "config|set;maxmemory masterauth;ok;data;maxmemory=1gb masterauth=(redacted)"},
		{"CONFIG SET maxmemory s3cret", "config|set;maxmemory;failed;data;;ERR"},
		{"SESSION POLICY SET web PREFIX s: OWNER @json/uid TOMBSTONE 60", "session|policy;web;ok;data;SET PREFIX s: OWNER @json/uid TOMBSTONE 60 db=0"},
		{"SESSION POLICY LIST", ""},
		{`SET s:1 {"uid":"alice"}`, ""},
		{"SESSION REVOKE alice web", "session|revoke;4b5e57f6eb2f42b9039b3d1e13929295;failed;data;;ERR"},
		{"SESSION REVOKE web alice BLOCK 60", "session|revoke;" + alice + ";ok;data;policy=web block=60 ended=1"},
		{"SESSION REVOKE web alice BLOCK 0", "session|revoke;" + alice + ";ok;data;policy=web block=0 ended=0"},
		{"SESSION POLICY DEL web", "session|policy;web;ok;data;DEL matched=1"},
		{"SWAPDB 0 1", "swapdb;db0 db1;ok;data"},
		{"SELECT 3", ""},
		{"FLUSHDB", "flushdb;db3;ok;data"},
		{"STANDBY START 127.0.0.1:1 s3cret", "standby|start;127.0.0.1:1;failed;data;;ERR"},
		{"ACL LOG", ""},
	} {
		send(c, step[0])
		var got []string
		for _, e := range newEvents(m) {
			text, _, _ := strings.Cut(e.String(), " remaining=")
			got = append(got, strings.TrimPrefix(text, "default;"))
		}
		if text := strings.Join(got, "\n"); text != step[1] {
			t.Errorf("%s:\n got %s\nwant %s", step[0], text, step[1])
		}
	}

	c.MustDo(t, "CONFIG", "SET", "requirepass", "")
	wantEvents(t, []*member{m}, c.Addr(), `default;config|set;requirepass;ok;data;requirepass=""`)

	s := testkit.MustDial(t, m.sentinel())
	send(s, "SENTINEL SET mymaster quorum 1 auth-pass 12345", "SENTINEL CONFIG SET resolve-hostnames yes", "SENTINEL CONFIG GET *")
	wantEvents(t, []*member{m}, s.Addr(),
		"default;sentinel|set;mymaster;ok;sentinel;quorum=1 auth-pass=(redacted)",
		"default;sentinel|config;resolve-hostnames;ok;sentinel;SET resolve-hostnames=yes")
}

// However a command reaches the log, the cluster records one event with the real user and address.
// Neither an idle cluster nor a replay records any.
func TestAuditEventsOccurOnce(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "replica-mode", "forward", "user", "ops on >pw ~* &* +@all", "user", "app on >pw ~* +@all -@dangerous")
	master := waitMaster(t, all...)
	replica := others(all, master)[0]
	wantEvents(t, all, "",
		";acl|setuser;app;ok;config-file;reset on >(redacted) ~* resetchannels +@all -@dangerous",
		";acl|setuser;ops;ok;config-file;reset on >(redacted) ~* &* +@all")

	const flush = "redis.call('FLUSHALL')"
	const library = "#!lua name=lib\nredis.register_function('wipe', function() " + flush + " end)"
	for _, m := range []*member{master, replica} {
		c := m.login("ops", "pw")
		want := func(events ...string) {
			t.Helper()
			wantEvents(t, all, c.Addr(), events...)
		}

		send(c, "SET k v", "GET k", "EVAL redis.call('DEL','k') 0", "INFO", "FLUSHALL")
		want("ops;flushall;db*;ok;data")

		send(c, "MULTI", "SELECT 2", "FLUSHDB", "SLOWLOG RESET", "SELECT 0", "EXEC")
		want("ops;flushdb;db2;ok;multi", "ops;slowlog|reset;;ok;multi")

		send(c, "WATCH k", "SET k v", "MULTI", "FLUSHALL", "SLOWLOG RESET", "EXEC")
		want("ops;flushall;db*;aborted;multi;;EXECABORT", "ops;slowlog|reset;;aborted;multi;;EXECABORT")

		send(c, "MULTI", "FLUSHALL", "DISCARD")
		want()

		send(c, "EVAL "+flush+flush+" 0")
		want("ops;flushall;db*;ok;script;;;2")

		c.MustDo(t, "FUNCTION", "LOAD", "REPLACE", library)
		send(c, "MULTI", "FCALL wipe 0", "EXEC")
		want("ops;function|load;lib;ok;data;REPLACE", "ops;flushall;db*;ok;script")

		// The second script exceeds a limit, which rolls back the whole transaction.
		send(c, "SET k v", "MULTI", "SWAPDB 0 1", "EVAL "+flush+" 0", "EVAL return#string.rep('x',2^30) 0", "EXEC")
		want("ops;swapdb;db0 db1;aborted;multi;;EXECABORT", "ops;flushall;db*;aborted;script")
		if got := c.MustDo(t, "EXISTS", "k").Int(); got != 1 {
			t.Error("the transaction was not rolled back")
		}

		c = m.login("app", "pw")
		send(c, "FLUSHALL", "EVAL "+flush+" 0", "CONFIG GET *")
		want("app;flushall;db*;denied;data;;NOPERM", "app;flushall;db*;denied;script;;ERR")
	}

	replica.halt()
	replica.start()
	waitHealthy(t, all)
	wantEvents(t, all, "")
}

// A failed login names the user only if that user exists.
func TestFailedLoginsAreAudited(t *testing.T) {
	t.Parallel()
	m := single(t, "sentinel-requirepass", "pw")
	m.dial().MustDo(t, "CONFIG", "SET", "requirepass", "pw")
	newEvents(m)

	for via, addr := range map[string]string{"data": m.data(), "sentinel": m.sentinel()} {
		c := testkit.MustDial(t, addr)
		send(c, "AUTH wrong", "HELLO 3 AUTH pw default", "SHUTDOWN", "AUTH pw")
		wantEvents(t, []*member{m}, c.Addr(),
			"default;auth;;denied;"+via+";;WRONGPASS", ";auth;;denied;"+via+";unknown user;WRONGPASS", ";shutdown;;denied;"+via+";;NOAUTH")
	}
}

// A flood of refusals takes a few lines, and a stopping node still logs its summary and the command
// that stopped it.
func TestAuditFloodIsSummarized(t *testing.T) {
	t.Parallel()
	const flood = 2000
	m := single(t)
	m.dial().MustDo(t, "CONFIG", "SET", "requirepass", "pw")
	newEvents(m)

	if _, err := m.dial().Pipeline(slices.Repeat([][]string{{"FLUSHALL"}}, flood)...); err != nil {
		t.Fatal(err)
	}
	send(m.login("default", "pw"), "SHUTDOWN NOSAVE NOW")
	if err := m.wait(soon); err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, e := range parseEvents(m.log.String()) {
		got = append(got, e.String())
	}
	want := append(slices.Repeat([]string{";flushall;db*;denied;data;;NOAUTH"}, 10),
		"default;shutdown;;ok;data;NOSAVE NOW", fmt.Sprintf(";flushall;;denied;data;summary;;%d", flood-10))
	if got = got[slices.Index(got, ";marker;;ok")+1:]; !slices.Equal(got, want) {
		t.Errorf("got events\n%s", strings.Join(got, "\n"))
	}
}

// Each edit of the config files is one event, and so is each user that ACL LOAD changes.
func TestFileEditsAreAudited(t *testing.T) {
	t.Parallel()
	m := single(t)
	edit := func(text string, want ...string) {
		t.Helper()
		m.restartWith(text)
		testkit.Eventually(t, soon, "the edits are recorded", func() error {
			return testkit.Check(len(parseEvents(m.log.String())) >= len(want), "not yet")
		})
		wantEvents(t, []*member{m}, "", want...)
	}
	edit("user root on nopass +@all\nmaxmemory 1gb\nsession-policy web PREFIX s: OWNER @json/uid TOMBSTONE 60",
		";acl|setuser;root;ok;config-file;reset on nopass resetchannels +@all",
		";config|set;maxmemory;ok;config-file;maxmemory=1073741824",
		";session|policy;web;ok;config-file;SET PREFIX s: OWNER @json/uid TOMBSTONE 60 db=0")
	edit("maxmemory 1gb\nsession-policy web PREFIX s: OWNER @json/uid TOMBSTONE 60", ";acl|deluser;root;ok;config-file")

	// Another member's copy of an edit has no effect.
	stale := command.Configure{Version: 1, Record: "stale", DeletedUsers: []string{"root"}}
	if err := m.node.configure(t.Context(), stale.Args()); err != nil {
		t.Fatal(err)
	}
	wantEvents(t, []*member{m}, "")

	path := filepath.Join(t.TempDir(), "users.acl")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("user kept on >pw\nuser gone on >pw\n")
	m = single(t, "aclfile", path)
	newEvents(m)
	write("user kept on >pw\nuser new on nopass\n")
	c := m.dial()
	c.MustDo(t, "ACL", "LOAD")
	wantEvents(t, []*member{m}, c.Addr(), "default;acl|load;;ok;data",
		"default;acl|deluser;gone;ok;acl-file", "default;acl|setuser;new;ok;acl-file;reset on nopass resetchannels -@all")
}

// A certificate that is invalid or names no enabled user is a failed login.
func TestRejectedCertificatesAreAudited(t *testing.T) {
	t.Parallel()
	ca, dir, first := authority.New(t), t.TempDir(), testkit.Ports(t)
	ca.Write(t, dir, authority.CertSpec{Names: []string{"127.0.0.1"}})
	var log testkit.LogBuffer
	openReady(t, Config{
		Directives: localConfig(t, append(securePorts(first, dir), "tls-auth-clients-user", "cn")...),
		Log:        slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError})),
	})

	for detail, issuer := range map[string]*authority.Authority{"unknown user": ca, "invalid certificate": authority.New(t)} {
		pair, err := tls.X509KeyPair(issuer.Issue(t, authority.CertSpec{CommonName: "nobody"}))
		if err != nil {
			t.Fatal(err)
		}
		cfg := ca.Client(t)
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		c := testkit.MustDialTLS(t, testkit.Loopback(first), cfg)
		send(c, "PING")

		want := fmt.Sprintf(`client=%s action=certificate object="" outcome=denied via=data detail=%q`, c.Addr(), detail)
		testkit.Eventually(t, soon, "the event", func() error { return checkContains(log.String(), want) })
	}
}
