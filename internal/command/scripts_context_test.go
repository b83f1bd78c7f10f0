package command_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// A script runs with its user's permissions, regardless of which keys it declares. It can query
// those permissions with acl_check_cmd.
func TestScriptsHaveThePermissionsOfTheirUser(t *testing.T) {
	m := newMemory(t, 2)
	u, err := acl.New("u").With("on", "nopass", "~a*", "+@all", "-del")
	if err != nil {
		t.Fatal(err)
	}
	m.update(func(tx *store.Tx) {
		tx.Begin(0)
		if err := tx.PutShared(store.UserRecord(u)); err != nil {
			t.Error(err)
		}
	})
	ask(t, m, "SET", "a", "1")
	for text, want := range map[string]string{
		"return redis.call('set', 'a', '1')":          "OK",
		"return redis.call('get', 'a')":               "1",
		"return redis.pcall('get', 'b').err":          "ERR ACL failure in script: No permissions to access a key",
		"return redis.pcall('del', 'a').err":          "ERR ACL failure in script: User u has no permissions to run the 'del' command",
		"return redis.pcall('mget', 'a', 'b').err":    "ERR ACL failure in script: No permissions to access a key",
		"return redis.acl_check_cmd('get', 'b')":      "",
		"return redis.acl_check_cmd('get','a') and 1": "",
	} {
		args := byteArgs([]string{"EVAL", text, "0"})
		spec, err := m.table.Lookup(args)
		if err != nil {
			t.Fatal(err)
		}
		c := command.Call{Spec: spec, Args: args, User: "u"}
		var reply resp.Value
		m.update(func(tx *store.Tx) { reply = c.Write(tx, m) })
		if got := string(reply.Bytes()); got != want {
			t.Errorf("%s replied %q, want %q", text, got, want)
		}
	}
}

// Function names are case-insensitive for ASCII letters only.
func TestFunctionNamesAreCaseInsensitive(t *testing.T) {
	m := newMemory(t, 2)
	m.run("c1", byteArgs([]string{"FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('i', function() return 'found' end)"}))
	for name, want := range map[string]string{"i": "found", "I": "found", "\u0130": string(resp.ErrNoFunction)} {
		if reply := m.run("c1", byteArgs([]string{"FCALL", name, "0"})); string(reply.Bytes()) != want {
			t.Errorf("FCALL %s replied %s, want %s", name, reply.Bytes(), want)
		}
	}
}

// Exceeding the work limit aborts a script, even inside pcall.
func TestWorkLimitCannotBeCaught(t *testing.T) {
	m := newMemory(t, 2)
	keys := strings.Repeat(" 'k',", 50) + " 'k'"
	text := "redis.call('set', 'left', '1') while true do redis.pcall('mget'," + keys + ") end"
	if reply := m.run("c1", byteArgs([]string{"EVAL", text, "0"})); string(reply.Bytes()) != string(resp.ErrWork) {
		t.Errorf("EVAL replied %s", reply.Append(nil, 2))
	}
	if reply := m.run("c1", byteArgs([]string{"EXISTS", "left"})); reply.Int64() != 0 {
		t.Error("the script was not rolled back")
	}
	if reply := m.run("c1", byteArgs([]string{"EVAL_RO", "while true do end", "0"})); string(reply.Bytes()) != string(resp.ErrWork) {
		t.Errorf("EVAL_RO replied %s", reply.Append(nil, 2))
	}
}
