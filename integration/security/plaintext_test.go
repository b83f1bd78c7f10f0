//go:build linux

package security_test

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// canaries holds the secrets that the test gives to a cluster. Each is a distinct random string.
type canaries struct {
	key, value            string // session tokens
	secret, nextSecret    string // cluster secrets
	password, newPassword string // user passwords, set by the config and by ACL SETUSER
	masterAuth            string
	wrongPassword         string // used in a failed AUTH
	argument              string // used in invalid commands
}

func newCanaries() (p canaries, names map[string]string) {
	names = map[string]string{}
	for name, field := range map[string]*string{
		"key": &p.key, "value": &p.value, "secret": &p.secret, "next secret": &p.nextSecret, "password": &p.password,
		"new password": &p.newPassword, "masterauth": &p.masterAuth, "wrong password": &p.wrongPassword, "argument": &p.argument,
	} {
		// Without digits, a secret is hardest to tell from the name of an option.
		*field = strings.NewReplacer("2", "A", "3", "B", "4", "C", "5", "D", "6", "E", "7", "F").Replace(rand.Text())
		names[name] = *field
	}
	return p, names
}

// encodings returns the forms in which a secret might appear: raw, hex and base64.
func encodings(secret string) [][]byte {
	list := [][]byte{[]byte(secret), []byte(hex.EncodeToString([]byte(secret)))}
	for shift := range 3 {
		text := base64.RawStdEncoding.EncodeToString([]byte(strings.Repeat("-", shift) + secret))
		list = append(list, []byte(text[4:len(text)-4])) // the ends depend on the surrounding bytes
	}
	return list
}

// scanner searches text and files for secrets. The first word of a location's name identifies the
// kind of location.
type scanner struct {
	secrets map[string]string   // secret values by name
	found   map[string][]string // locations by secret name
}

func (p *scanner) search(location string, text []byte) {
	for name, secret := range p.secrets {
		if slices.ContainsFunc(encodings(secret), func(form []byte) bool { return bytes.Contains(text, form) }) {
			p.found[name] = append(p.found[name], location)
		}
	}
}

// P7: session tokens and passwords appear only in replies to authorized clients. They are absent
// from TLS traffic between nodes and from an encrypted data directory, and never appear in logs,
// audit events, metrics, errors or diagnostic replies. As a control, the same search finds the
// tokens on the network and on disk when TLS and encryption are off.
func TestSecretsDoNotLeak(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	network := testkit.NewNetwork(t, 3)
	for _, protected := range []bool{false, true} {
		found := findSecrets(t, network, protected)
		for name, list := range found {
			t.Logf("protected %t: %s found in %s", protected, name, strings.Join(list, ", "))
			for _, location := range list {
				kind, _, _ := strings.Cut(location, " ")
				if protected || !slices.Contains(inPlainText[kind], name) {
					t.Errorf("%s leaked into %s", name, location)
				}
			}
		}
		for _, name := range []string{"key", "value"} {
			for _, kind := range []string{"network", "disk"} {
				if !protected && !slices.ContainsFunc(found[name], func(location string) bool { return strings.HasPrefix(location, kind) }) {
					t.Errorf("control failed: %s not found on the %s", name, kind)
				}
			}
		}
	}
}

// inPlainText lists the secrets that each kind of location may contain when TLS and encryption are
// off.
var inPlainText = map[string][]string{
	"network": {"key", "value", "argument"},
	"disk":    {"key", "value", "argument", "secret", "next secret"},
}

