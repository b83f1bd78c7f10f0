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

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// planted are secrets that a cluster is given. Each is a random text of its own.
type planted struct {
	key, value            string // tokens of sessions
	secret, nextSecret    string // between nodes
	password, newPassword string // of users, from the configuration and by ACL SETUSER
	masterAuth            string
	wrongPassword         string // of a login that fails
	argument              string // of commands that are wrong
}

func plant() (p planted, names map[string]string) {
	names = map[string]string{}
	for name, field := range map[string]*string{
		"key": &p.key, "value": &p.value, "secret": &p.secret, "next secret": &p.nextSecret, "password": &p.password,
		"new password": &p.newPassword, "masterauth": &p.masterAuth, "wrong password": &p.wrongPassword, "argument": &p.argument,
	} {
		*field = "planted" + rand.Text()
		names[name] = *field
	}
	return p, names
}

// forms are how a secret can stand in a text or a file.
func forms(secret string) [][]byte {
	list := [][]byte{[]byte(secret), []byte(hex.EncodeToString([]byte(secret)))}
	for shift := range 3 {
		text := base64.RawStdEncoding.EncodeToString([]byte(strings.Repeat("-", shift) + secret))
		list = append(list, []byte(text[4:len(text)-4])) // the ends depend on what is beside it
	}
	return list
}

// places are where secrets are searched: texts and files by name. The first word of a name is the
// kind of place.
type places struct {
	secrets map[string]string   // by name
	found   map[string][]string // places by secret
}

func (p *places) search(place string, text []byte) {
	for name, secret := range p.secrets {
		if slices.ContainsFunc(forms(secret), func(form []byte) bool { return bytes.Contains(text, form) }) {
			p.found[name] = append(p.found[name], place)
		}
	}
}

// P7: session tokens and passwords are read nowhere but in the replies to those who may read them.
// They are not in what nodes send to each other with TLS, nor in an encrypted data directory, and
// never in logs, metrics, errors or reports. Without TLS and encryption the same search finds the
// tokens on the network and on the disk.
func TestPlantedSecretsAreFoundNowhere(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	network := testkit.NewNetwork(t, 3)
	for _, protected := range []bool{false, true} {
		found := searched(t, network, protected)
		for name, list := range found {
			t.Logf("protected %t: the %s is in %s", protected, name, strings.Join(list, ", "))
			for _, place := range list {
				kind, _, _ := strings.Cut(place, " ")
				if protected || !slices.Contains(inPlainText[kind], name) {
					t.Errorf("the %s is in %s", name, place)
				}
			}
		}
		for _, name := range []string{"key", "value"} {
			for _, kind := range []string{"network", "disk"} {
				if !protected && !slices.ContainsFunc(found[name], func(place string) bool { return strings.HasPrefix(place, kind) }) {
					t.Errorf("the search does not find the %s on the %s", name, kind)
				}
			}
		}
	}
}

// inPlainText are the secrets that each kind of place may show without TLS and encryption.
var inPlainText = map[string][]string{
	"network": {"key", "value", "argument"},
	"disk":    {"key", "value", "argument", "secret", "next secret"},
}

// searched runs a cluster that meets all secrets, and returns where they were found.
func searched(t *testing.T, network *testkit.Network, protected bool) map[string][]string {
	t.Helper()
	p, names := plant()
	args := []string{
		"--loglevel", "debug", "--replica-mode", "forward", "--cluster-secret", p.secret, "--masterauth", p.masterAuth,
		"--user", "app on >" + p.password + " ~* &* +@all", "--slowlog-log-slower-than", "0", "--slowlog-max-len", "10000",
	}
	if protected {
		args = append(args, "--tls-replication", "yes", "--encryption-key-file", newKeyFile(t))
		args = append(args, certified(t, "10.83.0.11", "10.83.0.12", "10.83.0.13")...)
	}
	at := &places{secrets: names, found: map[string][]string{}}
	capture := network.Capture()
	c := harness.StartCluster(t, testkit.ClusterOptions{Network: network, Args: args})
	m := c.WaitWhole(harness.Timeout)
	use(t, c, m, &p)
	for _, n := range c.Nodes {
		for port, addr := range map[string]string{"data": n.Addr(), "Sentinel": n.SentinelAddr()} {
			mistakes(t, addr, p.argument)
			at.search("reports of the "+port+" port of "+n.ID, reports(t, addr))
		}
		at.search("metrics of "+n.ID, metricsPages(t, n.MetricsURL()))
		testkit.MustDial(t, n.Addr()).MustDo(t, "SAVE")
	}
	for _, n := range c.Nodes {
		n.Kill9()
		log, err := os.ReadFile(n.LogFile())
		if err != nil || !bytes.Contains(log, []byte("DEBUG")) {
			t.Errorf("the log of %s: %d bytes, %v", n.ID, len(log), err)
		}
		at.search("logs of "+n.ID, log)
		eachFile(t, n.DataDir, func(path string, text []byte) { at.search("disk "+path, text) })
	}
	for stream, text := range capture.End() {
		at.search("network "+stream, text)
	}
	return at.found
}

