package importer

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// unfencedCluster is a cluster from which the sessions have moved while it could not be reached. It
// takes writes when it returns, until it hears of that from the cluster that has taken over. If
// that one is lost, too, its standby tells both: it has learned before who has not heard.
type unfencedCluster = store.UnfencedCluster

const (
	// maxUnfenced is how many clusters are remembered, the latest first.
	maxUnfenced = 3
	// maxUnfencedBytes limits what another cluster says about them, in bytes.
	maxUnfencedBytes = 5 << 10
)

// parseUnfenced reads what another cluster says. ahead is by how much cluster time here is
// ahead of that in the text, ms.
func parseUnfenced(text string, ahead int64) (list []unfencedCluster) {
	if len(text) > maxUnfencedBytes {
		return nil
	}
	for f := range slices.Chunk(strings.Fields(text), 3) {
		if len(f) < 3 {
			break
		}
		if at, err := time.Parse(time.RFC3339, f[2]); err == nil {
			list = append(list, unfencedCluster{ID: f[0], Nodes: strings.Split(f[1], ","), Since: at.UnixMilli() + ahead})
		}
	}
	return latestUnfenced(list)
}

// latestUnfenced are the clusters of a list that are remembered.
func latestUnfenced(list []unfencedCluster) []unfencedCluster {
	return list[:min(len(list), maxUnfenced)]
}

func formatUnfenced(list []unfencedCluster) string {
	var words []string
	for _, u := range latestUnfenced(list) {
		words = append(words, u.ID, strings.Join(u.Nodes, ","), clock.FormatMilli(u.Since))
	}
	return strings.Join(words, " ")
}

// isUnfenced reports whether a cluster is in a list.
func isUnfenced(list []unfencedCluster, id string) bool {
	return slices.ContainsFunc(list, func(u unfencedCluster) bool { return u.ID == id })
}

// unfencedOf are the clusters that this one has to tell that it has taken over, none if it has not.
func unfencedOf(now *store.Import) []unfencedCluster {
	if !now.IsStandby() || now.Phase != store.ImportTakenOver {
		return nil
	}
	list := now.Standby.Unfenced
	if len(now.Sentinel) > 0 {
		list = append([]unfencedCluster{{ID: now.Cluster, Nodes: someNodes(now.Sentinel), Since: now.CompleteUntil}}, list...)
	}
	return list
}

// unfencedAddrs are addresses of these clusters, for people.
func unfencedAddrs(now *store.Import) string {
	var at []string
	if len(now.Sentinel) > 0 {
		at = append(at, now.Source)
	}
	for _, u := range now.Standby.Unfenced {
		at = append(at, u.Nodes...)
	}
	return strings.Join(at, ", ")
}

// tellEarlier has the clusters refuse writes that the lost source of this one had to tell. fence is
// that of this cluster.
func (s standby) tellEarlier(ctx context.Context, now *store.Import, fence *store.Fence) error {
	if !fence.IsActive() {
		fence = &store.Fence{Addrs: strings.ReplaceAll(s.here(), ",", " "), Cluster: s.cfg.Cluster.ID(), Moves: now.Standby.Moves}
	}
	var errs []error
	for _, u := range now.Standby.Unfenced {
		err := s.passOn(ctx, u, fence)
		if err == nil {
			err = s.noteHeard(ctx, now, func(next *store.Import) {
				next.Standby.Unfenced = without(next.Standby.Unfenced, func(other unfencedCluster) bool { return other.ID == u.ID && other.Since == u.Since })
			})
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
