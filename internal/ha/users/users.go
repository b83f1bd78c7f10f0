// Package users manages the data port's ACL users, which are replicated state. A node's configuration
// only seeds them: the first master of a new cluster commits its users before any client is served,
// and the other nodes then add the users that the cluster has never had.
package users

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

// Config holds the dependencies of a Manager.
type Config struct {
	Configured Configured
	Settings   *config.Settings
	Table      *command.Table
	Store      *store.Store
	FSM        *raftfsm.FSM
	Proposer   *raftfsm.Proposer
	Timeouts   *clock.Pausable
	Log        *slog.Logger

	// Loading reports whether the node is still catching up.
	Loading func() bool
	// CallMaster passes args to Execute on the master, and returns a log index that covers the change.
	CallMaster func(ctx context.Context, args []string) (uint64, error)
}

// Manager reconciles the configured users with the cluster's. It is safe for concurrent use.
type Manager struct {
	cfg        Config
	configured atomic.Pointer[acl.Users] // the users in this node's configuration; never nil
	pending    chan struct{}
	merged     atomic.Bool // the configured users have been merged into the cluster's
	saving     sync.Mutex  // serializes writes to the ACL file
}

// New returns a Manager.
func New(cfg Config) *Manager {
	u := &Manager{cfg: cfg, pending: make(chan struct{}, 1)}
	u.Saved(cfg.Configured.data.with(cfg.Settings.Config().RequirePass))
	return u
}

// Saved records that this node's configuration now defines the given users.
func (u *Manager) Saved(list *acl.Users) { u.configured.Store(list.Interim()) }

var (
	_ respserver.Users    = (*Manager)(nil)
	_ respserver.UserFile = (*Manager)(nil)
)

// Users are the users in force on this node.
func (u *Manager) Users() *acl.Users {
	if replicated := u.cfg.Store.Users(); replicated != nil {
		return replicated
	}
	return u.configured.Load()
}

// awaited reports whether nobody may be served yet, because the cluster is new and its first master
// has not put its users into the log.
func (u *Manager) unseeded() bool { return u.cfg.Store.Users() == nil }

// found begins a new cluster with the users of this node, its first master. In another cluster it
// does nothing.
func (u *Manager) Seed(ctx context.Context) error {
	if !u.unseeded() {
		return nil
	}
	if u.cfg.FSM.Level() < raftfsm.Level {
		if err := u.cfg.Proposer.RaiseLevel(ctx, raftfsm.Level); err != nil {
			return err
		}
	}
	return u.Execute(ctx, u.addMissingCommand())
}

// look has users of the configuration added that the cluster lacks.
func (u *Manager) Notify() {
	if !u.merged.Load() && !u.cfg.Loading() {
		wake.Notify(u.pending)
	}
}

// run adds users of the configuration to those of the cluster, once per run of the node.
func (u *Manager) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-u.pending:
		}
		if !u.merged.Load() && u.merge(ctx) {
			u.merged.Store(true)
			if names := u.Mismatched(); len(names) > 0 {
				remedy := "CONFIG REWRITE writes them into the file"
				if u.File() != nil {
					remedy = "ACL SAVE writes them into the file, and ACL LOAD makes the file win"
				}
				u.cfg.Log.Warn("the cluster has other rules or passwords for users of this node's configuration, and they are in force; "+remedy,
					"users", strings.Join(names, " "))
			}
		}
	}
}

// merge gives the cluster the users that it lacks, and reports whether that is over.
func (u *Manager) merge(ctx context.Context) bool {
	if u.unseeded() {
		return false
	}
	args := u.addMissingCommand()
	if len(args) == len(command.ShareUsers(command.UsersMissing, nil)) {
		return true
	}
	err := u.change(ctx, args)
	if coded, ok := errors.AsType[resp.Error](err); ok && coded != resp.ErrInDoubt {
		u.cfg.Log.Error("the users of this node's configuration were not added to the cluster", "err", err)
		return true
	}
	return err == nil
}

// missing is the command that adds those users of the configuration of whom the cluster has no record.
// An untouched "default" is left out, so that a node that knows better can add it.
func (u *Manager) addMissingCommand() []string {
	var shared *store.SharedRecords
	u.cfg.FSM.View(0, func(r *store.Reader) { shared = r.System().Shared })
	var list []*acl.User
	for user := range u.configuredUsers() {
		if _, known := shared.Get(store.SharedID{Kind: store.SharedUser, Name: user.Name()}); !known {
			list = append(list, user)
		}
	}
	return command.ShareUsers(command.UsersMissing, list)
}

// given yields the users of the configuration, without an untouched "default".
func (u *Manager) configuredUsers() func(yield func(*acl.User) bool) {
	unmodified := acl.Default()
	return func(yield func(*acl.User) bool) {
		for user := range u.configured.Load().All() {
			if (user.Name() != acl.DefaultName || !user.SameAs(unmodified)) && !yield(user) {
				return
			}
		}
	}
}

