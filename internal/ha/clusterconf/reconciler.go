package clusterconf

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// Config holds the dependencies of a Reconciler.
type Config struct {
	Self     string // this node's ID
	Files    Values // what this node's configuration specified at startup
	Settings *config.Settings
	Store    *store.Store
	Log      *slog.Logger

	// Now returns the cluster time in ms.
	Now func() int64
	// System returns the system state as of the last command.Configure or later, or nil.
	System func() *store.System
	// Reread returns what the files specify now. It returns false if that is unknown.
	Reread func() (Values, bool)
	// Commit executes a command.Configure on the master, and returns nil once it has been applied
	// locally.
	Commit func(ctx context.Context, args []string) error
}

// Reconciler reports this node's configuration to the cluster, and applies the edits on which all
// members agree. It is safe for concurrent use.
type Reconciler struct {
	cfg     Config
	files   atomic.Pointer[files]
	current atomic.Pointer[inputs] // nil while the node is catching up
	changed chan struct{}
	cached  atomic.Pointer[comparison]
	saving  sync.Mutex    // serializes updates to files
	recent  recentMembers // owned by the goroutine that calls Refresh
}

// rejoinGrace is how long a removed member's files still count. A member that has lost its disk is
// removed and then added again, and the others must not overrule its files in between.
const rejoinGrace = 3 * time.Second

// recentMembers maps node IDs to the clock.Mono time at which they were last seen to be members.
type recentMembers map[string]time.Duration

// update records the current members, and returns the sorted IDs of the nodes whose files count.
func (m recentMembers) update(members []roster.Member, now time.Duration) []string {
	for _, member := range members {
		m[member.ID] = now
	}
	maps.DeleteFunc(m, func(_ string, seen time.Duration) bool { return now-seen > rejoinGrace })

	return slices.Sorted(maps.Keys(m))
}

// files describes this node's configuration. It is immutable.
type files struct {
	digests Digests
	// saved holds the items that the node has copied from or to the cluster since it started. They
	// are not edits, and applying them could undo a command that came later.
	saved map[Item]bool
}

// inputs holds everything that the result of a reconciliation depends on.
type inputs struct {
	stored  store.Shared // the encoded Record
	cluster Values
	files   *files
	members []string
}

func (in *inputs) equal(o *inputs) bool {
	return in.stored.Version == o.stored.Version && in.files == o.files && slices.Equal(in.members, o.members) && in.sameValues(o)
}

func (in *inputs) sameValues(o *inputs) bool {
	return in.cluster.Settings == o.cluster.Settings && in.cluster.Users == o.cluster.Users && slices.Equal(in.cluster.Policies, o.cluster.Policies)
}

type comparison struct {
	of   *inputs
	list []Difference
	own  []Item // the items that differ in this node's files
}

// New returns a Reconciler.
func New(cfg Config) *Reconciler {
	r := &Reconciler{cfg: cfg, changed: make(chan struct{}, 1), recent: recentMembers{}}
	r.files.Store(&files{digests: cfg.Files.digests(), saved: map[Item]bool{}})
	return r
}

// Seed applies this node's configuration to a new cluster. execute runs an operation on this node,
// which must be the leader.
func (r *Reconciler) Seed(ctx context.Context, execute func(context.Context, []string) error) error {
	own := r.files.Load().digests
	record, edited := Record{}.Report(r.cfg.Self, own, nil, []string{r.cfg.Self})
	op := r.cfg.Files.edits(edited)
	op.Record = record.Encode()
	return r.commit(ctx, op, execute)
}

// Refresh must be called after every role refresh, from a single goroutine. It does not block.
func (r *Reconciler) Refresh(v *raftnode.View, loading bool) {
	next := inputs{stored: r.stored(), cluster: r.Cluster(), files: r.files.Load()}
	_, member := roster.Find(v.Members, r.cfg.Self)
	if loading || next.stored.Version == 0 || !member {
		r.current.Store(nil)
		return
	}

	next.members = r.recent.update(v.Members, clock.Mono())
	if last := r.current.Load(); last == nil || !last.equal(&next) {
		r.current.Store(&next)
		wake.Notify(r.changed)
	}
}

func (r *Reconciler) stored() (rec store.Shared) {
	if sys := r.cfg.System(); sys != nil {
		rec, _ = sys.Shared.Get(store.ConfigID)
	}
	return rec
}

const retryInterval = time.Second

