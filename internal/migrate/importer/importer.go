// Package importer implements IMPORT and STANDBY. It drives the primacy state machine: it polls
// the peer, commits each new state to the log, and executes the resulting actions. The decisions
// belong to package primacy, and the data is copied by package replicator.
// See docs/adr/0061-primacy.md.
package importer

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/migrate/preflight"
	"github.com/holdfast/holdfast/internal/migrate/replicator"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// Config holds the dependencies of an Importer. All fields are required.
type Config struct {
	Store    *store.Store
	Table    *command.Table
	Settings *config.Settings
	Cluster  Cluster
	Log      replicator.Log
	Memory   replicator.Memory
	// Streams returns the state of the replication streams that this node serves.
	Streams func() []psyncserver.Status
	// Server returns the address, credentials and dialer with which to connect to the peer.
	Server func(addr string) *respclient.Server
	// System returns the replicated system state, or nil before the first entry is applied.
	System func() *store.System
	Clock  clock.Clock
	Logger *slog.Logger
}

// Cluster describes the local cluster.
type Cluster interface {
	// ID returns the ID that the cluster was assigned at bootstrap.
	ID() string
	// History returns the replication ID, which changes when the cluster is recovered or restored.
	History() string
	// Master returns the member record of the Raft leader, if it is known.
	Master() (store.Member, bool)
	// NotMaster returns the error for an operation that only the master can perform.
	NotMaster(op string) error
}

// Importer manages the cluster's relationship to its peer, which is a Redis deployment or another
// cluster. Only the master contacts the peer. An Importer is safe for concurrent use.
type Importer struct {
	cfg        Config
	replicator *replicator.Replicator
	exchanger  exchanger
	wake       chan struct{} // requests a round before the next one is due

	turn      chan struct{}                      // held during a round or an operator's command
	interrupt atomic.Pointer[context.CancelFunc] // ends the background round
	commit    sync.Mutex                         // held from Step until its result is committed
	checked   time.Duration                      // boot time of the last preflight check; guarded by turn

	problem atomic.Pointer[string] // why the last background round failed; nil if it did not
}

var _ interface {
	adminapi.Importer
	adminapi.Standby
	adminapi.Peer
} = (*Importer)(nil)

const (
	pollInterval      = time.Second
	preflightInterval = 5 * time.Second
	// pollTimeout limits the requests to one server during a poll. adminTimeout limits an action.
	pollTimeout  = 1500 * time.Millisecond
	adminTimeout = 5 * time.Second
	// resumeTimeout limits how long a primary waits for its peer's response after an outage.
	resumeTimeout = 5 * time.Second
)

// New returns an Importer, which is idle until Run is called.
func New(cfg Config) *Importer {
	m := &Importer{cfg: cfg, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
	m.exchanger.m = m
	m.replicator = replicator.New(replicator.Config{
		Store: cfg.Store, Table: cfg.Table, Settings: cfg.Settings, Log: cfg.Log, Memory: cfg.Memory,
		Server: m.server, Verify: m.verify, Clock: cfg.Clock, Logger: cfg.Logger,
	})
	return m
}

// Refresh must be called on every heartbeat and whenever the node's role may have changed.
func (m *Importer) Refresh() {
	m.replicator.Refresh()
	if s := m.cfg.Store.Primacy(); s != nil && (s.Resuming || s.Phase == primacy.Syncing && s.Confirmed && !m.progress().Copying) {
		wake.Notify(m.wake)
	}
}

// Run replicates from the peer and polls it while this node is the master, until ctx is canceled.
func (m *Importer) Run(ctx context.Context) error {
	var replicating sync.WaitGroup
	defer replicating.Wait()
	replicating.Go(func() { _ = m.replicator.Run(ctx) }) // returns nil once ctx is canceled
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		case <-m.wake:
		}
		select {
		case m.turn <- struct{}{}:
			m.maintain(ctx)
			<-m.turn
		default: // an operator's command is executing its own rounds
		}
	}
}