// differing are the names of users for whom the cluster has other rules than this node's
// configuration, or whom it has deleted.
func (u *Manager) Mismatched() (names []string) {
	replicated := u.cfg.Store.Users()
	if replicated == nil {
		return nil
	}
	for user := range u.configuredUsers() {
		if actual := replicated.Find(user.Name()); actual == nil || !actual.SameAs(user) {
			names = append(names, user.Name())
		}
	}
	return names
}

// unfiled are the names of users whom only the cluster has, and not this node's configuration.
func (u *Manager) Unsaved() (names []string) {
	configured := u.configured.Load()
	for actual := range u.Users().All() {
		if configured.Find(actual.Name()) == nil {
			names = append(names, actual.Name())
		}
	}
	return names
}

// setPassword changes the password of "default", which may be empty for none.
func (u *Manager) SetPassword(ctx context.Context, password string) error {
	return u.change(ctx, append([]string{"acl", "setuser", acl.DefaultName}, passwordRules(password)...))
}

// change has the master carry out a command about users. It returns nil once the result is in force
// on this node, too.
func (u *Manager) change(ctx context.Context, args []string) error {
	ctx, cancel := u.cfg.Timeouts.WithTimeout(ctx, u.cfg.Settings.Config().CommitTimeout())
	defer cancel()
	if err := u.Execute(ctx, args); !errors.Is(err, mastership.ErrNotMaster) {
		return err
	}
	index, err := u.cfg.CallMaster(ctx, args)
	if err != nil {
		return err
	}
	return forward.InDoubt(u.cfg.FSM.WaitApplied(ctx, index))
}

// execute carries out a command about users, as the master and in the name of the server itself. On
// another node the error is mastership.ErrNotMaster.
func (u *Manager) Execute(ctx context.Context, argv []string) error {
	args := make([][]byte, len(argv))
	for i, w := range argv {
		args[i] = []byte(w)
	}
	spec := u.cfg.Table.ByName(argv[0])
	if spec == nil || !spec.Has(command.FlagInternal) {
		spec, _ = u.cfg.Table.Lookup(args)
	}
	if spec == nil || spec.Do.Route != command.RouteReplicated || !spec.Accepts(len(args)) {
		return forward.ErrUnsupported
	}
	if err := spec.Do.Check(args); err != nil {
		return err
	}
	b := command.NewBatch()
	b.Requests = []command.Request{{Call: command.Call{Spec: spec, Args: args}}}
	u.cfg.Proposer.Submit(b)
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
		return mastership.ErrNotMaster
	}
	return err
}

// permit returns nil if the user may give a command of a node that has no keys.
func (u *Manager) Permit(name, command string) error {
	spec := u.cfg.Table.ByName(command)
	if spec == nil {
		return forward.ErrUnsupported
	}
	return spec.Permit(u.Users().Find(name), nil)
}

// file is what ACL LOAD and ACL SAVE are about, nil without aclfile.
func (u *Manager) File() respserver.UserFile {
	if u.cfg.Settings.Config().ACLFile == "" {
		return nil
	}
	return u
}

// Load makes the users of the file those of the cluster, all or none. If the file does not name
// "default", that stays: nobody wants it open to all, or with the password of an old requirepass.
func (u *Manager) Load(ctx context.Context) error {
	c := u.cfg.Settings.Config()
	list, err := dataUsers(c)
	if err != nil {
		return err
	}
	configured := list.with(c.RequirePass)
	if replicated := u.cfg.Store.Users(); replicated != nil && acl.Join(list...).Find(acl.DefaultName) == nil {
		configured = configured.With(replicated.Find(acl.DefaultName))
	}
	if err := u.change(ctx, command.ShareUsers(command.UsersOnly, slices.Collect(configured.All()))); err != nil {
		return err
	}
	u.Saved(configured)
	return nil
}

var errSave = errors.New("There was an error trying to save the ACLs. Please check the server logs for more information") //nolint:staticcheck // Redis's wording

// Save writes the users in force into the file.
func (u *Manager) Save(context.Context) error {
	if u.cfg.Loading() {
		return resp.ErrLoading // they may be old
	}
	u.saving.Lock()
	defer u.saving.Unlock()
	now, path := u.Users(), u.cfg.Settings.Config().ACLFile
	text := []byte(acl.FormatFile(now))
	err := durable.UpdateFile(path, func([]byte) []byte { return text })
	if errors.Is(err, os.ErrNotExist) {
		err = durable.WriteFile(path, text)
	}
	if err != nil {
		u.cfg.Log.Error("cannot write the file of users", "err", err)
		return errSave
	}
	u.Saved(now)
	return nil
}
