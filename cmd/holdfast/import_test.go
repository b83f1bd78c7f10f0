package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// runImport runs "holdfast import" and returns its exit code and combined output.
func runImport(t *testing.T, args ...string) (code int, out string) {
	t.Helper()
	var b bytes.Buffer
	p := program{args: append([]string{"import"}, args...), stdout: &b, stderr: &b}
	code = p.run(t.Context())
	return code, b.String()
}

// writeAOF creates an append-only file with the given commands.
func writeAOF(t *testing.T, commands ...string) string {
	t.Helper()
	var b []byte
	for _, c := range commands {
		b = resp.AppendRequest(b, strings.Fields(c)...)
	}
	path := filepath.Join(t.TempDir(), "appendonly.aof")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// masterReply returns a fake master's reply to command. Its INFO reply contains the given keyspace
// section.
func masterReply(command, keyspace string) resp.Value {
	switch {
	case command == "ROLE":
		return resp.Array(resp.BulkString("master"), resp.Int(0), resp.Array())
	case strings.HasPrefix(command, "CONFIG"):
		return resp.Array(resp.BulkString("databases"), resp.BulkString("4"), resp.BulkString("proto-max-bulk-len"), resp.BulkString("100"))
	case command == "INFO keyspace":
		return resp.BulkString("# Keyspace\r\n" + keyspace)
	case command == "TIME":
		return resp.Array(resp.BulkString("1800000000"), resp.BulkString("0"))
	}
	return resp.OK
}

// writes returns the name and first argument of each RESTORE, SELECT and FUNCTION command.
func writes(commands []string) (list []string) {
	for _, c := range commands {
		if fields := strings.Fields(c); fields[0] == "RESTORE" || fields[0] == "SELECT" || fields[0] == "FUNCTION" {
			list = append(list, strings.Join(fields[:2], " "))
		}
	}
	return list
}

// Unless a flag overrides the check, the import writes nothing if the cluster already has keys or
// if any data would be lost.
func TestImportRequiresConfirmation(t *testing.T) {
	all := writeAOF(t, "SET k v PXAT 1800000001000", "SET due v PXAT 1800000000000", "SELECT 1", "RPUSH l a")
	some := writeAOF(t, "SET k v", "ARSET s 0 v", "SET long "+strings.Repeat("v", 101), "SELECT 4", "SET k v")
	for _, c := range []struct {
		name, keyspace string
		args           []string
		code           int
		want           []string
		writes         []string
	}{
		{"all", "", []string{all}, exitOK, []string{"strings: 1", "lists: 1", "expired (skipped): 1", "keys written: 2"}, []string{"SELECT 0", "RESTORE k", "SELECT 1", "RESTORE l"}},
		{"keys", "db0:keys=1", []string{all}, exitFailed, []string{"--replace"}, nil},
		{"keys, replaced", "db0:keys=1", []string{all, "--replace"}, exitOK, nil, []string{"SELECT 0", "RESTORE k", "SELECT 1", "RESTORE l"}},
		{"loss", "", []string{some}, exitFailed, []string{`unsupported command "ARSET": 1`, "string or element larger than 100 bytes: 1", "key in database 4 (the cluster has 4 databases): 1", "--accept-loss"}, nil},
		{"loss, accepted", "", []string{some, "--accept-loss"}, exitOK, []string{"keys written: 1"}, []string{"SELECT 0", "RESTORE k"}},
		{"no such file", "", []string{"/none"}, exitFailed, []string{"no such file"}, nil},
	} {
		l := listen(t)
		received := serveFake(t, l, func(command string) resp.Value { return masterReply(command, c.keyspace) })
		code, out := runImport(t, append([]string{"--server", l.Addr().String(), "--from-file"}, c.args...)...)
		if code != c.code {
			t.Errorf("%s: exit code %d, want %d:\n%s", c.name, code, c.code, out)
		}
		for _, want := range c.want {
			if !strings.Contains(out, want) {
				t.Errorf("%s: output is missing %q:\n%s", c.name, want, out)
			}
		}
		// The import first checks that SELECT is permitted.
		want := append([]string{"SELECT 0"}, c.writes...)
		if got := writes(received()); !slices.Equal(got, want) {
			t.Errorf("%s: wrote %q, want %q", c.name, got, want)
		}
	}
	for _, args := range [][]string{nil, {"--from-file"}, {"--from-file", "x", "y"}, {"--none"}} {
		if code, out := runImport(t, args...); code != exitUsage || !strings.Contains(out, "import --help") {
			t.Errorf("%q: exit code %d, %s", args, code, out)
		}
	}
	if code, out := runImport(t, "help"); code != exitOK || !strings.Contains(out, "--from-file") {
		t.Errorf("help: exit code %d, %s", code, out)
	}
}

// The master of a fenced cluster answers ROLE with the address of its peer, which must not receive
// the commands that are meant for the cluster.
func TestCommandsAreNotSentToThePeer(t *testing.T) {
	own, peer := listen(t), listen(t)
	host, port, _ := strings.Cut(peer.Addr().String(), ":")
	atPeer := serveFake(t, peer, func(command string) resp.Value { return masterReply(command, "") })
	atOwn := serveFake(t, own, func(command string) resp.Value {
		switch command {
		case "ROLE":
			return resp.Array(resp.BulkString("slave"), resp.BulkString(host), resp.BulkString(port), resp.BulkString("connect"), resp.Int(0))
		case "INFO replication":
			return resp.BulkString("role:slave\r\nmaster_host:" + host + "\r\nmaster_port:" + port + "\r\nholdfast_phase:fenced\r\nholdfast_leader:1\r\n")
		}
		return resp.OK
	})
	s := server{addr: own.Addr().String()}
	if _, err := s.doOnMaster(t.Context(), nil, "STANDBY", "STATUS"); err != nil || !slices.Contains(atOwn(), "STANDBY STATUS") {
		t.Errorf("the cluster's master did not receive the command: %v", err)
	}
	if code, out := runImport(t, "--server", s.addr, "--from-file", writeAOF(t, "SET k v")); code != exitFailed || !strings.Contains(out, "its phase is fenced") {
		t.Errorf("import: exit code %d, %s", code, out)
	}
	if got := atPeer(); len(got) > 0 {
		t.Errorf("the peer received %q", got)
	}
}

// After a failover, the import finds the new master and resends the batch that was in doubt.
func TestImportFollowsTheMaster(t *testing.T) {
	var moved atomic.Bool
	first, second := listen(t), listen(t)
	other := strings.Split(second.Addr().String(), ":")
	serveFake(t, first, func(command string) resp.Value {
		switch {
		case command == "ROLE" && moved.Load():
			return resp.Array(resp.BulkString("slave"), resp.BulkString(other[0]), resp.BulkString(other[1]), resp.BulkString("connected"), resp.Int(0))
		case command == "INFO replication":
			return resp.BulkString("role:slave\r\nmaster_host:" + other[0] + "\r\nmaster_port:" + other[1] + "\r\n")
		case strings.HasPrefix(command, "RESTORE b"):
			moved.Store(true)
			return resp.Err(resp.ErrReadOnly)
		}
		return masterReply(command, "")
	})
	received := serveFake(t, second, func(command string) resp.Value { return masterReply(command, "") })
	code, out := runImport(t, "--server", first.Addr().String(), "--from-file", writeAOF(t, "SET a 1", "SET b 2"))
	got := writes(received())
	slices.Sort(got)
	if want := []string{"RESTORE a", "RESTORE b", "SELECT 0"}; code != exitOK || !slices.Equal(got, want) {
		t.Errorf("exit code %d, the new master got %q, want %q:\n%s", code, got, want, out)
	}
}
