package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The check-config command explains each line of a redis.conf and a sentinel.conf without starting
// a node. The files may be given in either order.
func TestCheckConfig(t *testing.T) {
	dir := t.TempDir()
	writeConf := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	redis := writeConf("redis.conf", "port 7000\nappendfsync everysec\nrequirepass s3cret\nsyslog-enabled yes\nreplicaof 10.0.0.1 7000\n")
	sentinel := writeConf("sentinel.conf", "port 27000\nsentinel monitor sessions 10.0.0.1 7000 2\nsentinel auth-pass sessions s3cret\n")
	o := runProgram(t, nil, nil, "check-config", sentinel, redis, "--metrics-port", "0")
	if o.code != exitOK || o.cfg != nil || o.stderr != "" {
		t.Fatalf("got %+v", o)
	}
	for _, want := range []string{
		`redis.conf:1 +port +honored`, `redis.conf:2 +appendfsync +exceeded: every write`, `redis.conf:4 +syslog-enabled +not yet`,
		`sentinel.conf:1 +port +sentinel-port`, `sentinel.conf:2 +sentinel monitor +master-name`, `sentinel.conf:3 +sentinel auth-pass +no effect`,
		`data port +7000`, `Sentinel port +27000`, `Raft port +17000`, `metrics port +none`, `master name +sessions`, `cluster to join +10.0.0.1 7000`,
	} {
		if !regexp.MustCompile(want).MatchString(o.stdout) {
			t.Errorf("output is missing %q:\n%s", want, o.stdout)
		}
	}
	if strings.Contains(o.stdout, "s3cret") {
		t.Errorf("output contains a password:\n%s", o.stdout)
	}
	wrong := writeConf("wrong.conf", "port 7000\nprot 5\nloadmodule /a.so\n")
	o = runProgram(t, nil, nil, "check-config", wrong)
	if o.code == exitOK || !strings.Contains(o.stdout, "honored") || !strings.Contains(o.stderr, wrong+":2: unknown directive 'prot'") ||
		!strings.Contains(o.stderr, wrong+":3: loadmodule") {
		t.Errorf("got %+v", o)
	}
	invalid := writeConf("unfit.conf", "user a on >s3cret db=1\ntls-port 6380\ntls-cert-file /nowhere.crt\ntls-key-file /nowhere.key\nbackup-to s3://bucket\n")
	o = runProgram(t, nil, nil, "check-config", invalid)
	if o.code == exitOK || !strings.Contains(o.stderr, "user a: database permissions are not supported") || !strings.Contains(o.stderr, "/nowhere.crt") ||
		!strings.Contains(o.stderr, "backup-to: the bucket URL must have the form") {
		t.Errorf("users, certificates and backups: %+v", o)
	}
	if o := runProgram(t, nil, nil, "check-config", redis, wrong); o.code == exitOK || !strings.Contains(o.stderr, "one config file and one sentinel.conf") {
		t.Errorf("two config files: %+v", o)
	}
}
