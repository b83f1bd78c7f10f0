package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// acquire takes the turn for an operator's command, interrupting the background round if necessary.
// op describes the command, and redis is set if it belongs to IMPORT rather than STANDBY. The
// caller must call release.
func (m *Importer) acquire(ctx context.Context, op string, redis bool) (release func(), err error) {
	if !m.cfg.Log.IsMaster() {
		return nil, m.cfg.Cluster.NotMaster(op)
	}
	if interrupt := m.interrupt.Load(); interrupt != nil {
		(*interrupt)()
	}
	select {
	case m.turn <- struct{}{}:
	case <-time.After(adminTimeout):
		return nil, errors.New("another import or standby operation is in progress")
	}
	release = func() { <-m.turn; wake.Notify(m.wake) }
	s, _, err := m.step(ctx, primacy.Abandon{}, nil)
	if err == nil && s.Peer.Kind != primacy.None && s.Peer.Kind.IsRedis() != redis {
		err = m.explain(primacy.ErrPaired)
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// command executes a command that consists of a single event, and returns the previous state.
func (m *Importer) command(ctx context.Context, op string, redis bool, e primacy.Event) (prev *primacy.State, err error) {
	release, err := m.acquire(ctx, op, redis)
	if err != nil {
		return nil, err
	}
	defer release()
	prev = m.state()
	_, _, err = m.step(ctx, e, nil)
	return prev, m.explain(err)
}

// mayFollow sets e.Discard, and returns the error that the state machine would return for e.
func (m *Importer) mayFollow(e *primacy.Follow, o adminapi.Options) error {
	s, empty := m.state(), true
	for _, db := range m.cfg.Store.Stats(m.cfg.Log.Now()).Databases {
		empty = empty && db.Keys == 0
	}
	e.Discard = o.Discard || empty && !s.Replicating()
	_, _, err := primacy.Step(*s, *e)
	switch {
	case s.Phase == primacy.Standalone && !empty:
		return resp.ErrImportNotEmpty
	case s.Replicating() && errors.Is(err, primacy.ErrUnreplicated):
		return fmt.Errorf("this cluster is already replicating from %s. To copy all keys again, add --discard (DISCARD)", s.Peer.Addr)
	case err == nil && !e.Discard && m.progress().Halted != "":
		err = primacy.ErrUnreplicated
	}
	return m.explain(err)
}

// follow starts replicating, and returns the findings of the first preflight check as a warning.
func (m *Importer) follow(ctx context.Context, c *contact, e primacy.Follow, progress *store.Import) (warning string, err error) {
	if progress.Findings, err = m.check(ctx, c.master); err != nil {
		return "", fmt.Errorf("the preflight check failed: %w", err)
	}
	m.checked = m.cfg.Clock.Boot()
	if _, _, err := m.step(ctx, e, progress); err != nil || progress.Findings == "" {
		return "", m.explain(err)
	}
	return "the preflight check found problems: " + strings.ReplaceAll(progress.Findings, "\n", " "), nil
}

// takeOver makes this cluster the primary in place of a Redis peer or of a Holdfast peer.
func (m *Importer) takeOver(ctx context.Context, o adminapi.Options, redis bool) (warning string, err error) {
	release, err := m.acquire(ctx, "take over", redis)
	if err != nil {
		return "", err
	}
	defer release()
	if s := m.state(); s.Peer.Kind == primacy.None || s.HoldsEpoch {
		return "", m.explain(primacy.ErrPhase)
	}
	ctx = context.WithoutCancel(ctx) // the outcome must not depend on the operator's connection
	c := m.awaitPeer(ctx)
	defer c.close()
	e := primacy.Promote{Reach: c.reach, Paired: c.paired, Active: c.active, Halted: m.progress().Halted != "", AcceptLoss: o.AcceptLoss}
	if err := m.prepare(ctx, c, e, o); err != nil {
		return "", err
	}
	s, _, err := m.step(ctx, e, nil)
	if err != nil {
		return "", m.explain(err)
	}
	if s.Phase == primacy.Promoting {
		if err := m.completePromotion(ctx); err != nil {
			return "", err
		}
	} else if !redis {
		return "the old primary has not been fenced yet and will accept writes if it is still running; see \"holdfast status\"", nil
	}
	last := m.round(ctx)
	defer last.close()
	switch {
	case !redis:
		return "", nil
	case last.err != nil:
		return "Redis may still be serving clients; this cluster keeps trying to fence it: " + oneLine(last.err), nil
	}
	return strings.Join(last.redis.warnings, "; "), nil
}

// LostAfter is how long the peer must stay unreachable before it counts as lost, which allows a
// forced promotion. It is longer than an election.
const LostAfter = 3 * time.Second

// awaitPeer executes rounds until the peer's master responds or counts as lost.
func (m *Importer) awaitPeer(ctx context.Context) *contact {
	for deadline := m.cfg.Clock.Boot() + LostAfter; ; {
		c := m.round(ctx)
		if c.reach == primacy.Reached || m.cfg.Clock.Boot() >= deadline || m.state().Peer.Kind == primacy.None {
			return c
		}
		c.close()
		clock.Sleep(ctx, pollInterval/4)
	}
}

// prepare checks everything that can be checked before the peer is fenced, and lets replication
// catch up so that writes are blocked only briefly.
func (m *Importer) prepare(ctx context.Context, c *contact, e primacy.Promote, o adminapi.Options) error {
	s := m.state()
	next, _, err := primacy.Step(*s, e)
	switch {
	case errors.Is(err, primacy.ErrPeerDenied):
		return fmt.Errorf("%w (%w). Correct masteruser and masterauth on this cluster's nodes, or shut down the peer", err, c.err)
	case err != nil && !errors.Is(err, primacy.ErrLoss):
		return m.explain(err)
	}
	if c.master != nil && s.Replicating() {
		m.preflight(ctx, c.master)
	}
	if findings := m.progress().Findings; findings != "" && !o.IgnorePreflight {
		return fmt.Errorf("the preflight check found problems: %s Fix them, or add --ignore-preflight (IGNOREPREFLIGHT)",
			strings.ReplaceAll(findings, "\n", " "))
	}
	if err != nil || next.Forced {
		if err := m.checkLoss(c, o); err != nil {
			return err
		}
	}
	if c.redis != nil {
		if err := m.prepareCutover(ctx, c, o); err != nil {
			return err
		}
	}
	if next.Forced || !s.Peer.Kind.Streams() {
		return nil
	}
	return m.catchUp(ctx, c.master)
}

// checkLoss returns an error unless the operator accepts the possible loss of a forced promotion.
func (m *Importer) checkLoss(c *contact, o adminapi.Options) error {
	why := "the peer cannot be drained, because it is not paired with this cluster or does not accept writes"
	if c.master == nil {
		why = "the peer is unreachable (" + oneLine(c.err) + ")"
	} else if halted := m.progress().Halted; halted != "" {
		why = "replication has halted (" + halted + ")"
	}
	complete := m.progress().CompleteUntil
	switch {
	case c.redis != nil && o.AcceptLoss:
		return nil
	case c.redis != nil:
		return fmt.Errorf("%s, and %s. To cut over anyway, add --accept-loss (ACCEPTLOSS)", why, m.describeLoss())
	case complete == 0:
		return fmt.Errorf("%s, and %s. To use its keys anyway, run \"holdfast standby stop\", \"holdfast standby dissolve\" "+
			"and \"holdfast standby unfence --accept-loss\"", why, m.describeLoss())
	case !o.AcceptLoss || complete < o.Since:
		return resp.Error(fmt.Sprintf("NOSOURCE %s, and %s. To promote this cluster anyway, send STANDBY PROMOTE SINCE %s",
			why, m.describeLoss(), clock.FormatMilli(complete)))
	}
	return nil
}

// completePromotion fences and drains the peer. If that fails, the peer remains the primary.
func (m *Importer) completePromotion(ctx context.Context) error {
	c := m.round(ctx)
	c.close()
	// Committing Abandon also invalidates a Completed entry that is still in doubt.
	s, _, err := m.step(ctx, primacy.Abandon{}, nil)
	failure := cmp.Or(c.err, errors.New("the peer did not confirm the new epoch"))
	switch {
	case err != nil:
		return fmt.Errorf("the outcome is unknown; check \"holdfast status\" once the cluster has a master: %w", err)
	case s.Phase == primacy.Primary:
		return nil
	case s.Replicating():
		c = m.round(ctx)
		c.close()
	}
	switch s := m.state(); {
	case s.Phase == primacy.Fenced:
		return fmt.Errorf("this cluster was fenced because %s", s.Reason)
	case c.err != nil:
		return fmt.Errorf("the switchover failed, and the source may reject writes until it can be reached again: %w", failure)
	}
	return fmt.Errorf("the switchover failed, and the source accepts writes again: %w", failure)
}

// Follow implements STANDBY START.
func (m *Importer) Follow(ctx context.Context, from []string, o adminapi.Options) (warning string, err error) {
	release, err := m.acquire(ctx, "start a standby", false)
	if err != nil {
		return "", err
	}
	defer release()
	ports := m.pollSentinels(ctx, primacy.Peer{Nodes: primacy.ListOf(from...)})
	defer ports.close()
	if master := ports.majority(); master != "" { // the addresses are Sentinel ports
		from = []string{master}
	}
	c := m.exchanger.poll(ctx, primacy.Peer{Kind: primacy.Holdfast, Addr: from[0], Nodes: primacy.ListOf(from...)})
	defer c.close()
	if c.err != nil {
		return "", fmt.Errorf("cannot replicate from the primary cluster: %w", c.err)
	}
	if err := checkAdvertised(c.peer.Addr, c.answer.Nodes, m.members()); err != nil {
		return "", err
	}
	if _, _, err := m.step(ctx, c.event, nil); err != nil {
		return "", err
	}
	paired := c.answer.Peer == m.cfg.Cluster.ID()
	follow := primacy.Follow{
		Peer: c.peer, Epoch: c.answer.Epoch, Writable: c.answer.Writable, Paired: paired, Taken: !paired && c.answer.Peer != "",
	}
	if err := m.mayFollow(&follow, o); err != nil {
		return "", err
	}
	next := &store.Import{Copying: true}
	if old := m.progress(); !follow.Discard { // only the changes since the clusters were equal are needed
		next.CompleteUntil, next.Mark = old.CompleteUntil, old.Mark
		if old.ReplicationID == "" {
			next.Mark = cmp.Or(old.Mark, c.answer.Mark)
		}
	}
	if warning, err = m.follow(ctx, c, follow, next); err != nil {
		return "", err
	}
	m.round(ctx).close() // register with the primary before replying
	return warning, nil
}

// Promote implements STANDBY PROMOTE.
func (m *Importer) Promote(ctx context.Context, o adminapi.Options) (warning string, err error) {
	return m.takeOver(ctx, o, false)
}

// Stop implements STANDBY STOP.
func (m *Importer) Stop(ctx context.Context) error {
	_, err := m.command(ctx, "stop a standby", false, primacy.Stop{})
	return err
}

// Dissolve implements STANDBY DISSOLVE.
func (m *Importer) Dissolve(ctx context.Context) (warning string, err error) {
	prev, err := m.command(ctx, "dissolve a pair", false, primacy.Dissolve{})
	if err == nil && prev.Phase == primacy.Primary && !prev.Confirmed {
		warning = "the old primary at " + prev.Peer.Addr + " was never fenced; make sure that it is not started again"
	}
	return warning, err
}

// Fence implements STANDBY FENCE.
func (m *Importer) Fence(ctx context.Context) error {
	_, err := m.command(ctx, "fence the cluster", false, primacy.Fence{})
	return err
}

// Unfence implements STANDBY UNFENCE.
func (m *Importer) Unfence(ctx context.Context, o adminapi.Options) error {
	in := m.exchanger.recent()
	active := in != nil && in.Writable && in.Peer == m.cfg.Cluster.ID()
	_, err := m.command(ctx, "unfence the cluster", false, primacy.Unfence{Active: active, AcceptLoss: o.AcceptLoss})
	if errors.Is(err, primacy.ErrLoss) {
		return fmt.Errorf("this cluster is fenced because %s, so its data may be stale. Make sure that no other cluster "+
			"or Redis server has taken over, and repeat the command with --accept-loss (ACCEPTLOSS)", m.state().Reason)
	}
	return err
}
