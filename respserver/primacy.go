package respserver

import (
	"net"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/store/primacy"
)

// This file derives the role that clients see, and the fate of their connections, from the
// cluster's primacy state. Package command rejects the reads and writes.

func (s *Server) primacy() *primacy.State {
	if s.cfg.Primacy == nil {
		return nil
	}
	return s.cfg.Primacy()
}

// ReportedRole returns the role that ROLE, INFO and HELLO show, and the state from which it was
// derived. The master of a cluster that rejects writes is reported as a replica of the cluster's
// peer, so that no client or proxy selects it. leader is true on the master in either case.
func (c *client) ReportedRole() (r topology.Role, leader bool, state *primacy.State) {
	r = c.state.confirmedRole()
	state = c.srv.primacy() // after the confirmation, so that it includes any committed fence
	if !r.Master || !state.Writable() {
		c.lc.sawReplica.Store(true)
	} else {
		c.lc.sawMaster.Store(true) // the node may have been promoted during this pipeline
	}
	if !r.Master || state.Writable() {
		return r, r.Master, state
	}
	host, port, _ := net.SplitHostPort(state.Peer.Addr) // empty if there is no peer
	r = topology.Role{MasterHost: host, Loading: state.Phase == primacy.Syncing, HandingOver: r.HandingOver}
	r.MasterPort, _ = strconv.Atoi(port)
	r.LinkUp = state.Replicating() && (c.srv.cfg.PeerLinkUp == nil || c.srv.cfg.PeerLinkUp())
	return r, true, state
}

// PrimacyChanged must be called after each log entry or snapshot that changes the primacy
// state. If the cluster has stopped accepting writes or reads, it closes the connections of
// applications, so that they look for the master again and drop their client-side caches. Commands
// in flight are answered first. PrimacyChanged does not block.
func (s *Server) PrimacyChanged(prev, cur *primacy.State) {
	lostWrites, lostReads := prev.Writable() && !cur.Writable(), prev.Readable() && !cur.Readable()
	rolledBack := prev.RollingBack() && !cur.RollingBack() // clients have reconnected meanwhile
	if !lostWrites && !lostReads && !rolledBack {
		return
	}

	for _, c := range s.clients() {
		if !c.info.survivesFence() {
			c.lc.closeLingering()
		}
	}
}

// survivesFence reports whether the connection belongs to a replica, the peer or an operator, which
// need it to complete the change of primary.
func (k *clientInfo) survivesFence() bool {
	name := k.attrs().name
	return k.psync.Load() != nil || k.managesPeer.Load() ||
		strings.HasPrefix(name, "holdfast-peer-") || strings.HasPrefix(name, "holdfast-cutover-")
}

// managesPeer reports whether s is a subcommand of IMPORT, STANDBY or SHARD.
func managesPeer(s *command.Spec) bool {
	container, _, _ := strings.Cut(s.FullName(), "|")
	return container == "import" || container == "standby" || container == "shard"
}
