// Package users manages the data port's ACL users, which are replicated state. A node's
// configuration only seeds them: the first master of a new cluster commits its users before any
// client is served, and the other nodes then add any of their users that have never existed in the
// cluster. Configured session policies are seeded in the same way, by the same operation.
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
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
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
	"github.com/holdfast/holdfast/store/session"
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
	// CallMaster passes args to Execute on the master, and returns a log index that covers the
	// change.
	CallMaster func(ctx context.Context, args []string) (uint64, error)
}

// Manager reconciles the configured users with the cluster's. It is safe for concurrent use.
type Manager struct {
	cfg        Config
	configured atomic.Pointer[acl.Users]        // the users in this node's configuration; never nil
	policies   atomic.Pointer[session.Policies] // likewise for session policies
	pending    chan struct{}
	merged     atomic.Bool // whether the configured users have been merged into the cluster's
	saving     sync.Mutex  // serializes writes to the ACL file
}

// New returns a Manager.
func New(cfg Config) *Manager {
	u := &Manager{cfg: cfg, pending: make(chan struct{}, 1)}
	u.Saved(cfg.Configured.data.with(cfg.Settings.Config().RequirePass))
	u.SavedPolicies(cfg.Settings.Config().SessionPolicies)
	return u
}

// Saved records that this node's configuration now defines the given users.
func (u *Manager) Saved(list *acl.Users) { u.configured.Store(list.Interim()) }

var (
	_ respserver.Users = (*Manager)(nil)
	_ aclapi.UserFile  = (*Manager)(nil)
)

// Users returns the users in effect on this node.
func (u *Manager) Users() *acl.Users {
	if replicated := u.cfg.Store.Users(); replicated != nil {
		return replicated
	}
	return u.configured.Load()
}

// unseeded reports whether the first master of a new cluster has yet to commit its users.
func (u *Manager) unseeded() bool { return u.cfg.Store.Users() == nil }

// Seed commits this node's users and session policies to a new cluster. It does nothing if the
// cluster already has users.
func (u *Manager) Seed(ctx context.Context) error {
	if !u.unseeded() {
		return nil
	}
	if level := command.SupportedLevel(); u.cfg.FSM.Level() < level {
		if err := u.cfg.Proposer.RaiseLevel(ctx, level); err != nil {
			return err
		}
	}
	return u.Execute(ctx, u.addMissingCommand())
}

// Notify wakes Run if the node has caught up and its configured users have not been merged yet.
func (u *Manager) Notify() {
	if !u.merged.Load() && !u.cfg.Loading() {
		wake.Notify(u.pending)
	}
}

// Run adds any configured users that are missing from the cluster. It does so once after startup,
// and returns when ctx is canceled.
func (u *Manager) Run(ctx context.Context) error {
	for wake.Wait(ctx, u.pending) {
		if !u.merged.Load() && u.merge(ctx) {
			u.merged.Store(true)
			u.logMismatchedPolicies()
			if names := u.Mismatched(); len(names) > 0 {
				remedy := "run CONFIG REWRITE to update the config file"
				if u.File() != nil {
					remedy = "run ACL SAVE to update the ACL file, or ACL LOAD to apply the file to the cluster"
				}
				u.cfg.Log.Warn("some locally configured users have different rules or passwords in the cluster, which takes precedence; "+remedy,
					"users", strings.Join(names, " "))
			}
		}
	}
	return nil
}

// merge adds the missing users to the cluster. It returns false if it should be retried.
func (u *Manager) merge(ctx context.Context) bool {
	if u.unseeded() {
		return false
	}
	args := u.addMissingCommand()
	if len(args) == len(command.ShareUsers(command.UsersAddMissing, nil)) {
		return true
	}
	err := u.change(ctx, args)
	if coded, ok := errors.AsType[resp.Error](err); ok && coded != resp.ErrInDoubt {
		u.cfg.Log.Error("failed to add configured users to the cluster", "err", err)
		return true
	}
	return err == nil
}