// Run reconciles after every change until ctx is canceled.
func (r *Reconciler) Run(ctx context.Context) error {
	var logged bool
	var last *inputs
	var lastRejection error
	for wake.Wait(ctx, r.changed) {
		in := r.current.Load()
		if in != nil && last != nil && !in.sameValues(last) {
			// A file that was updated to match an earlier command must not undo this one.
			if reread, ok := r.cfg.Reread(); ok {
				r.Saved(last.cluster, reread)
			}
		}
		if last = in; in == nil {
			continue
		}
		settled, err := r.reconcile(ctx, in)
		if (rejected(err) || errors.Is(err, errRecord)) && !errors.Is(err, lastRejection) {
			lastRejection = err
			r.cfg.Log.Error("failed to report this node's configuration to the cluster", "err", err)
		}
		if err != nil && clock.Sleep(ctx, retryInterval) {
			wake.Notify(r.changed)
		}
		if settled && !logged {
			logged = true
			r.logDifferences()
		}
	}
	return nil
}

// reconcile updates the record if necessary. It returns true if the record was up to date.
func (r *Reconciler) reconcile(ctx context.Context, in *inputs) (settled bool, err error) {
	record, err := Decode(in.stored.Contents)
	if err != nil {
		return false, err
	}
	baseline := record.Baseline
	record, edited := record.Report(r.cfg.Self, in.files.digests, in.cluster.digests(), in.members)
	edited = slices.DeleteFunc(edited, func(item Item) bool { return in.files.saved[item] })

	// An edit that is held back keeps its baseline, so it remains a difference in the status, and
	// rolling the files forward again changes nothing.
	for _, item := range r.heldBack(edited) {
		record.Baseline.set(item, baseline[item])
		edited = slices.DeleteFunc(edited, func(other Item) bool { return other == item })
		r.cfg.Log.Warn("not applying a configuration change that would undo revocations or blocks; use SESSION POLICY to apply it anyway",
			"setting", item.String())
	}

	op := r.cfg.Files.edits(edited)
	if op.Version, op.Record = in.stored.Version, record.Encode(); op.Record == in.stored.Contents {
		return true, nil
	}
	if len(edited) > 0 {
		r.cfg.Log.Info("applying configuration changes on which all nodes agree", "settings", join(edited))
	}
	return false, r.commit(ctx, op, r.cfg.Commit)
}

// heldBack returns the edits of session policies that would undo a revocation or a block. Files are
// routinely rolled back for unrelated reasons, so only a command may do that.
func (r *Reconciler) heldBack(edited []Item) (held []Item) {
	for _, item := range edited {
		if item.Directive != Policy {
			continue
		}
		p := r.cfg.Store.Policies().Find(item.Name)
		if p != nil && p.WeakenedBy(r.cfg.Files.Policies) && r.cfg.Store.HasRevocations(p, r.cfg.Now()) {
			held = append(held, item)
		}
	}
	return held
}

// commit executes op. If the cluster rejects it, commit tries again without the session policies,
// which can conflict with those that were created at run time.
func (r *Reconciler) commit(ctx context.Context, op *command.Configure, execute func(context.Context, []string) error) error {
	cause := execute(ctx, op.Args())
	if !rejected(cause) || len(op.Policies) == 0 {
		return cause
	}
	op.Policies, op.DeletedPolicies = nil, nil
	if err := execute(ctx, op.Args()); err != nil {
		return err
	}
	r.cfg.Log.Error("the cluster rejected the configured session policies; resolve the conflict and run SESSION POLICY SET", "err", cause)
	return nil
}

// rejected reports whether err is a reply from the state machine that a retry would not change.
func rejected(err error) bool {
	coded, ok := errors.AsType[resp.Error](err)
	return ok && coded != resp.ErrInDoubt && strings.HasPrefix(string(coded), "ERR ")
}

func join(list []Item) string {
	names := make([]string, len(list))
	for i, item := range list {
		names[i] = item.String()
	}
	return strings.Join(names, ", ")
}

func (r *Reconciler) logDifferences() {
	differing := r.Differing()
	if differing == "" {
		return
	}
	r.cfg.Log.Warn("this node's configuration differs from the cluster's; an edit takes effect when all nodes have restarted with it",
		"settings", differing)
	c := r.cfg.Settings.Config()
	if warning := config.EvictionWarning(c.MaxMemory, c.MaxMemoryPolicy); warning != "" {
		r.cfg.Log.Warn(warning)
	}
}

// Configured returns what this node's configuration specified at startup.
func (r *Reconciler) Configured() Values { return r.cfg.Files }

// Cluster returns the values that are in effect.
func (r *Reconciler) Cluster() Values {
	return Values{r.cfg.Settings.Config().Replicated(), r.cfg.Store.Users(), r.cfg.Store.Policies()}
}