// findSecrets runs a cluster, passes all the secrets through it, and returns the places where each
// secret was found.
func findSecrets(t *testing.T, network *testkit.Network, protected bool) map[string][]string {
	t.Helper()
	p, names := newCanaries()
	args := []string{
		"--loglevel", "debug", "--cluster-secret", p.secret, "--masterauth", p.masterAuth,
		"--user", "app on >" + p.password + " ~* &* +@all", "--slowlog-log-slower-than", "0", "--slowlog-max-len", "10000",
	}
	if protected {
		args = append(args, "--tls-replication", "yes", "--encryption-key-file", newKeyFile(t))
		args = append(args, tlsFlags(t, "10.83.0.11", "10.83.0.12", "10.83.0.13")...)
	}
	at := &scanner{secrets: names, found: map[string][]string{}}
	capture := network.Capture()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Network: network, Args: args})
	m := c.WaitHealthy(harness.Timeout)
	useSecrets(t, c, m, &p)
	for _, n := range c.Nodes {
		causeAuditEvents(t, n, &p)
	}
	for _, n := range c.Nodes {
		for port, addr := range map[string]string{"data": n.Addr(), "Sentinel": n.SentinelAddr()} {
			checkErrorsRedacted(t, addr, p.argument)
			at.search("reports of the "+port+" port of "+n.ID, diagnostics(t, addr))
		}
		at.search("metrics of "+n.ID, metricsPages(t, n.MetricsURL()))
		testkit.MustDial(t, n.Addr()).MustDo(t, "SAVE")
	}
	for _, n := range c.Nodes {
		n.Kill9()
		log, err := os.ReadFile(n.LogFile())
		if err != nil || !bytes.Contains(log, []byte("DEBUG")) {
			t.Errorf("log of %s: %d bytes, %v", n.ID, len(log), err)
		}
		for _, action := range auditedActions {
			if !bytes.Contains(log, []byte(" action="+action+" ")) {
				t.Errorf("control failed: the log of %s has no audit event for %s", n.ID, action)
			}
		}
		at.search("logs of "+n.ID, log)
		for _, password := range []string{p.password, p.newPassword} {
			if bytes.Contains(log, []byte(acl.Hash(password))) {
				t.Errorf("a password hash leaked into the log of %s", n.ID)
			}
		}
		eachFile(t, n.DataDir, func(path string, text []byte) { at.search("disk "+path, text) })
	}
	for stream, text := range capture.Stop() {
		at.search("network "+stream, text)
	}
	return at.found
}

// useSecrets sends the secrets to the cluster the way applications and operators would.
func useSecrets(t *testing.T, c *testkit.Cluster, m int, p *canaries) {
	t.Helper()
	for _, n := range c.Nodes { // replicas forward the commands
		app := testkit.MustDial(t, n.Addr())
		app.MustDo(t, "AUTH", "app", p.password)
		app.MustDo(t, "SET", "session:"+p.key, p.value, "EX", "1000")
		app.MustDo(t, "MULTI")
		app.MustDo(t, "GETEX", "session:"+p.key, "EX", "2000")
		app.MustDo(t, "APPEND", "session:"+p.key, p.value)
		app.MustDo(t, "EXEC")
		app.MustDo(t, "ACL", "SETUSER", "new-"+n.ID, "on", ">"+p.newPassword, "~other:*", "+get")

		app.MustDo(t, "AUTH", "new-"+n.ID, p.newPassword)
		if _, err := app.Do("GET", "session:"+p.key); err == nil {
			t.Error("a user read a forbidden key")
		}
		if _, err := app.Do("AUTH", "app", p.wrongPassword); err == nil {
			t.Error("a wrong password was accepted")
		}
	}
	testkit.MustDial(t, c.Nodes[m].Addr()).MustDo(t, "RAFT", "SECRET", p.nextSecret)
}

// auditedActions lists some of the events that causeAuditEvents causes on each node.
var auditedActions = []string{"auth", "acl|setuser", "config|set", "session|revoke", "sentinel|set", "raft|secret", "flushdb"}

// causeAuditEvents passes secrets to audited commands, both where they belong and where a typing
// mistake could put them.
func causeAuditEvents(t *testing.T, n *testkit.Node, p *canaries) {
	t.Helper()
	key := "session:" + p.key
	data, sentinel := testkit.MustDial(t, n.Addr()), testkit.MustDial(t, n.SentinelAddr())
	data.MustDo(t, "CONFIG", "SET", "masterauth", p.masterAuth)
	data.MustDo(t, "ACL", "SETUSER", "audited", "#"+acl.Hash(p.password), "<"+p.password, "~"+key, "(&"+key+" +get)")
	data.MustDo(t, "ACL", "DELUSER", "audited")
	data.MustDo(t, "SESSION", "POLICY", "SET", "web", "PREFIX", "web:", "OWNER", "@json/user", "TOMBSTONE", "60")

	for _, args := range [][]string{
		{"SESSION", "REVOKE", "web", p.value, "BLOCK", "1"},
		{"SESSION", "REVOKE", p.value, "web", "ID", key},
		{"SESSION", "POLICY", "DEL", key},
		{"ACL", "SETUSER", "app", p.argument},
		{"CONFIG", "SET", "requirepas", p.argument},
		{"CONFIG", "SET", p.argument, "maxmemory"},
		{"CONFIG", "SET", "maxmemory", p.argument},
		{"RAFT", "SECRET", p.argument, p.argument},
		{"RAFT", "REMOVE", p.argument},
		{"CLIENT", "KILL", "ADDR", p.argument},
		{"IMPORT", "START", "redis://app:" + p.argument + "@127.0.0.1:1"},
		{"FLUSHDB", key},
		{"EVAL", "redis.call('CONFIG', 'SET', 'requirepass', ARGV[1])", "0", p.argument},
		{"AUTH", p.wrongPassword, "app"},
		{"HELLO", "2", "AUTH", p.wrongPassword, "app"},
	} {
		_, _ = data.Do(args...) // most of these fail
	}
	_, _ = sentinel.Do("SENTINEL", "SET", "mymaster", "auth-pass", p.argument)
	_, _ = sentinel.Do("AUTH", p.wrongPassword, "default")
}

