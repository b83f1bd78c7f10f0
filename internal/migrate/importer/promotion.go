package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// A promotion is a cut-over whose source can be fenced by one entry of its own log:
//
//  1. The local log records that the other cluster will be fenced, so that every master knows that
//     it must lift the fence if the promotion does not complete.
//  2. The fence is in the log there: no master of that cluster takes writes from then on.
//  3. When all of its stream is applied here, the log says that this cluster has taken over.
//  4. The fence gets the name of the state that both have now. So the way back is short.
//
// If the other cluster does not answer, an operator can do the last step alone. Then this cluster
// tells the other one until it has heard.

const (
	// promoteTimeout is for a whole promotion.
	promoteTimeout = 12 * time.Second
	// silentFor is how long no master must answer until writes may be lost: an election there is
	// shorter.
	silentFor = 3 * time.Second
)

// errSilent is the error of a promotion if the other cluster does not answer.
var errSilent = errors.New("no master of the other cluster answers")

// errStranger: the other cluster must refuse writes when it returns, and another one may have its
// addresses by then.
var errStranger = errors.New("an operator has fenced this cluster, and has not said which one has its sessions: " +
	"repeat STANDBY FENCE with CLUSTER and SINCE, or send STANDBY UNFENCE")

var errBehind = errors.New("the other cluster answers, and not all of its keys are here yet: try again in a moment")

// Promote makes this cluster take over from the one that it follows.
func (s standby) Promote(ctx context.Context, say adminapi.PromoteOptions) error {
	if !s.cfg.Cluster.IsMaster() {
		return s.cfg.Cluster.NotMaster("promote the standby")
	}
	ctx = context.WithoutCancel(ctx) // it ends whatever the client does
	wait, cancel := context.WithTimeout(ctx, promoteTimeout)
	defer cancel()
	pass, err := s.turn(wait)
	if err != nil {
		return err
	}
	defer pass()
	soon, cancel := context.WithTimeout(ctx, promoteTimeout) // the turn may have come late
	defer cancel()
	now := s.cfg.Store.Import()
	switch fence := s.cfg.Store.Fence(); {
	case fence.IsActive():
		err = s.reclaim(soon, fence, say)
	case !now.IsStandby(), now.Phase == store.ImportAborted:
		err = errNoStandby
	case !now.IsFollowing():
		err = errPromoted
	default:
		if err = s.byPlan(soon, say); errors.Is(err, errSilent) {
			err = s.alone(ctx, err, say)
		}
	}
	if err != nil {
		return err
	}
	s.disconnect()
	s.cfg.Logger.Warn("this cluster has taken over from another one", "cluster", s.cfg.Store.Import().Source)
	s.Refresh() // the other cluster is told until it has heard
	return nil
}

// byPlan promotes the cluster such that nothing is lost.
func (s standby) byPlan(ctx context.Context, say adminapi.PromoteOptions) error {
	other, err := s.awaitSource(ctx)
	if err != nil {
		return err
	}
	defer other.Close()
	if err := early(other.minAhead, say); err != nil {
		return err
	}
	request, fences := s.fenceRequest(other), []fence{fenceOf(other)}
	if other.where != "" { // an operator has set the fence, and it stays if the promotion fails
		request, fences = append(request, "FORKED", "SINCE", other.there(s.cfg.Log.Now())), nil
	}
	err = s.change(ctx, func(now *store.Import) error {
		now.Standby.Unfenced = other.tells
		return beginCutover(now, slices.Concat(fences, leftFences(now.Fence, now.Cluster)))
	})
	var mark string
	if err == nil {
		mark, err = s.takeOver(ctx, other.Client, request)
	}
	if err != nil {
		return s.takeBack(ctx, err)
	}
	other.fence++ // if somebody else has changed it since, it gets no mark
	if _, err = other.Do(ctx, append(s.fenceRequest(other), "MARK", mark)...); err == nil && len(other.tells) == 0 {
		err = s.finish(ctx, s.cfg.Store.Import())
	}
	if err != nil {
		s.report(err) // run goes on, and all keys may be copied on the way back
	}
	return nil
}

