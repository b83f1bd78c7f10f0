package raftfsm_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// usersRig is a master whose cluster keeps users, with the commands of the product.
type usersRig struct {
	*rig
	table *command.Table
}

func newUsersRig(t testing.TB) *usersRig {
	t.Helper()
	table, err := command.Join(command.DataSpecs(), command.InternalSpecs(), []*command.Spec{{
		Name: "acl", Arity: -2, Sub: []*command.Spec{command.ACLSetUser(), command.ACLDelUser()},
	}})
	if err != nil {
		t.Fatal(err)
	}
	r := &usersRig{newFSMWith(t, table.ByName), table}
	r.run()
	r.establish(1)
	wantEndings(t, r.submit(r.as("default", "ACL SETUSER app on"), r.as("", "ACL DELUSER app"), r.share(command.UsersMissing)), tooEarly, tooEarly, ok)
	return r
}

// tooEarly is the answer while the cluster keeps no users.
const tooEarly = "-" + string(resp.ErrLoading) + "\r\n"

// share is the operation that gives the cluster these users.
func (r *usersRig) share(mode string, users ...*acl.User) command.Request {
	words := command.ShareUsers(mode, users)
	args := make([][]byte, len(words))
	for i, w := range words {
		args[i] = []byte(w)
	}
	return command.Request{Call: command.Call{Spec: r.table.ByName(words[0]), Args: args}}
}

// as is a command of a user, in words.
func (r *usersRig) as(user, line string) command.Request {
	r.t.Helper()
	args := bytes.Fields([]byte(line))
	spec, err := r.table.Lookup(args)
	if err != nil {
		r.t.Fatal(err)
	}
	if spec.Do.Prepare != nil {
		args = spec.Do.Prepare(args, false)
	}
	return command.Request{Call: command.Call{Spec: spec, Args: args, User: user}}
}

const (
	denied  = "-NOPERM this user has no permissions to run the '"
	noGet   = denied + "get' command\r\n"
	noSet   = denied + "set' command\r\n"
	noUsers = denied + "acl|setuser' command\r\n"
)

// P7: the state machine checks each command by the users that it has at that place of the log. What
// follows a change of a user in the same entry is checked by the new rules, also in transactions and
// in reads that run beside the entry.
func TestCommandsAreCheckedWhereTheyRun(t *testing.T) {
	r := newUsersRig(t)
	wantEndings(t, r.submit(
		r.as("default", "ACL SETUSER app on >secret ~* +@all"),
		r.as("app", "SET k v"),
		r.as("app", "GET k"),
		r.as("default", "ACL SETUSER app nocommands"),
		r.as("app", "SET k changed"),
		r.as("app", "GET k"),
		transaction(nil, r.as("app", "SET k changed"), r.as("app", "GET k"), r.as("default", "GET k")),
		r.as("app", "ACL SETUSER app +@all"),
		r.as("default", "ACL DELUSER app app nobody"),
		r.as("app", "GET k"),
		r.as("", "GET k"),
	), ok, ok, "$1\r\nv\r\n", ok, noSet, noGet, "*3\r\n"+noSet+noGet+"$1\r\nv\r\n", noUsers, ":1\r\n", noGet, "$1\r\nv\r\n")
	if r.value("k") != "v" {
		t.Errorf("k is %q", r.value("k"))
	}
}

// P6: users go with snapshots, with their deletions. Both states have one digest, which depends on
// the users.
func TestSnapshotsCarryUsers(t *testing.T) {
	r := newUsersRig(t)
	before := r.fsm.Digest()
	r.submit(r.as("default", "ACL SETUSER app on >secret ~* +@all"), r.as("default", "ACL SETUSER gone on"), r.as("default", "ACL DELUSER gone"))
	if r.fsm.Digest() == before {
		t.Error("the digest does not depend on users")
	}
	twin := newFSMWith(t, r.table.ByName)
	stream := r.snapshot()
	if err := twin.restore(stream); err != nil {
		t.Fatal(err)
	}
	if twin.fsm.Digest() != r.fsm.Digest() {
		t.Error("the restored state has another digest")
	}
	users := twin.store.Users()
	if app := users.Find("app"); app == nil || !app.Accepts(acl.Hash("secret")) || users.Find("gone") != nil || users.Find("default") == nil {
		t.Error("the restored state has other users")
	}
	if bytes.Contains(stream, []byte("secret")) {
		t.Error("a snapshot has a password")
	}
	f := twin.fsm.Freeze()
	defer f.Release()
	if sum, err := f.Recompute(func() error { return nil }); err != nil || sum != f.Digest() {
		t.Errorf("computed again the digest is %x, %v, not %x", sum, err, f.Digest())
	}
}

// A file of users adds those that nobody has set or deleted. With "only" it replaces all.
func TestUsersOfFiles(t *testing.T) {
	r := newUsersRig(t)
	user := func(name string, rules ...string) *acl.User {
		u, err := acl.New(name).With(rules...)
		if err != nil {
			t.Fatal(err)
		}
		return u
	}
	share := func(mode string, users ...*acl.User) {
		t.Helper()
		wantEndings(t, r.submit(r.share(mode, users...)), ok)
	}
	names := func() string {
		var list []string
		for u := range r.store.Users().All() {
			list = append(list, strings.Join(append([]string{u.Name()}, u.Rules()[0]), "="))
		}
		return strings.Join(list, " ")
	}
	r.submit(r.as("", "ACL SETUSER a off"), r.as("", "ACL SETUSER b on"), r.as("", "ACL DELUSER b"))
	share(command.UsersMissing, user("a", "on"), user("b", "on"), user("c", "on"), user("default", "off"))
	if got := names(); got != "a=off c=on default=off" {
		t.Errorf("with the missing ones the cluster has %s", got)
	}
	share(command.UsersOnly, user("b", "on"))
	if got := names(); got != "b=on default=on" {
		t.Errorf("with those of the file only the cluster has %s", got)
	}
	share(command.UsersMissing, user("a", "on"), user("c", "on"))
	if got := names(); got != "b=on default=on" {
		t.Errorf("a file has brought users back: %s", got)
	}
}

// BenchmarkManyUsers is a file of 10,000 users, which is the most, that becomes that of the cluster.
func BenchmarkManyUsers(b *testing.B) {
	var list []*acl.User
	for i := range 9_999 {
		u, err := acl.New(fmt.Sprintf("user%d", i)).With("on", "#"+strings.Repeat("0", 64), "~session:*", "+@read", "+set")
		if err != nil {
			b.Fatal(err)
		}
		list = append(list, u)
	}
	r := newUsersRig(b)
	share := r.share(command.UsersOnly, list...)
	for b.Loop() {
		wantEndings(b, r.submit(share), ok)
	}
}