// checkErrorsRedacted sends every application command with secret in place of its arguments. No
// error may echo the secret, because applications log errors.
func checkErrorsRedacted(t *testing.T, addr, secret string) {
	t.Helper()
	client, rejected := testkit.MustDial(t, addr), 0
	for _, name := range commandNames(client.MustDo(t, "COMMAND").Elems) {
		args := strings.Split(name, "|")
		for range 4 {
			args = append(args, secret)
			_, err := client.Do(args...)
			if replyErr, ok := errors.AsType[testkit.ReplyError](err); ok {
				rejected++
				if strings.Contains(replyErr.Error(), secret) {
					t.Errorf("%s %s: %s", addr, name, replyErr)
				}
			} else if err != nil { // the command closed the connection
				client = testkit.MustDial(t, addr)
			}
		}
	}
	for _, request := range []string{
		"GET /session:" + secret + " HTTP/1.1\r\n\r\n", "*" + secret + "\r\n", "*1\r\n$" + secret + "\r\n", "*1\r\n" + secret + "\r\n",
		"SET a \"" + secret + "\r\n", "NOSUCH " + secret + "\r\n",
	} {
		c, err := testkit.Dial(addr, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		c.Record()
		_ = c.SendBytes([]byte(request))
		_, _ = c.Read() // some requests get a reply, others close the connection
		if got := c.Recorded(); bytes.Contains(got, []byte(secret)) {
			t.Errorf("%s replied to %q with %s", addr, request, got)
		}
		_ = c.Close()
	}
	if rejected < 50 {
		t.Errorf("%s rejected only %d commands", addr, rejected)
	}
}

// commandNames returns the names in a COMMAND reply, except for administrative commands and those
// that rename a connection or change its reply mode.
func commandNames(list []testkit.Reply) (names []string) {
	for _, spec := range list {
		name, flags := string(spec.Elems[0].Text), spec.Elems[2].Strings()
		if slices.Contains(flags, "admin") || slices.Contains(flags, "pubsub") || strings.HasPrefix(name, "client|set") || strings.HasPrefix(name, "acl|") {
			continue
		}
		names = append(names, name)
		names = append(names, commandNames(spec.Elems[9].Elems)...)
	}
	return names
}

// diagnostics returns the replies to all diagnostic commands on a port.
func diagnostics(t *testing.T, addr string) []byte {
	t.Helper()
	client := testkit.MustDial(t, addr)
	client.Record()
	for _, command := range []string{
		"SLOWLOG GET -1", "LATENCY DOCTOR", "INFO everything", "CLIENT LIST", "ACL LOG", "ACL LIST", "ACL GETUSER app", "CONFIG GET *", "RAFT STATUS", "ROLE",
		"SENTINEL MASTERS", "SENTINEL REPLICAS mymaster", "SENTINEL SENTINELS mymaster", "SENTINEL CONFIG GET *", "SENTINEL INFO-CACHE mymaster",
	} {
		if _, err := client.Do(strings.Fields(command)...); err != nil {
			// Each port supports only some of these.
			if _, ok := errors.AsType[testkit.ReplyError](err); !ok {
				t.Errorf("%s: %v", command, err)
			}
		}
	}
	return client.Recorded()
}

// metricsPages returns the concatenated responses of the metrics port.
func metricsPages(t *testing.T, url string) []byte {
	t.Helper()
	text := new(bytes.Buffer)
	for _, page := range []string{"/metrics", "/readyz", "/leader", "/nosuch"} {
		r, err := http.Get(url + page)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.Copy(text, r.Body)
		if err = errors.Join(err, r.Body.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return text.Bytes()
}
