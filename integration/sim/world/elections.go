//go:build linux

package world

import (
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// elections follows a cluster's elections through the logs of its nodes.
type elections struct {
	winners map[string]*server // by term
	won     chan *server       // unbuffered
}

func newElections() elections { return elections{map[string]*server{}, make(chan *server)} }

// observe checks that no term has two winners, on which Raft's other guarantees depend.
func (s *server) observe(r *slog.Record) {
	// Each restored server forms a cluster of its own, which is not among the world's.
	if r.Message != "raft: election won" || !slices.Contains(s.cluster.clusters, s.cluster) {
		return
	}
	e := &s.cluster.elections
	for a := range r.Attrs {
		if a.Key != "term" {
			continue
		}
		term := a.Value.String()
		if other := e.winners[term]; other != nil {
			s.cluster.Violation("P3", fmt.Sprintf("both %s and %s won the election for term %s", other.ID, s.ID, term))
		}
		e.winners[term] = s
	}
	select {
	case e.won <- s:
	default:
	}
}

// next returns as soon as a node wins an election. It returns nil if none does within limit.
func (e *elections) next(limit time.Duration) *server {
	select {
	case s := <-e.won:
		return s
	case <-time.After(limit):
		return nil
	}
}
