package operations_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// startupCase is a configuration and the outcome that both check-config and a starting node must
// produce. In conf and in file contents, @ stands for the test's directory.
type startupCase struct {
	conf    string
	files   map[string]string
	before  string // if set, a node is first run in the directory with this configuration
	wantErr string // substring of the error; empty if the node starts
	warning string // substring of the warning about channels; empty if there is none
}

var startupCases = map[string]startupCase{
	"defaults":             {},
	"replicaof, no secret": {conf: "replicaof 192.0.2.1 6379", wantErr: "set cluster-secret"},
	"replicaof, password":  {conf: "replicaof 192.0.2.1 6379\nmasterauth pw"},
	"peers, no secret": {
		conf: "node-id a\npeers a=127.0.0.1:1,b=127.0.0.1:2", wantErr: "set cluster-secret",
	},
	"reserved node id":      {conf: "node-id -", wantErr: "reserved"},
	"missing key file":      {conf: "encryption-key-file @/key", wantErr: "encryption key"},
	"foreign bind address":  {conf: "bind 192.0.2.1", wantErr: "cannot assign requested address"},
	"optional bind address": {conf: "bind 127.0.0.1 -192.0.2.1"},
	"log directory missing": {conf: "logfile @/no/log", wantErr: "logfile"},
	"socket in data dir":    {conf: "unixsocket @/data/s"},
	"socket dir missing":    {conf: "unixsocket @/no/s", wantErr: "unixsocket"},
	"dir below a file":      {conf: "dir @/redis.conf/data", wantErr: "not a directory"},
	"corrupt run id":        {files: map[string]string{"data/run-id": "x"}, wantErr: "40 hex digits"},
	"restart":               {before: "node-id a"},
	"another node's dir":    {before: "node-id a", conf: "node-id b", wantErr: "belongs to node a"},
	"another log store": {
		before: "node-id a", conf: "log-store boltdb", wantErr: "uses log store wal",
	},
	"data, then replicaof": {
		before: "masterauth pw", conf: "masterauth pw\nreplicaof 192.0.2.1 6379",
		wantErr: "has its own data",
	},
	"plain files, then key": {
		before: "node-id a", conf: "encryption-key-file @/key", wantErr: "not encrypted",
		files: map[string]string{"key": strings.Repeat("5a", 32)},
	},
	"ephemeral": {conf: "ephemeral yes"},
	"ephemeral, a durable node's dir": {
		before: "node-id a", conf: "ephemeral yes", wantErr: "belongs to the durable node a",
	},
	"Redis 8 module": {conf: "loadmodule /usr/lib/redis/modules/rejson.so"},
	"Redis Cluster": {
		conf: "cluster-enabled yes\nmasterauth pw", wantErr: "separate writable cluster",
	},
	"Redis Cluster, node-id": {conf: "cluster-enabled yes\nnode-id a"},
	"Redis Cluster, restart": {before: "node-id a", conf: "cluster-enabled yes"},
	"no channels":            {conf: "user web on >a ~* +@all\nuser old off", warning: ": web; "},
	"no channels, aclfile": {
		conf: "aclfile @/users", warning: ": web; ",
		files: map[string]string{"users": "user web on >a +@all\nuser app on >a &x +@all\n"},
	},
	"no channels, Sentinel": {conf: "sentinel-acl-user web on >a +@all", warning: "Sentinel port"},
	"no channels, explicit": {conf: "user web on >a resetchannels +@all"},
	"no channels, default":  {conf: "user web on >a +@all\nacl-pubsub-default resetchannels"},
}

// check-config fails exactly when the node would fail to start. It prints the same error and
// warnings as the node but does not create the data directory.
func TestCheckConfigAgreesWithStartup(t *testing.T) {
	t.Parallel()
	port := testkit.Ports(t)
	for name, tc := range startupCases {
		t.Run(name, func(t *testing.T) { tc.run(t, port) })
	}
}

func (tc *startupCase) run(t *testing.T, port int) {
	t.Helper()
	dir := t.TempDir()
	conf, data := filepath.Join(dir, "redis.conf"), filepath.Join(dir, "data")
	write := func(name, text string) {
		path := filepath.Join(dir, name)
		text = strings.ReplaceAll(text, " @/", " "+dir+"/")
		err := os.MkdirAll(filepath.Dir(path), 0o700)
		if err = errors.Join(err, os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	base := "bind 127.0.0.1\ndir @/data\nsentinel-port 0\nmetrics-port 0\nport " + strconv.Itoa(port) +
		"\nraft-port " + strconv.Itoa(port+1) + "\n"
	launch := func(text string) *testkit.Process {
		write("redis.conf", base+text)
		return testkit.NewProcess(t, testkit.Command{
			Name: "node", Path: testkit.Binary(t), Args: []string{conf}, Dir: t.TempDir(),
		})
	}
	if tc.before != "" {
		p := launch(tc.before)
		p.Start()
		testkit.Eventually(t, harness.Timeout, "the first run becomes master", func() error {
			role, err := testkit.Role(testkit.Loopback(port))
			return errors.Join(err, testkit.Check(role == "master", "role is %s", role))
		})
		p.Term(harness.Timeout)
	}
	for name, text := range tc.files {
		write(name, text)
	}
	p := launch(tc.conf)
	check := func() (string, error) {
		cmd := exec.CommandContext(t.Context(), testkit.Binary(t), "check-config", conf)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	_, missing := os.Stat(data)
	out, err := check()
	if _, after := os.Stat(data); missing != nil && after == nil {
		t.Error("check-config created the data directory")
	}
	tc.check(t, "check-config", out, err == nil)

	p.Start()
	testkit.Eventually(t, harness.Timeout, "the node responds or exits", func() error {
		if _, err := testkit.Role(testkit.Loopback(port)); p.Running() {
			return err
		}
		return nil
	})
	started := p.Running()
	if started {
		out, err = check()
		tc.check(t, "check-config while the node is running", out, err == nil)
		p.Term(harness.Timeout)
	}
	tc.check(t, "the node", p.Tail(8<<10), started)
}

func (tc *startupCase) check(t *testing.T, who, output string, accepted bool) {
	t.Helper()
	if accepted != (tc.wantErr == "") || !strings.Contains(output, tc.wantErr) {
		t.Errorf("%s: accepted = %v, want error %q:\n%s", who, accepted, tc.wantErr, output)
	}
	warned := strings.Contains(output, "no channel permissions")
	if warned != (tc.warning != "") || !strings.Contains(output, tc.warning) {
		t.Errorf("%s: warned = %v, want warning %q:\n%s", who, warned, tc.warning, output)
	}
}
