package node

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

// users are the users of the data port. The cluster keeps them as replicated state, and this node's
// configuration only has a say at the beginning:
//
//   - The first master of a new cluster puts its users into the log before anybody is served.
//   - Then the other nodes add users of whom the cluster has never heard.
type users struct {
	n        *Node
	table    *command.Table
	sentinel portUsers                 // of the Sentinel port, which are never replicated
	filed    atomic.Pointer[acl.Users] // those of this node's configuration; never nil after open
	hint     chan struct{}             // the cluster may lack some of them
	merged   atomic.Bool               // it lacks none
	saving   sync.Mutex                // held while the file of users is written
}

var (
	_ respserver.Users    = (*users)(nil)
	_ respserver.UserFile = (*users)(nil)
)

// open reads the users of the configuration.
func (u *users) open(n *Node, table *command.Table) error {
	u.n, u.table, u.hint = n, table, make(chan struct{}, 1)
	c := n.settings.Config()
	data, err := dataUsers(c)
	if err != nil {
		return err
	}
	u.filed.Store(data.with(c.RequirePass).Interim())
	if u.sentinel, err = sentinelUsers(c); err != nil {
		return err
	}
	for _, warning := range channelWarnings(c) {
		n.log.Warn(warning)
	}
	return nil
}

// Users are the users in force on this node.
func (u *users) Users() *acl.Users {
	if kept := u.n.state.Users(); kept != nil {
		return kept
	}
	return u.filed.Load()
}

// kept reports whether the cluster keeps users. Then each command names its own.
func (u *users) kept() bool { return u.n.state.Users() != nil }

// awaited reports whether nobody may be served yet, because the cluster is new and its first master
// has not put its users into the log.
func (u *users) awaited() bool { return !u.kept() }

// found begins a new cluster with the users of this node, its first master. In another cluster it
// does nothing.
func (u *users) found(ctx context.Context) error {
	if !u.awaited() {
		return nil
	}
	if u.n.fsm.Level() < raftfsm.Level {
		if err := u.n.proposer.RaiseLevel(ctx, raftfsm.Level); err != nil {
			return err
		}
	}
	return u.execute(ctx, u.missing())
}

// look has users of the configuration added that the cluster lacks.
func (u *users) look() {
	if !u.merged.Load() && !u.n.roles.Role().Loading {
		wake.Notify(u.hint)
	}
}

// run adds users of the configuration to those of the cluster, once per run of the node.
func (u *users) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-u.hint:
		}
		if !u.merged.Load() && u.merge(ctx) {
			u.merged.Store(true)
			if names := u.differing(); len(names) > 0 {
				remedy := "CONFIG REWRITE writes them into the file"
				if u.file() != nil {
					remedy = "ACL SAVE writes them into the file, and ACL LOAD makes the file win"
				}
				u.n.log.Warn("the cluster has other rules or passwords for users of this node's configuration, and they are in force; "+remedy,
					"users", strings.Join(names, " "))
			}
		}
	}
}

// merge gives the cluster the users that it lacks, and reports whether that is over.
func (u *users) merge(ctx context.Context) bool {
	if u.awaited() {
		return false
	}
	args := u.missing()
	if len(args) == len(command.ShareUsers(command.UsersMissing, nil)) {
		return true
	}
	err := u.change(ctx, args)
	if coded, ok := errors.AsType[resp.Error](err); ok && coded != resp.ErrInDoubt {
		u.n.log.Error("the users of this node's configuration were not added to the cluster", "err", err)
		return true
	}
	return err == nil
}

// missing is the command that adds those users of the configuration of whom the cluster has no record.
// An untouched "default" is left out, so that a node that knows better can add it.
func (u *users) missing() []string {
	var shared *store.SharedRecords
	u.n.fsm.View(0, func(r *store.Reader) { shared = r.System().Shared })
	var list []*acl.User
	for own := range u.given() {
		if _, known := shared.Get(store.SharedID{Kind: store.SharedUser, Name: own.Name()}); !known {
			list = append(list, own)
		}
	}
	return command.ShareUsers(command.UsersMissing, list)
}

// given yields the users of the configuration, without an untouched "default".
func (u *users) given() func(yield func(*acl.User) bool) {
	untouched := acl.Default()
	return func(yield func(*acl.User) bool) {
		for own := range u.filed.Load().All() {
			if (own.Name() != acl.DefaultName || !own.SameAs(untouched)) && !yield(own) {
				return
			}
		}
	}
}

