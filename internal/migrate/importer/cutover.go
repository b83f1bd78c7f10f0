package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// The cut-over makes the cluster take the writes in place of the Redis. At no moment both do:
//
//  1. The log records which servers will be fenced. From then on, every master knows that it must
//     lift those fences if the cutover does not complete; see fences.go.
//  2. The old replicas that the Sentinels could promote are fenced.
//  3. The source pauses writes for a few seconds (CLIENT PAUSE) and rejects them afterward. Its
//     stream then grows only by pings and expirations.
//  4. Once the entire stream is applied here, the log records that the cluster has taken over.
//  5. The old Sentinels, if the import used them, are told about the new master, and the clients of
//     the old servers are disconnected.
//
// docs/adr/0050-cutover.md says what a kill leaves between any two of these steps.

const (
	// pauseFor is how long the Redis holds up writes. The cluster must have taken over within
	// cutoverTimeout, so that clients notice a pause and no error.
	pauseFor       = 4 * time.Second
	cutoverTimeout = 3 * time.Second
	// adminTimeout is for the requests to a Redis around a cut-over.
	adminTimeout = 5 * time.Second
)

// oldServer is a server of the old installation during a cut-over.
type oldServer struct {
	*psyncclient.Client
	before fence
}

// Cutover fences the source and starts accepting writes. If it fails, the source accepts writes
// again; for a source that streams its changes, this takes at most cutoverTimeout.
func (m *Importer) Cutover(ctx context.Context, say adminapi.CutoverOptions) error {
	if !m.cfg.Cluster.IsMaster() {
		return m.cfg.Cluster.NotMaster("cut over")
	}
	ctx = context.WithoutCancel(ctx) // it ends whatever the client does
	soon, cancel := context.WithTimeout(ctx, adminTimeout+cutoverTimeout)
	defer cancel()
	pass, err := m.turn(soon)
	if err != nil {
		return err
	}
	defer pass()
	now := m.cfg.Store.Import()
	switch {
	case now.IsStandby():
		return errIsStandby
	case say.AcceptLoss:
		return m.forceCutover(soon, now)
	case now != nil && now.Mode != store.ImportStream:
		return m.cutoverScanned(ctx, now, say.Stopped)
	case say.Stopped:
		return errors.New("the cluster has every change at once: applications need not be stopped")
	}
	c := cutover{m}
	if err := c.mayCutOver(now); err != nil {
		return err
	}
	old, err := c.holdAll(soon, now)
	defer closeAll(old)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err = c.noteFences(soon, old); err == nil {
		err = c.take(soon, old)
	}
	return m.endCutover(ctx, err)
}

// endCutover tells everybody that the cluster has taken over, or takes a cut-over back that has
// failed.
func (m *Importer) endCutover(ctx context.Context, failed error) error {
	if failed != nil {
		return m.takeBack(ctx, failed)
	}
	now := m.cfg.Store.Import()
	m.disconnect()
	m.logImport("the cluster has taken over from a Redis", now)
	if err := m.release(ctx, now); err != nil {
		m.report(err) // run tries again
	}
	return nil
}

// cutover are the steps of one.
type cutover struct{ *Importer }

// noteFences has the log say that a cut-over begins, and which servers will refuse writes.
func (m cutover) noteFences(ctx context.Context, old []oldServer) error {
	return m.change(ctx, func(now *store.Import) error {
		list := slices.Clone(now.Fence)
		for _, s := range old {
			if !isFenced(now, s.before.Addr) { // otherwise it is still as an earlier cut-over has left it
				list = append(list, s.before)
			}
		}
		return beginCutover(now, list)
	})
}

// beginCutover notes in the record of an import that a cut-over begins, and which servers will
// refuse writes. If it fails, the import goes on where it was. So all keys must be here: the source
// may have begun to send them again.
func beginCutover(now *store.Import, list []fence) error {
	if now.Phase != store.ImportFollowing {
		return errIncomplete
	}
	now.Phase, now.Fence = store.ImportFenced, list
	return nil
}

func closeAll(old []oldServer) {
	for _, s := range old {
		_ = s.Close()
	}
}

// holdAll connects to the Redis and to the replicas that Sentinels could make the master. The
// caller closes the connections, also after an error.
func (m cutover) holdAll(ctx context.Context, now *store.Import) (old []oldServer, err error) {
	addrs := []string{now.Source}
	switch {
	case now.Mode == store.ImportCluster:
		nodes, err := m.clusterNodes(ctx, now.Source)
		if err != nil {
			return nil, err
		}
		addrs = append(nodes.masters, nodes.replicas...)
	case now.Name != "":
		others, err := m.replicas(ctx, now)
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, others...)
	}
	for _, addr := range addrs {
		c, err := m.hold(ctx, addr)
		if err != nil {
			return old, fmt.Errorf("the Redis at %s cannot be asked: %w", addr, err)
		}
		old = append(old, oldServer{Client: c})
		if old[len(old)-1].before, err = readFence(ctx, c, addr); err != nil {
			return old, err
		}
	}
	if now.Mode != store.ImportCluster {
		if _, err := old[0].End(ctx); err != nil { // an operator may have made another one the master
			return old, fmt.Errorf("the Redis at %s: %w", now.Source, err)
		}
	}
	switch watched, err := hasClient(ctx, old[0].Client, sentinelName); {
	case err != nil:
		return old, err
	case watched && now.Name == "":
		return old, errors.New("the Redis is watched by Sentinels, which would make another one the master; stop them first, or begin the import with --from-sentinel")
	}
	return old, nil
}

