package importer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/store"
)

// missing says what a cluster lacks that takes over without asking the Redis.
func (m *Importer) missing(now *store.Import) string {
	if now.CompleteUntil == 0 {
		return fmt.Sprintf("the cluster has %d keys of it, and not all", now.Keys)
	}
	age := (m.cfg.Log.Now()-max(now.CompleteUntil, m.complete.Load()))/1000 + 1
	mixed := ""
	if now.Phase == store.ImportCopying {
		mixed = ", and some keys are newer than others, because all were being copied again"
	}
	return fmt.Sprintf("what it has done in the last %d s may be missing here%s", age, mixed)
}

// forceCutover makes the cluster take the writes though the Redis cannot be reached. If it runs
// nevertheless, it is fenced and its clients are closed as soon as it can be reached.
func (m *Importer) forceCutover(ctx context.Context, now *store.Import) error {
	switch {
	case now == nil, now.Phase == store.ImportAborted:
		return errNoImport
	case !now.IsFollowing():
		return errTaken
	}
	source, err := m.locate(ctx, now)
	if err != nil {
		source = now.Source // of which it cannot be asked who is the master
	}
	if m.answers(ctx, source) {
		return fmt.Errorf("the Redis at %s can be reached: nothing need be lost", source)
	}
	if now.Name != "" {
		if others, err := m.replicas(ctx, now); err == nil && len(others) > 0 {
			return fmt.Errorf("the Sentinels can make another Redis the master, and lose less: %s", strings.Join(others, " "))
		}
	}
	lost := m.missing(now)
	leftovers := m.leftovers()
	err = m.change(ctx, func(now *store.Import) error {
		if !now.IsFollowing() {
			return errTaken
		}
		if !isFenced(now, now.Source) {
			now.Fence = append(slices.Clip(now.Fence), fence{Addr: now.Source, Replicas: "0", Lag: "10"})
		}
		now.Phase = store.ImportTakenOver
		return nil
	}, leftovers...)
	if err != nil {
		return err
	}
	m.cfg.Logger.Warn("the cluster has taken over from a Redis that cannot be reached", "redis", now.Source, "lost", lost)
	m.disconnect()
	m.Refresh()
	return nil
}

// leftovers ends the current connection, and removes what was gathered there and will never be
// complete.
func (m *Importer) leftovers() []command.Effect {
	m.disconnect()
	m.writing.Lock() // what is on its way
	defer m.writing.Unlock()
	list := make([]command.Effect, m.cfg.Settings.Config().Databases)
	for db := range list {
		names := [][]byte{[]byte("DEL"), gathered}
		m.cfg.Store.View(0, db, func(r *store.Reader) {
			for n := 0; r.Peek(gatheredAs(n)) != nil; n++ {
				names = append(names, gatheredAs(n))
			}
		})
		list[db] = command.Effect{DB: db, Args: names}
	}
	return list
}

// answers reports whether a server replies, with an error or without.
func (o otherServers) answers(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, sentinelTimeout)
	defer cancel()
	c, err := o.server(addr).Connect(ctx)
	if err != nil {
		return psyncclient.IsReply(err)
	}
	defer c.Close()
	_, err = c.Do(ctx, "PING")
	return err == nil || psyncclient.IsReply(err)
}

// cutoverScanned makes the cluster take over from a Redis whose keys are read again and again.
// Nobody may write there during the last pass. If the Redis cannot refuse writes, the operator says
// that nobody does.
func (m *Importer) cutoverScanned(ctx context.Context, now *store.Import, stopped bool) error {
	c := cutover{m}
	if err := c.mayCutOver(now); err != nil {
		return err
	}
	soon, cancel := context.WithTimeout(ctx, adminTimeout+cutoverTimeout)
	defer cancel()
	old, err := c.holdAll(soon, now)
	defer closeAll(old)
	for _, s := range old {
		if err == nil && !stopped {
			err = fenceHolds(soon, s.Client)
		}
	}
	switch {
	case err == nil:
	case !psyncclient.IsReply(err):
		return fmt.Errorf("nothing was changed: %w", err)
	case !stopped:
		return fmt.Errorf("nothing was changed: this Redis cannot be made to refuse writes (%w); "+
			"stop all applications for about %v, and repeat the command with STOPPED (--stopped)", err, m.passTakes())
	default:
		old = nil
	}
	if err := c.noteFences(soon, old); err != nil {
		return m.endCutover(ctx, err)
	}
	for _, s := range old {
		if _, err := setFence(soon, s.Client, closedFence(s.before.Addr)); err != nil {
			return m.endCutover(ctx, err)
		}
	}
	last := make(lastPass, 1)
	m.last.Store(&last)
	defer m.last.Store(nil)
	m.disconnect() // the next pass is the last one
	return m.endCutover(ctx, m.await(last))
}

// standstill is how long the last pass may scan no key, because a server hangs or this node is
// short of memory. Nobody can write meanwhile.
const standstill = 15 * time.Second

// await waits for the last pass.
func (m *Importer) await(last lastPass) error {
	for seen := m.keysScanned.Load(); ; {
		select {
		case err := <-last:
			return err
		case <-time.After(standstill):
		}
		now := m.keysScanned.Load()
		if now == seen {
			m.disconnect()
			return fmt.Errorf("no key could be read for %v", standstill)
		}
		seen = now
	}
}

// passTakes is how long the last pass has taken, in whole seconds.
func (m *Importer) passTakes() time.Duration {
	return time.Duration(m.lastTook.Load()).Truncate(time.Second) + time.Second
}
