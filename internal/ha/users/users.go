// Package users reads the ACL users of both ports from the configuration, and implements the
// commands that copy the data port's users, which are replicated state, from and to the ACL file.
package users

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"sync"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/security/audit"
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
	Audit      *audit.Trail

	// Loading reports whether the node is still catching up.
	Loading func() bool
	// Saved is called after the cluster's users were copied from or to the ACL file, with the users
	// that the configuration now specifies.
	Saved func(cluster, configured *acl.Users)
	// CallMaster passes args to Execute on the master, and returns a log index that covers the
	// change.
	CallMaster func(ctx context.Context, args []string) (uint64, error)
}

// Manager provides a node's users. It is safe for concurrent use.
type Manager struct {
	cfg     Config
	interim *acl.Users // the configured users, which apply until the cluster's are known
	saving  sync.Mutex // serializes writes to the ACL file
}

// New returns a Manager.
func New(cfg Config) *Manager {
	return &Manager{cfg: cfg, interim: cfg.Configured.Data(cfg.Settings.Config().RequirePass).Interim()}
}

var (
	_ respserver.Users = (*Manager)(nil)
	_ aclapi.UserFile  = (*Manager)(nil)
)

// Users returns the users in effect on this node.
func (u *Manager) Users() *acl.Users {
	if replicated := u.cfg.Store.Users(); replicated != nil {
		return replicated
	}
	return u.interim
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

	before := u.Users()
	if err := u.change(ctx, command.ShareUsers(slices.Collect(configured.All())...)); err != nil {
		return err
	}
	u.cfg.Saved(configured, list.with(c.RequirePass))
	u.auditLoad(ctx, before, configured)
	return nil
}

// auditLoad records an event for each user that ACL LOAD has created, changed or deleted.
func (u *Manager) auditLoad(ctx context.Context, before, after *acl.Users) {
	var edits command.Configure
	for user := range after.All() {
		if old := before.Find(user.Name()); old == nil || !old.SameAs(user) {
			edits.Users = append(edits.Users, user)
		}
	}
	for user := range before.All() {
		if after.Find(user.Name()) == nil {
			edits.DeletedUsers = append(edits.DeletedUsers, user.Name())
		}
	}

	by, _ := nodeapi.CallerFromContext(ctx)
	for action, d := range edits.Describe() {
		u.cfg.Audit.Record(audit.Event{
			User: by.User, Client: by.Client, Action: action, Object: d.Object, Detail: d.Detail,
			Outcome: audit.OK, Via: audit.ViaACLFile,
		})
	}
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
	u.cfg.Saved(now, now)
	return nil
}