// mayCutOver returns why there can be no cut-over now. If the Redis cannot be reached, it says what
// a cut-over without it would cost.
func (m cutover) mayCutOver(now *store.Import) error {
	switch {
	case now == nil, now.Phase == store.ImportAborted:
		return errNoImport
	case now.Phase >= store.ImportTakenOver:
		return errTaken
	case now.Phase == store.ImportStopped:
		return fmt.Errorf("the import has stopped: %s", now.StopReason)
	}
	if trouble := m.trouble.Load(); trouble != nil {
		wait := ""
		if now.Name != "" {
			wait = "; wait until its Sentinels have made another one the master"
		}
		return fmt.Errorf("there is no connection to the Redis: %s%s; %s. To take over without it, "+
			"repeat the command with ACCEPTLOSS (--accept-loss)", *trouble, wait, m.missing(now))
	}
	if now.Phase != store.ImportFollowing {
		return fmt.Errorf("%w: see IMPORT STATUS", errIncomplete)
	}
	return nil
}

// sentinelName is how the names of connections of Sentinels begin, as CLIENT LIST shows them.
const sentinelName = "sentinel-"

// hasClient reports whether the Redis has clients whose name begins like this.
func hasClient(ctx context.Context, c *psyncclient.Client, name string) (bool, error) {
	list, err := c.Do(ctx, "CLIENT", "LIST")
	return strings.Contains(string(list.Bytes()), " name="+name), err
}

// take fences the old servers, waits for the rest of the stream, and makes the cluster take the
// writes.
func (m cutover) take(ctx context.Context, old []oldServer) error {
	ctx, cancel := context.WithTimeout(ctx, cutoverTimeout)
	defer cancel()
	for _, s := range old[1:] {
		if _, err := setFence(ctx, s.Client, closedFence(s.before.Addr)); err != nil {
			return err
		}
	}
	c := old[0]
	if _, err := c.Do(ctx, "CLIENT", "PAUSE", strconv.FormatInt(pauseFor.Milliseconds(), 10), "WRITE"); err != nil {
		return err
	}
	if _, err := m.awaitAll(ctx, c.Client); err != nil { // before the fence, so that clients see no error if there is much
		return err
	}
	if _, err := setFence(ctx, c.Client, closedFence(c.before.Addr)); err != nil {
		return err
	}
	if _, err := m.awaitAll(ctx, c.Client); err != nil {
		return err
	}
	now := m.cfg.Store.Import()
	if source, err := m.locate(ctx, now); err != nil || source != now.Source {
		return cmp.Or(err, errors.New("another Redis has become the master"))
	}
	return m.change(ctx, func(now *store.Import) error {
		if now.Phase != store.ImportFenced {
			return errImportEnded
		}
		now.Phase = store.ImportTakenOver
		return nil
	})
}

// awaitAll waits until everything is applied that the Redis has sent until now, and returns the
// offset after that.
func (m *Importer) awaitAll(ctx context.Context, c *psyncclient.Client) (end psyncclient.Position, err error) {
	if end, err = c.End(ctx); err != nil {
		return end, err
	}
	if now := m.cfg.Store.Import(); now == nil || now.ReplicationID != end.History {
		return end, errors.New("the Redis at this address is another one than before, or has been restarted")
	}
	if err := m.awaitOffset(ctx, end.Offset); err != nil {
		return end, fmt.Errorf("the cluster did not catch up with the Redis in time: %w", err)
	}
	return end, nil
}

// takeBack ends a cut-over that has failed with an error. It returns nil if the cluster has taken
// over after all.
func (m *Importer) takeBack(ctx context.Context, failed error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), adminTimeout)
	defer cancel()
	switch err := m.unfence(ctx); {
	case err == nil:
		return fmt.Errorf("the source takes writes again, because the cut-over has failed: %w", failed)
	case errors.Is(err, errTaken):
		m.disconnect() // run goes on with the clients of the old servers
		return nil
	default:
		wake.Notify(m.fenced) // ReconcileFences goes on with it, here or on the next master
		return fmt.Errorf("the cut-over has failed (%w), and the source may refuse writes until it can be reached again: %w", failed, err)
	}
}

// release closes the clients of the old servers, which the cluster has taken over from. These are
// fenced once more: they may have been started again since.
func (m *Importer) release(ctx context.Context, now *store.Import) error {
	m.releasing.Lock() // the connections of this node are clients there, too
	defer m.releasing.Unlock()
	if current := m.cfg.Store.Import(); current != nil && current.Phase == store.ImportDone {
		return nil
	}
	if now.IsStandby() {
		return standby{m}.tell(ctx, now)
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	if err := m.inform(ctx, now); err != nil { // also if the Redis has ended: no old replica may become master
		return err
	}
	for _, f := range now.Fence {
		if f.Cluster != "" { // it belongs to an earlier standby
			continue
		}
		switch err := m.retire(ctx, f.Addr); {
		case err == nil:
		case f.Addr == now.Source || now.Mode == store.ImportCluster:
			return fmt.Errorf("the old Redis at %s: %w", f.Addr, err)
		default:
			m.cfg.Logger.Warn("an old replica may still serve reads: stop it", "addr", f.Addr, "err", err)
		}
	}
	return m.finish(ctx, now)
}

// retire has an old server refuse writes for good, and closes its clients.
func (o otherServers) retire(ctx context.Context, addr string) error {
	c, err := o.server(addr).Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	kept, err := setFence(ctx, c, closedFence(addr))
	if err != nil {
		return err
	}
	for _, kind := range []string{"normal", "pubsub"} {
		if _, err := c.Do(ctx, "CLIENT", "KILL", "TYPE", kind); err != nil {
			return err
		}
	}
	if err := unpause(ctx, c); err != nil {
		return err
	}
	if kept != nil {
		o.cfg.Logger.Warn("a Redis that was taken over will accept writes again if it is restarted: it cannot write its configuration file", "addr", addr, "err", kept)
	}
	return nil
}
