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

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// standby makes the cluster follow another one, usually in another data centre, so that it can take
// over. That is an import which lasts, and whose source can be fenced through its own log. See
// docs/adr/0049-standby.md.
type standby struct{ *Importer }

// Standby returns the implementation of the STANDBY command.
func (m *Importer) Standby() adminapi.Standby { return standby{m} }

// heardTimeout is how long a cluster waits until the one that it wants to follow knows that it has
// heard of the promotion there.
const heardTimeout = 5 * time.Second

var (
	errNoStandby = errors.New("this cluster is no standby")
	errPromoted  = errors.New("this cluster has been promoted already")
	errForeign   = errors.New("the sessions of this cluster are in another one than that, which may lack all that is here. To give that up, begin with --discard (STANDBY START … DISCARD)")
	errUnheard   = errors.New("it has taken over from this cluster, and does not know yet that this one has heard of it. Try again; if it cannot reach this cluster, send it STANDBY STOP")
)

// Follow makes the cluster follow another one.
func (s standby) Follow(ctx context.Context, from []string, discard bool) error {
	switch {
	case !s.cfg.Cluster.IsMaster():
		return s.cfg.Cluster.NotMaster("begin to follow a cluster")
	case !s.starting.TryLock():
		return errors.New("this is being done already")
	}
	defer s.starting.Unlock()
	now := s.cfg.Store.Import()
	tells := unfencedOf(now)
	if now != nil && now.Phase < store.ImportDone && len(tells) == 0 {
		return fmt.Errorf("this cluster has to do with %s already: see STANDBY STATUS and IMPORT STATUS", now.Source)
	}
	fence, full := s.cfg.Store.Fence(), s.hasKeys()
	switch {
	case !full || discard && fence.IsActive():
	case !fence.IsActive():
		return resp.ErrStandbyNotEmpty
	case fence.Forked:
		return resp.ErrStandbyDiverged
	}
	other, err := s.source(ctx, strings.Join(from, " "))
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	defer other.Close()
	if slices.ContainsFunc(tells, func(u unfencedCluster) bool { return !isUnfenced(other.tells, u.ID) }) {
		return errors.New(untold(now))
	}
	next := &store.Import{Phase: store.ImportCopying, Mode: store.ImportStandby, Source: other.addr, Sentinel: other.nodes, Cluster: other.id, Standby: store.StandbyState{Moves: other.moves, ClockSkew: max(0, other.minAhead), Unfenced: other.tells}}
	switch {
	case !full:
	case fence.Cluster == other.id: // it has all that is here, or an operator gives the rest up
		if next.CompleteUntil, next.Standby.Mark = fence.CompleteUntil, fence.Mark; other.lacks(next) { // the operator knows
			next.Standby.Mark = ""
		}
	case !discard:
		return fmt.Errorf("nothing was changed: %w", errForeign)
	}
	if len(tells) > 0 { // the other cluster tells them
		if err := s.finish(ctx, now); err != nil && !errors.Is(err, errImportEnded) {
			return err
		}
	}
	return s.begin(ctx, next)
}

// source connects to the master of a cluster that this one can follow. The caller closes the
// connection.
func (s standby) source(ctx context.Context, from string) (*otherCluster, error) {
	wait, cancel := context.WithTimeout(ctx, heardTimeout)
	defer cancel()
	for {
		other, err := s.find(ctx, strings.Fields(from), "")
		if err != nil {
			return nil, fmt.Errorf("no address leads to a master: %w", err)
		}
		if err = s.mayFollow(ctx, other); err == nil {
			return other, nil
		}
		_ = other.Close()
		if !errors.Is(err, errUnheard) || !clock.Sleep(wait, importRetry) {
			return nil, fmt.Errorf("%s cannot be followed: %w", other.addr, err)
		}
	}
}

// mayFollow returns why the cluster cannot follow another one.
func (s standby) mayFollow(ctx context.Context, other *otherCluster) error {
	if other.id == s.cfg.Cluster.ID() {
		return errors.New("it belongs to this cluster, or was made of a copy of its directories")
	}
	keys, err := other.Info(ctx, "keyspace")
	if err != nil {
		return err
	}
	for name := range keys {
		if db, err := strconv.Atoi(strings.TrimPrefix(name, "db")); err == nil && db >= s.cfg.Settings.Config().Databases {
			return fmt.Errorf("it has keys in database %d, and this cluster has only %d databases (see databases)", db, s.cfg.Settings.Config().Databases)
		}
	}
	switch {
	case other.follows != "":
		return errors.New("it is a standby itself")
	case isUnfenced(other.tells, s.cfg.Cluster.ID()): // it would do so again after a promotion here, and nobody would take writes
		return errUnheard
	}
	if err := s.current(ctx, other); err != nil {
		return err
	}
	if other.where != "" && !s.cfg.Store.Fence().IsActive() { // nobody would take writes
		return errors.New("its sessions are in this cluster")
	}
	return nil
}

