package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// A server of the old installation refuses writes while it has too few replicas. A cut-over sets
// that number so high that none has enough: at the Redis that is the master, and at those that its
// Sentinels could make the master meanwhile. The log names these servers before the first of them
// is changed. If the cluster does not take over, its master has each of them take writes again, as
// soon as it can be reached, however long that takes, also if another node is master then.

// Directives of Redis, as those before 5.0 call them. Later ones know these names, too.
const (
	fenceReplicas = "min-slaves-to-write"
	fenceLag      = "min-slaves-max-lag"
)

// fence is a server that may refuse writes, and its settings before the cut-over.
type fence = store.FencedServer

// fenceOf is the fence of another cluster, as it is now.
func fenceOf(c *otherCluster) fence {
	return fence{Addr: strings.Join(someNodes(c.nodes), ","), Cluster: c.id, Number: c.fence}
}

// someNodes are the last few of a list of addresses.
func someNodes(nodes []string) []string {
	const limit = 5
	return nodes[max(0, len(nodes)-limit):]
}

// remedy is what an operator sends to the server, so that it takes writes again.
func remedy(f fence) string {
	if f.Cluster != "" {
		return "STANDBY UNFENCE"
	}
	return "CONFIG SET " + fenceReplicas + " " + f.Replicas
}

// closedReplicas is the min-slaves-to-write with which a Redis refuses writes: none has so many.
const closedReplicas = "1000"

// closedFence are the settings with which a Redis refuses writes.
func closedFence(addr string) fence { return fence{Addr: addr, Replicas: closedReplicas, Lag: "10"} }

// without returns a copy of list without the elements for which drop is true. The slices of a
// store.Import must not be changed in place.
func without[T any](list []T, drop func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), drop)
}

// isFenced reports whether a server may refuse writes because of a cut-over.
func isFenced(now *store.Import, addr string) bool {
	return slices.ContainsFunc(now.Fence, func(f fence) bool { return f.Addr == addr })
}

// isOpen reports whether servers that may refuse writes are to take them again. During a cut-over
// that is so when the master that has begun it is master no more.
func isOpen(now *store.Import) bool {
	return now != nil && now.Phase == store.ImportFenced || len(openFences(now)) > 0
}

// openFences are the servers that may refuse writes, and are to take them again unless a cut-over
// in flight ends well.
func openFences(now *store.Import) []fence {
	switch {
	case now == nil:
		return nil
	case now.Phase == store.ImportTakenOver, now.Phase == store.ImportDone:
		return leftFences(now.Fence, now.Cluster)
	}
	return now.Fence
}

// leftFences are those of a list that do not belong to a cluster, or to a Redis if that is "".
// Earlier cut-overs there have failed, and they could not be reached since. They hold nothing up.
func leftFences(list []fence, cluster string) []fence {
	return without(list, func(f fence) bool { return f.Cluster == cluster })
}

// mayRefuse reports whether the current source may refuse writes because of a cut-over that has not
// ended.
func mayRefuse(now *store.Import) bool {
	return now.Phase == store.ImportFenced || slices.ContainsFunc(now.Fence, func(f fence) bool { return f.Cluster == now.Cluster })
}

// remedies say how an operator has servers take writes again.
func remedies(list []fence) string {
	words := make([]string, len(list))
	for i, f := range list {
		words[i] = fmt.Sprintf("at %s, send %s", f.Addr, remedy(f))
	}
	return strings.Join(words, "; ")
}

// readFence is how a server is set now.
func readFence(ctx context.Context, c *psyncclient.Client, addr string) (f fence, err error) {
	f.Addr = addr
	if f.Replicas, err = c.Setting(ctx, fenceReplicas); err != nil {
		return f, err
	}
	f.Lag, err = c.Setting(ctx, fenceLag)
	if f.Replicas == closedReplicas { // left by a cluster that no longer exists
		f.Replicas = "0"
	}
	return f, err
}

// setFence sets a server as f says. kept is an error if the server forgets that when it is
// restarted.
func setFence(ctx context.Context, c *psyncclient.Client, f fence) (kept, err error) {
	if _, err := c.Do(ctx, "CONFIG", "SET", fenceLag, f.Lag); err != nil { // 0 would switch the other one off
		return nil, err
	}
	if _, err := c.Do(ctx, "CONFIG", "SET", fenceReplicas, f.Replicas); err != nil {
		return nil, err
	}
	_, kept = c.Do(ctx, "CONFIG", "REWRITE")
	return kept, ctx.Err()
}

// errScripts is why a Redis may take writes although it has a fence.
const errScripts = resp.Error("its clients use scripts, and before Redis 7.0 these write nevertheless")

// fenceHolds returns errScripts if a fence does not keep all clients of a server from writing.
func fenceHolds(ctx context.Context, c *psyncclient.Client) error {
	about, err := c.Info(ctx, "server")
	if err != nil || majorVersion(about) >= 7 {
		return err
	}
	calls, err := c.Info(ctx, "commandstats")
	if calls["cmdstat_eval"] != "" || calls["cmdstat_evalsha"] != "" {
		return errScripts
	}
	return err
}

// majorVersion is the first number of the version in a section of INFO, 0 if there is none.
func majorVersion(about map[string]string) int {
	first, _, _ := strings.Cut(about["redis_version"], ".")
	n, _ := strconv.Atoi(first)
	return n
}

