// Package join locates the cluster that the replicaof directive points to. It only queries the
// target server and never changes it.
package join

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/registry"
)

// finder looks for the cluster that replicaof names.
type Finder struct {
	prober     Prober
	dir        string // of this node's data
	host, port string // of a data port
	importHint string // the command for the case that a Redis answers there
}

// newFinder returns a finder for replicaof, which must be set. dial connects to data ports.
func NewFinder(c *config.Config, Dial DialFunc, importHint string) *Finder {
	host, port, _ := strings.Cut(c.ReplicaOf, " ")
	return &Finder{
		prober: Prober{Dial: Dial, User: c.MasterUser, Password: c.MasterAuth},
		dir:    c.Dir, host: host, port: port,
		importHint: importHint,
	}
}

// find asks the data port. The error says why there is no cluster to join, and what to do.
func (f *Finder) Find(ctx context.Context) (cluster.Place, error) {
	at := f.Target()
	target, err := f.prober.Probe(ctx, f.host, f.port)
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err // without this side's port, which changes
		if op.Op == "remote error" {
			err = fmt.Errorf("it refuses the certificate or the TLS of this node: %w", err)
		}
	}
	self, _ := registry.RunID(f.dir) // the node does not start without one
	switch {
	case err != nil:
		return cluster.Place{}, fmt.Errorf("cannot ask the node at %s, which replicaof names: %w", at, err)
	case target.Kind == KindRedis:
		return cluster.Place{}, fmt.Errorf("replicaof names a Redis server, at %s: nodes of Holdfast cannot join it, and nothing was changed there; "+
			"to take over from it while it runs, start this node without replicaof, and then use: %s", at, f.importHint)
	case target.Kind == KindSentinel:
		return cluster.Place{}, fmt.Errorf("replicaof names a Sentinel port, at %s: name the data port of a node", at)
	case target.RunID == self:
		return cluster.Place{}, fmt.Errorf("replicaof names this node itself, at %s: send "+
			"REPLICAOF NO ONE to one node and REPLICAOF HOST PORT to the others", at)
	case target.Addr == "":
		return cluster.Place{}, fmt.Errorf("the node at %s has no raft port: it needs cluster-secret, masterauth or requirepass", at)
	}
	place := cluster.Place{Addrs: append([]string{target.Addr}, target.Members...), Cluster: target.Cluster}
	switch {
	case target.Cluster != "":
	case target.Follows == "":
		place.Wait = "the node at " + at + " forms its cluster first"
	default:
		place.Wait = fmt.Sprintf("the node at %s has no cluster either, and waits for "+
			"the one at %s: one of the nodes must start without replicaof, "+
			"or receive REPLICAOF NO ONE", at, target.Follows)
	}
	return place, nil
}

// Target returns the address to query, formatted for messages.
func (f *Finder) Target() string { return f.host + " port " + f.port }
