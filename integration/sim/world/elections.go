//go:build linux

package world

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"
)

// elections follows a cluster's elections through the logs of its nodes.
type elections struct {
	winners map[string]*server // by term
	won     chan *server       // unbuffered
}

func newElections() elections { return elections{map[string]*server{}, make(chan *server)} }

// observe checks the elections and the removals in a node's log.
func (s *server) observe(r *slog.Record) {
	switch {
	case !slices.Contains(s.cluster.clusters, s.cluster): // a restored server forms a cluster of its own
	case r.Message == "raft: election won":
		s.won(attribute(r, "term"))
	case strings.HasPrefix(r.Message, "removing an unreachable voter"):
		s.cluster.checkRemoval(attribute(r, "node"))
	}
}

func attribute(r *slog.Record, key string) string {
	for a := range r.Attrs {
		if a.Key == key {
			return a.Value.String()
		}
	}
	return ""
}

// won checks that no term has two winners, on which Raft's other guarantees depend.
func (s *server) won(term string) {
	e := &s.cluster.elections
	if other := e.winners[term]; other != nil && !s.cluster.plan.lossy {
		s.cluster.Violation("P3", fmt.Sprintf("both %s and %s won the election for term %s", other.ID, s.ID, term))
	}
	e.winners[term] = s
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