// differing are the names of users for whom the cluster has other rules than this node's
// configuration, or whom it has deleted.
func (u *users) differing() (names []string) {
	kept := u.n.state.Users()
	if kept == nil {
		return nil
	}
	for own := range u.given() {
		if theirs := kept.Find(own.Name()); theirs == nil || !theirs.SameAs(own) {
			names = append(names, own.Name())
		}
	}
	return names
}

// unfiled are the names of users whom only the cluster has, and not this node's configuration.
func (u *users) unfiled() (names []string) {
	filed := u.filed.Load()
	for theirs := range u.Users().All() {
		if filed.Find(theirs.Name()) == nil {
			names = append(names, theirs.Name())
		}
	}
	return names
}

// setPassword changes the password of "default", which may be empty for none.
func (u *users) setPassword(ctx context.Context, password string) error {
	return u.change(ctx, append([]string{"acl", "setuser", acl.DefaultName}, passwordRules(password)...))
}

// change has the master carry out a command about users. It returns nil once the result is in force
// on this node, too.
func (u *users) change(ctx context.Context, args []string) error {
	ctx, cancel := u.n.withTimeout(ctx, u.n.bound())
	defer cancel()
	if err := u.execute(ctx, args); !errors.Is(err, errNotMaster) {
		return err
	}
	index, err := u.n.orderMaster(ctx, append([]string{orderUsers}, args...)...)
	if err != nil {
		return err
	}
	return inDoubt(u.n.fsm.WaitApplied(ctx, index))
}

// execute carries out a command about users, as the master and in the name of the server itself. On
// another node the error is errNotMaster.
func (u *users) execute(ctx context.Context, words []string) error {
	args := make([][]byte, len(words))
	for i, w := range words {
		args[i] = []byte(w)
	}
	spec := u.table.ByName(words[0])
	if spec == nil || !spec.Has(command.FlagInternal) {
		spec, _ = u.table.Lookup(args)
	}
	if spec == nil || spec.Do.Route != command.RouteReplicated || !spec.Accepts(len(args)) {
		return errOrder
	}
	if err := spec.Do.Check(args); err != nil {
		return err
	}
	b := command.NewBatch()
	b.Requests = []command.Request{{Call: command.Call{Spec: spec, Args: args}}}
	u.n.proposer.Submit(b)
	select {
	case <-b.Done():
	case <-ctx.Done():
		return resp.ErrInDoubt
	}
	r := &b.Requests[0]
	if !r.Reply.IsError() {
		return nil
	}
	err := resp.Error(r.Reply.Bytes())
	if r.Outcome == command.Refused && err == resp.ErrReadOnly {
		return errNotMaster
	}
	return err
}

// permit returns nil if the user may give a command of a node that has no keys.
func (u *users) permit(name, command string) error {
	spec := u.table.ByName(command)
	if spec == nil {
		return errOrder
	}
	return spec.Permit(u.Users().Find(name), nil)
}

// file is what ACL LOAD and ACL SAVE are about, nil without aclfile.
func (u *users) file() respserver.UserFile {
	if u.n.settings.Config().ACLFile == "" {
		return nil
	}
	return u
}

// Load makes the users of the file those of the cluster, all or none. If the file does not name
// "default", that stays: nobody wants it open to all, or with the password of an old requirepass.
func (u *users) Load(ctx context.Context) error {
	c := u.n.settings.Config()
	list, err := dataUsers(c)
	if err != nil {
		return err
	}
	filed := list.with(c.RequirePass)
	if kept := u.n.state.Users(); kept != nil && acl.Join(list...).Find(acl.DefaultName) == nil {
		filed = filed.With(kept.Find(acl.DefaultName))
	}
	if err := u.change(ctx, command.ShareUsers(command.UsersOnly, slices.Collect(filed.All()))); err != nil {
		return err
	}
	u.filed.Store(filed.Interim())
	return nil
}

var errSave = errors.New("There was an error trying to save the ACLs. Please check the server logs for more information") //nolint:staticcheck // Redis's wording

// Save writes the users in force into the file.
func (u *users) Save(context.Context) error {
	if u.n.roles.Role().Loading {
		return resp.ErrLoading // they may be old
	}
	u.saving.Lock()
	defer u.saving.Unlock()
	now, path := u.Users(), u.n.settings.Config().ACLFile
	text := []byte(acl.FormatFile(now))
	err := rewriteFile(path, func([]byte) []byte { return text })
	if errors.Is(err, os.ErrNotExist) {
		err = durable.WriteFile(path, text)
	}
	if err != nil {
		u.n.log.Error("cannot write the file of users", "err", err)
		return errSave
	}
	u.filed.Store(now.Interim())
	return nil
}