// maintain executes a background round. The caller holds the turn.
func (m *Importer) maintain(ctx context.Context) {
	if !m.cfg.Log.IsMaster() || m.state().Peer.Kind == primacy.None {
		m.problem.Store(nil)
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m.interrupt.Store(&cancel)
	// No command is executing, so a promotion in progress was interrupted by a crash or a failover.
	if _, _, err := m.step(ctx, primacy.Abandon{}, nil); err != nil {
		return
	}
	if m.state().Resuming {
		m.resume(ctx)
		return
	}
	c := m.round(ctx)
	defer c.close()
	if c.master != nil && m.state().Replicating() && m.cfg.Clock.Boot()-m.checked >= preflightInterval {
		m.preflight(ctx, c.master)
	}
}

// resume executes rounds until the peer has responded or resumeTimeout has passed. It retries even
// if the connection is refused, because the peer may be starting too. The caller holds the turn.
func (m *Importer) resume(ctx context.Context) {
	wait, cancel := context.WithTimeout(ctx, resumeTimeout)
	defer cancel()
	for ok := true; ok; ok = clock.Sleep(wait, pollInterval/4) {
		if m.round(wait).close(); !m.state().Resuming || !m.cfg.Log.IsMaster() {
			return
		}
	}
	if _, _, err := m.step(ctx, primacy.TimedOut{}, nil); err == nil {
		m.cfg.Logger.Warn("resuming as the primary without a response from the peer", "peer", m.state().Peer.Addr)
	}
}

// contact is the outcome of polling the peer, and holds the connections that were opened for it.
type contact struct {
	peer   primacy.Peer       // with its current addresses
	master *respclient.Client // nil if the peer's master was not reached
	reach  primacy.Reach
	event  primacy.Event // what the poll found; nil if it found nothing
	// paired and active are as in primacy.Promote.
	paired, active bool
	answer         *message      // the response of a Holdfast peer
	redis          *redisContact // nil for a Holdfast peer
	err            error         // why the poll or an action failed
}

func (c *contact) close() {
	if c.redis != nil {
		c.redis.close()
	} else if c.master != nil {
		_ = c.master.Close()
	}
}

// round polls the peer, and executes the actions that the state machine requests. The caller holds
// the turn, and must close the result.
func (m *Importer) round(ctx context.Context) *contact {
	s := m.state()
	var c *contact
	if s.Peer.Kind.IsRedis() {
		c = m.pollRedis(ctx, s)
	} else {
		c = m.exchanger.poll(ctx, s.Peer)
	}
	if ctx.Err() != nil { // an interrupted poll says nothing about the peer
		c.err = ctx.Err()
		return c
	}
	c.err = errors.Join(c.err, m.reconcile(ctx, c))
	if ctx.Err() == nil {
		m.report(c)
	}
	return c
}

func (m *Importer) reconcile(ctx context.Context, c *contact) error {
	if !m.progress().Copying {
		if _, _, err := m.step(ctx, primacy.Synced{}, nil); err != nil {
			return err
		}
	}
	if _, _, err := m.step(ctx, primacy.Moved{Peer: c.peer}, nil); err != nil || c.event == nil {
		return err
	}
	s, actions, err := m.step(ctx, c.event, nil)
	if err != nil || len(actions) == 0 {
		return err
	}
	if c.redis != nil {
		err = c.redis.execute(ctx, s, actions)
	} else { // Drain is the only action for a Holdfast peer
		err = m.catchUp(ctx, c.master)
	}
	if err != nil || c.master == nil {
		return err
	}
	mark := adminapi.StreamMark(m.cfg.Cluster.History(), m.cfg.Store.Ops())
	_, _, err = m.step(ctx, primacy.Completed{Epoch: s.Epoch, Phase: s.Phase, Mark: mark}, nil)
	return err
}

// catchUpTimeout limits how long the peer may block writes while its stream is drained.
const catchUpTimeout = 3 * time.Second

// catchUp waits until everything that the peer has streamed so far is applied.
func (m *Importer) catchUp(ctx context.Context, master *respclient.Client) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return m.replicator.Drain(ctx, master)
}

// state returns the current primacy state, which the caller must not modify.
func (m *Importer) state() *primacy.State {
	return cmp.Or(m.cfg.Store.Primacy(), &primacy.State{})
}