// fenceRequest are the words that fence another cluster, because the sessions are here.
func (s standby) fenceRequest(other *otherCluster) []string {
	return []string{"STANDBY", "FENCE", s.here(), "CLUSTER", s.cfg.Cluster.ID(), "AFTER", other.after()}
}

// awaitSource waits until the cluster follows the current master of the other one, and connects to
// that. If no master answers, the error is errSilent. The caller closes the connection.
func (s standby) awaitSource(ctx context.Context) (*otherCluster, error) {
	ctx, cancel := context.WithTimeout(ctx, silentFor)
	defer cancel()
	for {
		now := s.cfg.Store.Import()
		other, err := s.find(context.WithoutCancel(ctx), now.Sentinel, now.Cluster)
		if err != nil {
			err = fmt.Errorf("%w: %w", errSilent, err)
		} else if err = s.follows(ctx, now, other); err == nil {
			return other, nil
		} else {
			_ = other.Close()
		}
		if final, ok := errors.AsType[stopError](err); ok {
			return nil, final
		}
		if !clock.Sleep(ctx, importRetry) {
			return nil, err
		}
	}
}

// follows returns why the cluster cannot take over now from another one that answers. A stopError
// stays.
func (s standby) follows(ctx context.Context, now *store.Import, other *otherCluster) error {
	if err := s.current(ctx, other); err != nil {
		return stopError{err.Error()}
	}
	switch {
	case other.lacks(now):
		return fmt.Errorf("%w as it was: %w", errSilent, errRecovered)
	case mayRefuse(now): // an earlier promotion has failed
		return cmp.Or(s.unfence(ctx), errBehind)
	case now.Phase == store.ImportStopped:
		return stopError{"this cluster has stopped to follow the other one, which answers: " + now.StopReason}
	case now.Phase != store.ImportFollowing || other.addr != now.Source:
		return errBehind
	}
	return nil
}

// takeOver fences the other cluster with a request, waits for the rest of its stream, and has this
// one take the writes. mark is how this one names the state that both have then.
func (s standby) takeOver(ctx context.Context, c *psyncclient.Client, request []string) (mark string, err error) {
	ctx, cancel := context.WithTimeout(ctx, cutoverTimeout)
	defer cancel()
	if _, err := s.awaitAll(ctx, c); err != nil { // before the fence, so that the pause is short
		return "", err
	}
	if _, err := c.Do(ctx, request...); err != nil {
		return "", err
	}
	if _, err := s.awaitAll(ctx, c); err != nil {
		return "", err
	}
	var last uint64
	s.cfg.Store.View(0, 0, func(r *store.Reader) { last = r.System().Ops })
	at := s.cfg.Log.Now()
	return adminapi.StreamMark(s.cfg.Log.History(), last), s.change(ctx, func(now *store.Import) error {
		if now.Phase != store.ImportFenced {
			return errImportEnded
		}
		now.CompleteUntil = at
		take(now)
		return nil
	})
}

// take notes in the record of a standby that it takes over.
func take(now *store.Import) {
	now.Phase = store.ImportTakenOver
	now.Standby.Moves++
	earlier := now.Standby.Unfenced // these must refuse writes, also if a promotion from there has failed
	now.Fence = without(now.Fence, func(f fence) bool { return isUnfenced(earlier, f.Cluster) })
}

// here are the data ports of this cluster, as STANDBY FENCE takes them.
func (s standby) here() string {
	var list []string
	if sys := s.cfg.System(); sys != nil {
		for _, id := range slices.Sorted(maps.Keys(sys.Members)) {
			member := sys.Members[id]
			list = append(list, addrOf(&member))
		}
	}
	return strings.Join(list[:min(len(list), maxNodes)], ",")
}