// use does with the secrets what applications and operators do.
func use(t *testing.T, c *testkit.Cluster, m int, p *planted) {
	t.Helper()
	for _, n := range c.Nodes { // replicas pass commands on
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
			t.Error("a user reads what it may not")
		}
		if _, err := app.Do("AUTH", "app", p.wrongPassword); err == nil {
			t.Error("a wrong password is accepted")
		}
	}
	testkit.MustDial(t, c.Nodes[m].Addr()).MustDo(t, "RAFT", "SECRET", p.nextSecret)
}

// mistakes sends every command that applications use with a secret in the place of its arguments. No
// error may repeat it, because applications log errors.
func mistakes(t *testing.T, addr, secret string) {
	t.Helper()
	client, refusals := testkit.MustDial(t, addr), 0
	for _, name := range namesOf(client.MustDo(t, "COMMAND").Elems) {
		words := strings.Split(name, "|")
		for range 4 {
			words = append(words, secret)
			_, err := client.Do(words...)
			if refused, ok := errors.AsType[testkit.ReplyError](err); ok {
				refusals++
				if strings.Contains(refused.Error(), secret) {
					t.Errorf("%s %s: %s", addr, name, refused)
				}
			} else if err != nil { // the command ends the connection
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
		_, _ = c.Read() // some are answered, others end the connection
		if got := c.Recorded(); bytes.Contains(got, []byte(secret)) {
			t.Errorf("%s answers %q: %s", addr, request, got)
		}
		_ = c.Close()
	}
	if refusals < 50 {
		t.Errorf("%s refused only %d commands", addr, refusals)
	}
}

// namesOf are the names in a reply to COMMAND, without those of administrators, and those that give a
// connection a name or other replies.
func namesOf(list []testkit.Reply) (names []string) {
	for _, spec := range list {
		name, flags := string(spec.Elems[0].Text), spec.Elems[2].Strings()
		if slices.Contains(flags, "admin") || slices.Contains(flags, "pubsub") || strings.HasPrefix(name, "client|set") || strings.HasPrefix(name, "acl|") {
			continue
		}
		names = append(names, name)
		names = append(names, namesOf(spec.Elems[9].Elems)...)
	}
	return names
}

// reports are the answers to all questions of operators about a port.
func reports(t *testing.T, addr string) []byte {
	t.Helper()
	client := testkit.MustDial(t, addr)
	client.Record()
	for _, question := range []string{
		"SLOWLOG GET -1", "LATENCY DOCTOR", "INFO everything", "CLIENT LIST", "ACL LOG", "ACL LIST", "ACL GETUSER app", "CONFIG GET *", "RAFT STATUS", "ROLE",
		"SENTINEL MASTERS", "SENTINEL REPLICAS mymaster", "SENTINEL SENTINELS mymaster", "SENTINEL CONFIG GET *", "SENTINEL INFO-CACHE mymaster",
	} {
		if _, err := client.Do(strings.Fields(question)...); err != nil {
			if _, ok := errors.AsType[testkit.ReplyError](err); !ok { // each port has some of them
				t.Errorf("%s: %v", question, err)
			}
		}
	}
	return client.Recorded()
}

// metricsPages are what the metrics port serves.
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