// step applies an event and commits the resulting state. If progress is not nil, it replaces the
// import record in the same log entry.
func (m *Importer) step(ctx context.Context, e primacy.Event, progress *store.Import) (*primacy.State, []primacy.Action, error) {
	m.commit.Lock()
	defer m.commit.Unlock()
	prev := m.state()
	next, actions, err := primacy.Step(*prev, e)
	if err != nil || next == *prev {
		return prev, actions, err
	}
	var effects []command.Effect
	if prev.Replicating() && !next.Replicating() {
		var resume func()
		effects, resume = m.replicator.Pause(ctx)
		defer resume()
	}
	switch {
	case progress != nil:
	case next.IsPrimary():
		progress = &store.Import{}
	case prev.IsPrimary():
		progress = &store.Import{CompleteUntil: m.exchanger.lastCurrent()}
	case e == primacy.Stop{} && prev.Peer.Kind.IsRedis():
		progress, effects = &store.Import{}, replicator.Flush()
	}
	if err := m.replicator.Submit(ctx, command.PrimacySet(&next, progress, effects...)); err != nil {
		return prev, nil, err
	}
	if next.Phase != prev.Phase {
		m.cfg.Logger.Warn("primacy state changed", "phase", next.Phase, "epoch", next.Epoch, "forced", next.Forced,
			"peer", max(prev.Peer.Addr, next.Peer.Addr), "reason", next.Reason)
	}
	if next.Phase == primacy.Primary && prev.Phase == next.Phase && prev.Confirmed && !next.Confirmed {
		m.cfg.Logger.Warn("Redis has lost this cluster's fence and may have accepted writes", "peer", next.Peer.Addr)
	}
	m.replicator.Refresh()
	return m.state(), actions, nil
}

// confirm fails unless this node is still the master and s is still the current state. It proves
// both by committing s again.
func (m *Importer) confirm(ctx context.Context, s *primacy.State) error {
	m.commit.Lock()
	defer m.commit.Unlock()
	return m.replicator.Submit(ctx, command.PrimacySet(s, nil))
}

// progress returns the current import record, which the caller must not modify.
func (m *Importer) progress() *store.Import { return cmp.Or(m.cfg.Store.Import(), &store.Import{}) }

// server returns the connection settings for one of the peer's servers.
func (m *Importer) server(addr string) *respclient.Server {
	s := m.cfg.Server(addr)
	s.Name = preflight.ClientNamePrefix + m.cfg.Cluster.ID()
	return s
}

// verify returns an error unless the server is a valid source of data for this cluster.
func (m *Importer) verify(ctx context.Context, c *respclient.Client) error {
	if m.state().Peer.Kind == primacy.Holdfast {
		return m.exchanger.verifyPrimary(ctx, c)
	}
	info, err := c.Info(ctx, "server")
	if err == nil && isHoldfast(info) {
		return errors.New("the source is a Holdfast cluster, not Redis")
	}
	return err
}

// preflight runs the preflight check and records its findings. If the check fails, the previous
// findings remain in effect. The caller holds the turn.
func (m *Importer) preflight(ctx context.Context, master *respclient.Client) {
	findings, err := m.check(ctx, master)
	if err != nil {
		return
	}
	m.checked = m.cfg.Clock.Boot()
	if findings != m.progress().Findings {
		_ = m.replicator.Update(ctx, func(i *store.Import) error { i.Findings = findings; return nil })
	}
}

// check runs the preflight check and returns one line per finding.
func (m *Importer) check(ctx context.Context, master *respclient.Client) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	target := preflight.Target{
		ID: m.cfg.Cluster.ID(), Login: m.cfg.Settings.Config().MasterUser, Now: m.cfg.Log.Now,
		Complete: m.state().Phase == primacy.Following, UsedMemory: m.cfg.Store.Used(),
		Policies: m.cfg.Store.Policies(),
	}
	m.cfg.Log.View(0, func(r *store.Reader) {
		settings := r.System().Settings
		target.MaxMemory, target.NotifyEvents = settings.MaxMemory, settings.NotifyEvents
	})
	for user := range m.cfg.Store.Users().All() {
		if user.Enabled() {
			target.Users = append(target.Users, user.Name())
		}
	}
	findings, err := preflight.Check(ctx, master, target)
	return strings.Join(findings, "\n"), err
}

// parallel calls fn concurrently for each index below n, and returns the errors by index. Servers
// are polled concurrently because those in a lost data center only time out.
func parallel(n int, fn func(i int) error) []error {
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { errs[i] = fn(i) })
	}
	all.Wait()
	return errs
}