// Stop ends that the cluster is a standby. It is fenced then, as if the other one had taken over
// from it.
func (s standby) Stop(ctx context.Context) (remark string, err error) {
	now := s.cfg.Store.Import()
	switch {
	case !now.IsStandby(), now.Phase == store.ImportDone:
		return "", errNoStandby
	case now.Phase != store.ImportTakenOver:
		return s.abort(ctx)
	case !s.cfg.Cluster.IsMaster():
		return "", s.cfg.Cluster.NotMaster("end the standby")
	}
	s.cfg.Logger.Warn("the other cluster does not hear any more that this one has taken over", "cluster", now.Source)
	return "", s.finish(ctx, now)
}

// Fence changes the fence of this cluster.
func (s standby) Fence(ctx context.Context, o adminapi.FenceRequest) error {
	switch {
	case !s.cfg.Cluster.IsMaster():
		return s.cfg.Cluster.NotMaster("change the fence")
	case s.cfg.Store.Import().IsFollowing():
		return errors.New("this cluster follows another one, and takes no writes")
	}
	number := uint64(0)
	if now := s.cfg.Store.Fence(); now != nil {
		number = now.Number
	}
	if o.After != nil {
		number = *o.After
	}
	next := &store.Fence{Addrs: strings.Join(o.Addrs, " "), Cluster: o.Cluster, Mark: o.Mark, Forked: o.Forked, CompleteUntil: o.Since, Moves: o.Moves}
	err := s.submit(ctx, command.FenceSet(number, next))
	if err == nil {
		s.cfg.Logger.Warn("the fence of this cluster has changed", "sessions at", cmp.Or(next.Addrs, "this cluster"))
	}
	return err
}

// standbyPhases are the phases of a standby with what an operator can do then.
var standbyPhases = map[store.ImportPhase]struct{ name, next string }{
	store.ImportCopying:   {"copying", "Wait until the keys are copied. Applications go on with the other cluster."},
	store.ImportFollowing: {"following", "If the other cluster is lost, or is to be stopped, send STANDBY PROMOTE."},
	store.ImportFenced:    {"promotion", "The other cluster refuses writes. Wait some seconds."},
	store.ImportStopped:   {"stopped", "Send STANDBY STOP, and begin again."},
	store.ImportTakenOver: {"promoted", "This cluster takes the writes. Those that it tells have not heard of that, and may take some as well: send them STANDBY FENCE. If none of them exists any more, send STANDBY STOP here."},
	store.ImportDone:      {"promoted", "This cluster takes the writes, and the other one refuses them."},
	store.ImportAborted:   {"ended", "The other cluster may refuse writes until it can be reached. STANDBY STOP once more forgets it."},
}

// untold says that the cluster from which this one has taken over, or one before that, has not
// heard of it.
func untold(now *store.Import) string {
	return fmt.Sprintf("What runs at %s has not heard that its sessions have moved, and may take writes. If nothing of that exists any more, send STANDBY STOP here.", unfencedAddrs(now))
}

// Status says which role this cluster has alongside another one. Other clusters read it, too.
func (s standby) Status() []adminapi.Pair {
	var list pairList
	fence, now := s.cfg.Store.Fence(), s.cfg.Store.Import()
	switch {
	case fence.IsActive():
		s.fenced(&list, fence)
		switch {
		case !now.IsStandby():
		case now.Phase == store.ImportAborted:
			list.add("trouble", standbyPhases[now.Phase].next)
		case now.Phase == store.ImportTakenOver:
			list.add("trouble", untold(now))
		}
	case now.IsStandby():
		s.phase(&list, now)
	default:
		list.add("phase", "none")
	}
	number, moves := uint64(0), uint64(0)
	if fence != nil {
		number = fence.Number
	}
	if now != nil {
		moves = now.Standby.Moves
		if left := leftFences(openFences(now), now.Cluster); len(left) > 0 {
			list.add("after-failed-promotions", "These may refuse writes until they can be reached: "+remedies(left))
		}
	}
	list.add("fence", strconv.FormatUint(number, 10))
	list.add("moves", strconv.FormatUint(moves, 10))
	list.add("cluster", s.cfg.Cluster.ID())
	list.add("history", s.cfg.Log.History())
	list.add("time", clock.FormatMilli(s.cfg.Log.Now()))
	return list
}