// consent returns an error unless an operator agrees that everything may be missing since the keys
// were complete. since is 0 if nothing may.
func (s standby) consent(failed error, complete, since int64) error {
	switch {
	case complete == 0:
		return fmt.Errorf("%w; and the keys here are not complete", failed)
	case since == 0:
		return resp.Error(fmt.Sprintf("NOSOURCE %v. Everything that it had acknowledged at %s is here. "+
			"What it has accepted in the %d s since then may be missing. To promote this cluster nevertheless, send STANDBY PROMOTE SINCE %s",
			failed, clock.FormatMilli(complete), s.secondsBehind(complete), clock.FormatMilli(complete)))
	case complete < since:
		return fmt.Errorf("more may be missing: everything since %s", clock.FormatMilli(complete))
	}
	return nil
}

// early returns an error if sessions would end early after a promotion, unless an operator agrees.
// ahead is how far cluster time here is ahead of that by which their deadlines were made, ms.
func early(ahead int64, say adminapi.PromoteOptions) error {
	if say.Early || ahead <= status.MaxAhead {
		return nil
	}
	return fmt.Errorf("cluster time here is %d s ahead of that in the other cluster: all sessions would end so much earlier, and many at once. "+
		"Set the clocks right (see \"A clock is wrong\" in the runbook). To promote this cluster nevertheless, add --early (STANDBY PROMOTE EARLY)", ahead/1000)
}

// alone has this cluster take the writes, whatever the other one does, which has not answered. What
// that one has accepted since some instant may be missing.
func (s standby) alone(ctx context.Context, silent error, say adminapi.PromoteOptions) error {
	ctx, cancel := context.WithTimeout(ctx, cutoverTimeout)
	defer cancel()
	return s.change(ctx, func(now *store.Import) error {
		if !now.IsFollowing() {
			return errPromoted
		}
		now.Standby.Forked = true
		take(now)
		return cmp.Or(early(now.Standby.ClockSkew, say), s.consent(silent, now.CompleteUntil, say.Since))
	}, s.leftovers()...)
}

// reclaim has a fenced cluster take over from the one that has its sessions, if that does not
// answer.
func (s standby) reclaim(ctx context.Context, f *store.Fence, say adminapi.PromoteOptions) error {
	if f.Cluster == "" {
		return errStranger
	}
	if err := early(f.ClockSkew, say); err != nil {
		return err
	}
	soon, cancel := context.WithTimeout(ctx, silentFor)
	defer cancel()
	for {
		other, err := s.find(ctx, strings.Fields(f.Addrs), f.Cluster)
		if err == nil {
			_ = other.Close()
			return errors.New("the cluster that has the sessions answers: make this one its standby first (STANDBY START)")
		}
		if err := s.consent(fmt.Errorf("%w: %w", errSilent, err), f.CompleteUntil, say.Since); err != nil {
			return err
		}
		if !clock.Sleep(soon, importRetry) {
			break
		}
	}
	where, _, _ := strings.Cut(f.Addrs, " ")
	err := s.replace(context.WithoutCancel(ctx), func(now *store.Import) (*store.Import, error) {
		earlier := without(unfencedOf(now), func(u unfencedCluster) bool { return u.ID == f.Cluster })
		return &store.Import{
			Phase: store.ImportTakenOver, Mode: store.ImportStandby, Source: where, Sentinel: strings.Fields(f.Addrs), Cluster: f.Cluster, CompleteUntil: f.CompleteUntil,
			Fence:   leftFences(openFences(now), f.Cluster),
			Standby: store.StandbyState{Forked: true, Moves: f.Moves + 1, Unfenced: latestUnfenced(earlier)},
		}, nil
	})
	if err == nil && s.cfg.Store.Fence().IsActive() {
		return resp.ErrFenceChanged
	}
	return err
}