// addMissingCommand returns a command that adds those configured users and policies that have never
// existed in the cluster. It omits an unmodified "default" user so that another node can still add
// its own definition.
func (u *Manager) addMissingCommand() []string {
	shared := u.shared()
	var list []*acl.User
	for user := range u.configuredUsers() {
		if _, known := shared.Get(store.SharedID{Kind: store.SharedUser, Name: user.Name()}); !known {
			list = append(list, user)
		}
	}
	return command.ShareUsers(command.UsersAddMissing, list, u.missingPolicies(shared)...)
}

func (u *Manager) shared() (records *store.SharedRecords) {
	u.cfg.FSM.View(0, func(r *store.Reader) { records = r.System().Shared })
	return records
}

// configuredUsers iterates over the configured users, skipping an unmodified "default".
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

// Mismatched returns the names of the configured users that have been changed or deleted in the
// cluster.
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

// Unsaved returns the names of users that exist in the cluster but not in this node's
// configuration.
func (u *Manager) Unsaved() (names []string) {
	configured := u.configured.Load()
	for actual := range u.Users().All() {
		if configured.Find(actual.Name()) == nil {
			names = append(names, actual.Name())
		}
	}
	return names
}

// SetPassword sets the default user's password. An empty password disables authentication.
func (u *Manager) SetPassword(ctx context.Context, password string) error {
	return u.change(ctx, append([]string{"acl", "setuser", acl.DefaultName}, passwordRules(password)...))
}

// change executes an ACL command on the master and returns nil once it has been applied locally.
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

// Execute executes an ACL command or an internal operation with the server's own privileges. It
// returns mastership.ErrNotMaster on a replica.
func (u *Manager) Execute(ctx context.Context, cmd []string) error {
	args := make([][]byte, len(cmd))
	for i, w := range cmd {
		args[i] = []byte(w)
	}
	spec := u.cfg.Table.ByName(cmd[0])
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
	if !wake.Wait(ctx, b.Done()) {
		return resp.ErrInDoubt
	}
	r := &b.Requests[0]
	if !r.Reply.IsError() {
		return nil
	}
	err := resp.Error(r.Reply.Bytes())
	if r.Outcome == command.Rejected && err == resp.ErrReadOnly {
		return mastership.ErrNotMaster
	}
	return err
}

// Permit checks that the named user may run a command that takes no keys.
func (u *Manager) Permit(name, command string) error {
	spec := u.cfg.Table.ByName(command)
	if spec == nil {
		return forward.ErrUnsupported
	}
	denial, object := spec.Denies(u.Users().Find(name), nil)
	return spec.DenialError(name, denial, object)
}

// File returns the implementation of ACL LOAD and ACL SAVE, or nil if aclfile is not set.
func (u *Manager) File() aclapi.UserFile {
	if u.cfg.Settings.Config().ACLFile == "" {
		return nil
	}
	return u
}

// Load atomically replaces the cluster's users with those in the ACL file. If the file does not
// define "default", that user is kept, so that it neither becomes passwordless nor reverts to an
// old requirepass.
func (u *Manager) Load(ctx context.Context) error {
	c := u.cfg.Settings.Config()
	list, err := dataUsers(c)
	if err != nil {
		return err
	}
	configured := list.with(c.RequirePass)
	if replicated := u.cfg.Store.Users(); replicated != nil && acl.NewUsers(list...).Find(acl.DefaultName) == nil {
		configured = configured.With(replicated.Find(acl.DefaultName))
	}
	if err := u.change(ctx, command.ShareUsers(command.UsersReplace, slices.Collect(configured.All()))); err != nil {
		return err
	}
	u.Saved(configured)
	return nil
}

var errSave = errors.New("There was an error trying to save the ACLs. Please check the server logs for more information") //nolint:staticcheck // Redis's wording

// Save writes the current users to the ACL file.
func (u *Manager) Save(context.Context) error {
	if u.cfg.Loading() {
		return resp.ErrLoading // the users may be stale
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
		u.cfg.Log.Error("failed to write the ACL file", "err", err)
		return errSave
	}
	u.Saved(now)
	return nil
}