type pairList []adminapi.Pair

func (l *pairList) add(name, value string) {
	*l = append(*l, adminapi.Pair{Name: name, Value: value})
}

func (s standby) fenced(l *pairList, f *store.Fence) {
	l.add("phase", "fenced")
	l.add("sessions-at", f.Addrs)
	if f.Cluster != "" {
		l.add("sessions-in", f.Cluster)
	}
	if f.Forked {
		l.add("own-writes", "This cluster may have writes that the other one lacks.")
	}
	l.add("this-cluster", s.here())
	if f.CompleteUntil != 0 {
		l.add("complete-until", clock.FormatMilli(f.CompleteUntil))
		l.add("seconds-behind", strconv.FormatInt(s.secondsBehind(f.CompleteUntil), 10))
	}
	l.add("next", "Lead applications there. STANDBY START makes this cluster the standby of that one. If that one is lost, STANDBY PROMOTE has this one take over with the keys that it has.")
}

// phase says how far a standby is.
func (s standby) phase(list *pairList, now *store.Import) {
	phase := standbyPhases[now.Phase]
	if now.Phase == store.ImportFollowing && mayRefuse(now) {
		phase.name, phase.next = "taking back", "A promotion has failed. The other cluster takes writes again as soon as it can be reached."
	}
	list.add("phase", phase.name)
	if now.Phase == store.ImportTakenOver {
		list.add("tells", formatUnfenced(unfencedOf(now)))
	}
	if now.IsFollowing() {
		list.add("follows", now.Source)
		list.add("this-cluster", s.here())
		list.add("keys-copied", strconv.FormatInt(now.Keys, 10))
	}
	if now.IsFollowing() && now.CompleteUntil != 0 {
		list.add("complete-until", clock.FormatMilli(now.CompleteUntil))
		list.add("seconds-behind", strconv.FormatInt(s.secondsBehind(now.CompleteUntil), 10))
		list.add("fence-since", clock.FormatMilli(now.CompleteUntil-now.Standby.ClockSkew)) // by the clock there
	}
	trouble := now.StopReason
	if text := s.trouble.Load(); text != nil && s.cfg.Cluster.IsMaster() {
		trouble = cmp.Or(trouble, *text)
	}
	if err := early(now.Standby.ClockSkew, adminapi.PromoteOptions{}); trouble == "" && now.IsFollowing() && err != nil {
		trouble = err.Error()
	}
	if trouble != "" {
		list.add("trouble", trouble)
	}
	list.add("next", phase.next)
}

// Role returns this cluster's role in an import or a standby pair, or nil if it has none.
func (m *Importer) Role() *status.Standby {
	return partOf(m.cfg.Store.Import(), m.cfg.Store.Fence(), m.cfg.Log.Now())
}

// partOf is the part of a cluster at an instant, ms of cluster time. There is one whenever clients
// cannot write.
func partOf(now *store.Import, fence *store.Fence, at int64) *status.Standby {
	switch {
	case fence.IsActive():
		return &status.Standby{Role: status.Fenced, Other: strings.ReplaceAll(fence.Addrs, " ", ", ")}
	case now.IsFollowing() && !now.IsStandby():
		return &status.Standby{Role: status.Importer, Other: now.Source, Copying: now.Phase == store.ImportCopying, Stopped: now.Phase == store.ImportStopped}
	case now.IsFollowing():
		s := &status.Standby{Role: status.Follower, Other: now.Source, Copying: now.CompleteUntil == 0, Stopped: now.Phase == store.ImportStopped, Ahead: now.Standby.ClockSkew}
		if !s.Copying {
			s.Behind = new(max(0, at-now.CompleteUntil))
		}
		return s
	case now.IsStandby() && now.Phase == store.ImportTakenOver:
		return &status.Standby{Role: status.Promoted, Other: unfencedAddrs(now)}
	case now != nil && now.Phase == store.ImportTakenOver:
		return &status.Standby{Role: status.Imported, Other: now.Source}
	case now != nil && now.Phase == store.ImportAborted && !now.IsStandby():
		return &status.Standby{Role: status.Aborted, Other: now.Source}
	}
	return nil
}

// secondsBehind is how many seconds of the other cluster's writes may be missing here, rounded up,
// if the keys are complete until an instant.
func (s standby) secondsBehind(complete int64) int64 {
	const second = 1000
	passed := max(0, s.cfg.Log.Now()-complete)
	passed += passed / 9 // cluster time runs slower by a tenth while it is corrected
	return (passed + second - 1) / second
}