// compare returns the differences between the members' files and the cluster, which are unknown
// while the node is catching up.
func (r *Reconciler) compare() *comparison {
	in := r.current.Load()
	if in == nil {
		return new(comparison)
	}
	c := r.cached.Load()
	if c == nil || c.of != in {
		record, _ := Decode(in.stored.Contents) // Run reports the error
		if record.Members != nil {
			record.Members[r.cfg.Self] = in.files.digests // even if the report has not been committed
		}

		cluster := in.cluster.digests()
		c = &comparison{of: in, list: record.Differences(cluster, in.members)}
		for _, item := range differing(in.files.digests, cluster) {
			if item.notable(in.files.digests[item] != "" || record.Baseline[item] != "") && !item.scaled(in.files.digests[item], record.Baseline) {
				c.own = append(c.own, item)
			}
		}
		r.cached.Store(c)
	}
	return c
}

// Differing lists the items that differ between this node's configuration and the cluster. It
// returns "" if there are none.
func (r *Reconciler) Differing() string { return join(r.compare().own) }

// Annotate adds to each node of c the differences between its configuration and the cluster.
func (r *Reconciler) Annotate(c *status.Cluster) {
	for _, d := range r.compare().list {
		s := status.ConfigDifference{Setting: d.Item.String(), Waiting: d.Waiting, Command: "CONFIG SET"}
		switch d.Item.Directive {
		case User:
			s.Command = "ACL SETUSER or ACL DELUSER"
		case Policy:
			s.Command = "SESSION POLICY"
		case Databases:
			s.Command, s.Waiting = "", nil
		}
		for _, id := range d.Nodes {
			if n := c.Find(id); n != nil {
				n.Health.Config = append(n.Health.Config, s)
			}
		}
	}
}

// CheckSaved returns an error if the cluster has users or session policies that this node's
// configuration lacks.
func (r *Reconciler) CheckSaved() error {
	own := r.files.Load().digests
	unsaved := slices.DeleteFunc(items(r.Cluster().digests()), func(item Item) bool {
		return item.Name == "" || item == defaultUser || own[item] != ""
	})
	if len(unsaved) > 0 {
		return fmt.Errorf("this node's configuration lacks %s", join(unsaved))
	}
	return nil
}

// Overridden returns the directives, other than users and policies, that CONFIG SET has changed on
// any node and that still have their previous value in this node's configuration.
func (r *Reconciler) Overridden() (directives []string) {
	record, _ := Decode(r.stored().Contents) // Run reports the error
	own := r.files.Load()
	for _, item := range differing(own.digests, r.Cluster().digests()) {
		if item.Name == "" && (own.saved[item] || own.digests[item] == record.Baseline[item]) {
			directives = append(directives, item.Directive)
		}
	}
	return directives
}

// Saved records that the files specify reread, which is not an edit wherever it equals written, the
// cluster's values. After CONFIG REWRITE, the two differ only where a flag, the environment or an
// included file takes precedence.
func (r *Reconciler) Saved(written, reread Values) {
	r.save(written, reread, func(Item) bool { return true })
}

// maxObserved limits the result of Observe, which is sent to other nodes.
const maxObserved = 16

// Observe records that the files now specify reread, and names up to maxObserved edits that await a
// restart. A line that merely catches up with a command needs no restart, and deleting that line
// later is an edit. Observe does nothing while the node is catching up.
func (r *Reconciler) Observe(reread Values) (unapplied []string) {
	if r.current.Load() == nil {
		return nil
	}
	r.Saved(r.Cluster(), reread)

	edited := differing(r.files.Load().digests, reread.digests())
	for _, item := range edited[:min(len(edited), maxObserved)] {
		unapplied = append(unapplied, item.String())
	}
	return unapplied
}

// SavedUsers is like Saved, but for the users alone, which were copied from or to the ACL file.
func (r *Reconciler) SavedUsers(cluster, reread *acl.Users) {
	r.save(Values{Users: cluster}, Values{Users: reread}, func(item Item) bool { return item.Directive == User })
}

func (r *Reconciler) save(written, reread Values, affects func(Item) bool) {
	cluster, now := written.digests(), reread.digests()
	r.saving.Lock()
	defer r.saving.Unlock()
	last := r.files.Load()
	next := &files{maps.Clone(last.digests), maps.Clone(last.saved)}
	for _, item := range differing(last.digests, now) {
		// Any other change is an edit, which counts only after a restart.
		if affects(item) && now[item] == cluster[item] {
			next.digests.set(item, now[item])
			next.saved[item] = true
		}
	}
	if !maps.Equal(next.digests, last.digests) {
		r.files.Store(next)
	}
}