// reopen has the other cluster take writes again, after a promotion that has failed. If somebody
// else has changed its fence since, that stays.
func (s standby) reopen(ctx context.Context, f fence) error {
	nodes := strings.Split(f.Addr, ",")
	if now := s.cfg.Store.Import(); now != nil && now.Cluster == f.Cluster {
		nodes = append(nodes, now.Sentinel...)
	}
	other, err := s.find(ctx, nodes, f.Cluster)
	if err != nil {
		return err
	}
	defer other.Close()
	if other.fence > f.Number && (other.fence > f.Number+1 || other.forked || !s.isHere(ctx, other)) {
		return nil
	}
	_, err = other.Do(ctx, "STANDBY", "UNFENCE", "AFTER", other.after()) // a fence on its way is late now
	return err
}

// tell has the other cluster refuse writes for good, and those of which only that one knew. Once
// all have heard, the promotion is done.
func (s standby) tell(ctx context.Context, now *store.Import) error {
	fence := s.cfg.Store.Fence()
	if !fence.IsActive() || fence.Cluster != "" { // otherwise an operator knows where the sessions are
		err := s.tellEarlier(ctx, now, fence)
		if len(now.Sentinel) > 0 { // otherwise it has heard
			source := s.tellSource(ctx, now, fence)
			if source == nil && err != nil {
				source = s.noteHeard(ctx, now, func(next *store.Import) { next.Sentinel = nil })
			}
			err = cmp.Or(source, err)
		}
		if err != nil {
			return err
		}
	}
	s.trouble.Store(nil)
	return s.finish(ctx, now)
}

func (s standby) tellSource(ctx context.Context, now *store.Import, fence *store.Fence) error {
	if fence.IsActive() {
		return s.passOn(ctx, unfencedCluster{ID: now.Cluster, Nodes: now.Sentinel, Since: now.CompleteUntil}, fence)
	}
	other, err := s.find(ctx, now.Sentinel, now.Cluster)
	if err != nil {
		return unreached(err)
	}
	defer other.Close()
	return s.close(ctx, other, now)
}

func unreached(err error) error {
	return fmt.Errorf("the other cluster has not heard of the promotion, and may take writes: %w", err)
}

// passOn has a cluster refuse writes that knows nothing of the one that has the sessions by now. f
// says which one that is.
func (s standby) passOn(ctx context.Context, u unfencedCluster, f *store.Fence) error {
	if u.ID == f.Cluster { // the sessions are there again
		return nil
	}
	other, err := s.find(ctx, u.Nodes, u.ID)
	if err != nil {
		return unreached(err)
	}
	defer other.Close()
	if other.follows != "" || other.where != "" || other.moves >= f.Moves { // it refuses writes, or has the sessions again
		return nil
	}
	_, err = other.Do(ctx, "STANDBY", "FENCE", strings.ReplaceAll(f.Addrs, " ", ","), "CLUSTER", f.Cluster, "AFTER", other.after(),
		"MOVES", strconv.FormatUint(f.Moves, 10), "FORKED", "SINCE", other.there(u.Since))
	return err
}

// close has another cluster refuse writes, because this one has taken over.
func (s standby) close(ctx context.Context, other *otherCluster, now *store.Import) error {
	if other.follows != "" {
		return nil // it refuses writes already
	}
	if err := s.current(ctx, other); err != nil {
		return err // an operator has promoted two clusters, and must stop one
	}
	// It may have followed this cluster and taken over again. Then the fence here was in the log
	// before it answered, and so before this change.
	if err := s.confirm(ctx); err != nil {
		return err
	}
	switch {
	case s.cfg.Store.Fence().IsActive():
		return nil
	case isUnfenced(other.tells, s.cfg.Cluster.ID()) && other.moves > now.Standby.Moves: // it has taken over since, and perhaps cannot say so
		return s.Fence(ctx, adminapi.FenceRequest{Addrs: other.nodes, Cluster: other.id, Forked: true, Since: now.CompleteUntil})
	case !now.Standby.Forked && other.where != "" && !other.forked:
		return nil // it has refused writes since the promotion
	}
	_, err := other.Do(ctx, append(s.fenceRequest(other), "FORKED", "SINCE", other.there(now.CompleteUntil))...)
	if err == nil {
		s.cfg.Logger.Info("the other cluster refuses writes, because this one has taken over", "cluster", now.Source)
	}
	return err
}