// unpause ends CLIENT PAUSE. Redis before 6.2 lacks the command, and is never paused.
func unpause(ctx context.Context, c *psyncclient.Client) error {
	if _, err := c.Do(ctx, "CLIENT", "UNPAUSE"); err != nil && !psyncclient.IsReply(err) {
		return err
	}
	return nil
}

// cutterName is the name of connections by which masters of this cluster set fences, as CLIENT LIST
// shows it.
const cutterName = "holdfast-cutover"

// hold connects to a server of the old installation to set its fence. Earlier connections for that
// are closed: they belong to masters that may have hung, and could undo what this one does.
func (o otherServers) hold(ctx context.Context, addr string) (*psyncclient.Client, error) {
	c, err := o.server(addr).Connect(ctx)
	if err != nil {
		return nil, err
	}
	if _, err = c.Do(ctx, "CLIENT", "SETNAME", cutterName); err == nil {
		err = closeCutters(ctx, c)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// closeCutters closes the other connections that hold has made.
func closeCutters(ctx context.Context, c *psyncclient.Client) error {
	list, err := c.Do(ctx, "CLIENT", "LIST")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(list.Bytes())) {
		id, _, _ := strings.Cut(strings.TrimPrefix(line, "id="), " ")
		if !strings.Contains(line, " name="+cutterName+" ") {
			continue
		}
		if _, err := c.Do(ctx, "CLIENT", "KILL", "ID", id); err != nil { // a Redis never closes the one that asks
			return err
		}
	}
	return nil
}

// unfence ends a cut-over, if one has begun, and has the servers of the source take writes again.
// The log says first that the cut-over is over: from then on no entry that is still on its way can
// make the cluster take over. The caller has the turn.
func (m *Importer) unfence(ctx context.Context) error {
	now := m.cfg.Store.Import()
	if now != nil && now.Phase == store.ImportFenced {
		err := m.change(ctx, func(now *store.Import) error {
			if now.Phase == store.ImportFenced {
				now.Phase = store.ImportFollowing
			}
			return nil
		})
		if err != nil {
			return err
		}
		now = m.cfg.Store.Import()
	}
	switch {
	case now == nil:
		return errNoImport
	case now.Phase == store.ImportTakenOver, now.Phase == store.ImportDone:
		return errTaken
	}
	return m.free(ctx, without(now.Fence, func(f fence) bool { return f.Cluster != now.Cluster }))
}

// free has servers take writes again.
func (m *Importer) free(ctx context.Context, list []fence) error {
	var errs []error
	for _, f := range list {
		if err := m.freeOne(ctx, f); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", f.Addr, err))
		}
	}
	return errors.Join(errs...)
}

// freeOne has one server take writes again, and notes that.
func (m *Importer) freeOne(ctx context.Context, f fence) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	open := m.reopen
	if f.Cluster != "" {
		open = standby{m}.reopen
	}
	if err := open(ctx, f); err != nil {
		return err
	}
	return m.replace(ctx, func(now *store.Import) (*store.Import, error) {
		if !slices.Contains(openFences(now), f) {
			return nil, errImportEnded
		}
		next := *now
		next.Fence = without(now.Fence, func(other fence) bool { return other == f })
		if next.IsOver() {
			return nil, nil //nolint:nilnil // no import is a value of its own
		}
		return &next, nil
	})
}

// reopen has a Redis take writes as before.
func (m *Importer) reopen(ctx context.Context, f fence) error {
	c, err := m.hold(ctx, f.Addr)
	if err != nil {
		return err
	}
	defer c.Close()
	// This node may have hung, and another one be master since. One that comes later closes this
	// connection before it sets a fence.
	if err := m.confirm(ctx); err != nil {
		return err
	}
	if _, err := setFence(ctx, c, f); err != nil {
		return err
	}
	return unpause(ctx, c)
}

// ReconcileFences lifts the fences that failed cutovers and promotions have left on other servers,
// until ctx is canceled.
func (m *Importer) ReconcileFences(ctx context.Context) error {
	said := ""
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.fenced:
		}
		pass, err := m.turn(ctx)
		if err != nil {
			return nil //nolint:nilerr // ctx has ended
		}
		if now := m.cfg.Store.Import(); isOpen(now) && m.cfg.Cluster.IsMaster() {
			err = m.unfence(ctx)
			if errors.Is(err, errTaken) {
				err = nil
			}
			err = errors.Join(err, m.free(ctx, leftFences(openFences(now), now.Cluster)))
		}
		pass()
		if err == nil {
			said = ""
			continue
		}
		if text := err.Error(); text != said && ctx.Err() == nil {
			said = text
			m.cfg.Logger.Warn("a server may refuse writes after a cut-over that has failed, until it can be reached", "err", err)
		}
		clock.Sleep(ctx, importRetry)
		wake.Notify(m.fenced)
	}
}

// turn waits until nobody else changes the old installation. The caller calls pass afterwards.
func (m *Importer) turn(ctx context.Context) (pass func(), err error) {
	select {
	case m.cutoverTurn <- struct{}{}:
		return func() { <-m.cutoverTurn }, nil
	case <-ctx.Done():
		return nil, errors.New("a cutover is in progress")
	}
}
