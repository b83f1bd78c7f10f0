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
	"github.com/holdfast/holdfast/internal/consensus/bootstrap"
	"github.com/holdfast/holdfast/internal/ha/registry"
)

// Finder locates the cluster that the replicaof directive points to.
type Finder struct {
	prober     Prober
	dir        string // local data directory
	host, port string // the target's data port
	importHint string // command to suggest if the target is a Redis server
}

// NewFinder returns a Finder for c.ReplicaOf, which must be set.
func NewFinder(c *config.Config, dial DialFunc, importHint string) *Finder {
	host, port, _ := strings.Cut(c.ReplicaOf, " ")
	return &Finder{
		prober: Prober{Dial: dial, User: c.MasterUser, Password: c.MasterAuth},
		dir:    c.Dir, host: host, port: port,
		importHint: importHint,
	}
}

// Find queries the target. If there is no cluster to join, the error explains why and what to do.
func (f *Finder) Find(ctx context.Context) (bootstrap.JoinTarget, error) {
	at := f.Target()
	target, err := f.prober.Probe(ctx, f.host, f.port)
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err // omit the local port, which differs on every attempt
		if op.Op == "remote error" {
			err = fmt.Errorf("the server rejected this node's certificate or TLS settings: %w", err)
		}
	}
	// Ignore the error: the node would not have started without its run ID.
	self, _ := registry.RunID(f.dir)
	switch {
	case err != nil:
		return bootstrap.JoinTarget{}, fmt.Errorf("cannot query the replicaof target at %s: %w", at, err)
	case target.Kind == KindRedis:
		return bootstrap.JoinTarget{}, fmt.Errorf("the replicaof target at %s is a Redis server, which Holdfast cannot join. The server was not modified. "+
			"To migrate from it, start this node without replicaof and run: %s", at, f.importHint)
	case target.Kind == KindSentinel:
		return bootstrap.JoinTarget{}, fmt.Errorf("the replicaof target at %s is a Sentinel port; use the node's data port", at)
	case target.RunID == self:
		return bootstrap.JoinTarget{}, fmt.Errorf("the replicaof target at %s is this node itself; to form a cluster, send "+
			"REPLICAOF NO ONE to one node and REPLICAOF HOST PORT to the others", at)
	case target.Addr == "":
		return bootstrap.JoinTarget{}, fmt.Errorf("the node at %s has no Raft port because it has no secret configured; set cluster-secret, masterauth or requirepass on it", at)
	}
	found := bootstrap.JoinTarget{Addrs: append([]string{target.Addr}, target.Members...), Cluster: target.Cluster}
	switch {
	case target.Cluster != "":
	case target.ReplicaOf == "":
		found.Wait = "the node at " + at + " must bootstrap its cluster first"
	default:
		found.Wait = fmt.Sprintf("the node at %s has not joined a cluster either and is waiting for "+
			"the node at %s; one node must start without replicaof "+
			"or receive REPLICAOF NO ONE", at, target.ReplicaOf)
	}
	return found, nil
}

// Target returns the address to query, formatted for messages.
func (f *Finder) Target() string { return f.host + " port " + f.port }
