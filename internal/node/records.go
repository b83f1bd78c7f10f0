package node

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/sentinelapi"
	"github.com/holdfast/holdfast/store"
)

// records say of each node who it is, what its release supports, and where clients reach it.
// Nodes send their own with every ping, and the master puts them into the log. Records are
// safe for concurrent use.
type records struct {
	own      *announcer
	settings *config.Settings
	system   *atomic.Pointer[store.System]
	// received are the parsed records, by node. Views are read many times a second and records
	// hardly ever change, so that each is parsed once.
	received sync.Map // of *record
	// took is how this node became master last, nil if it never did.
	took atomic.Pointer[status.Change]
}

// place is where clients reach a node.
type place struct {
	store.Member
	tlsPorts
	clusterPlace
}

// clusterPlace is where clients of Redis Cluster reach a node. It is not in the log.
type clusterPlace struct {
	ClusterHost string `json:",omitempty"` // "" for that of the data port
	ClusterName string `json:",omitempty"` // a host name beside it
	ClusterPort int    `json:",omitempty"` // without TLS; 0 for none, also of ClusterTLS
	ClusterTLS  int    `json:",omitempty"`
}

// none reports whether the node has no port for such clients.
func (p *clusterPlace) none() bool { return p.ClusterPort == 0 && p.ClusterTLS == 0 }

// tlsPorts are the ports of a node for clients that use TLS, 0 for the same as for the others. They
// are not in the log: a node whose records have not arrived yet is shown with the ports there.
type tlsPorts struct {
	DataTLS     int `json:",omitempty"`
	SentinelTLS int `json:",omitempty"`
}

// data is the address of the data port, for clients of the Sentinel port. If a sentinel.conf watches
// the port with TLS, all clients are given that one, as by Redis's Sentinel.
func (p *place) data(c *config.Config) sentinelapi.Addr {
	a := sentinelapi.Addr{Host: p.DataHost, Port: p.DataPort, TLSPort: p.DataTLS}
	if _, port, err := net.SplitHostPort(c.Monitor.Addr); err == nil && p.DataTLS != 0 && port == strconv.Itoa(c.TLS.Port) {
		a.Port = p.DataTLS
	}
	return a
}

// sentinel is the address of the Sentinel port.
func (p *place) sentinel() sentinelapi.Addr {
	return sentinelapi.Addr{Host: p.SentinelHost, Port: p.SentinelPort, TLSPort: p.SentinelTLS}
}

// cluster is the address for clients of Redis Cluster.
func (p *place) cluster() respserver.Place {
	return respserver.Place{Host: cmp.Or(p.ClusterHost, p.DataHost), Port: cmp.Or(p.ClusterPort, p.ClusterTLS), TLSPort: p.ClusterTLS}
}

// servesAt reports whether clients know the node by this address, whatever kind they are of.
func (p *place) servesAt(host string, port int) bool {
	if p.DataHost == host && (p.DataPort == port || p.DataTLS == port) {
		return true
	}
	at := p.cluster()
	return at.Host == host && (at.Port == port || at.TLSPort == port)
}

// sent is the form in which nodes send their records. Releases ignore what they do not know.
type sent struct {
	place
	Priority int               // replica-priority
	Hashes   map[string]string `json:",omitempty"` // of the common settings; see settingsCheck
	Took     *status.Change    `json:",omitempty"` // how it became master last
}

// record is the record that a node has sent.
type record struct {
	text     []byte
	place    place
	priority int
	hashes   map[string]string
	took     *status.Change // nil if it has sent none
	valid    bool
}

// defaultPriority is the replica-priority of a node that has sent none.
const defaultPriority = 100

// encode is this node's record as it sends it.
func (r *records) encode(hashes map[string]string) []byte {
	text, err := json.Marshal(sent{r.here(), r.settings.Config().ReplicaPriority, hashes, r.took.Load()})
	if err != nil {
		panic(fmt.Sprintf("node: own record: %v", err)) //nolint:forbidigo // plain strings and numbers always encode
	}
	return text
}

// from is the record that another node has sent.
func (r *records) from(p *cluster.PeerView) *record {
	if last, _ := r.received.Load(p.ID); last != nil {
		if known, ok := last.(*record); ok && bytes.Equal(known.text, p.Info) {
			return known
		}
	}
	next := parseRecord(p.ID, p.Info)
	r.received.Store(p.ID, next)
	return next
}

// parseRecord reads the record of a node, whose id the cluster has proved. A record with
// another id is not its own.
func parseRecord(id string, text []byte) *record {
	r := &record{text: text, priority: defaultPriority}
	var s sent
	if len(text) == 0 || json.Unmarshal(text, &s) != nil || s.ID != id || len(s.RunID) != 40 {
		return r
	}
	r.place, r.hashes, r.took, r.valid = s.place, s.Hashes, s.Took, true
	r.priority = max(s.Priority, 0)
	return r
}

// here is this node's own place.
func (r *records) here() place {
	p := place{Member: r.own.record()}
	c := r.settings.Config()
	p.DataTLS, p.SentinelTLS = c.AnnouncedTLS()
	p.ClusterHost, p.ClusterName = c.ClusterAnnounceIP, c.ClusterAnnounceHostname
	p.ClusterPort, p.ClusterTLS = c.AnnouncedCluster()
	return p
}

// of is the record of a node: the one that it has sent, or else the one in the log.
func (r *records) of(v *cluster.View, id string) (place, bool) {
	if id == r.own.self.ID {
		return r.here(), true
	}
	if p := v.Peer(id); p != nil && r.from(p).valid {
		return r.from(p).place, true
	}
	m, ok := r.logged()[id]
	return place{Member: m}, ok
}

// priority is the replica-priority of a node.
func (r *records) priority(v *cluster.View, id string) int {
	if id == r.own.self.ID {
		return r.settings.Config().ReplicaPriority
	}
	if p := v.Peer(id); p != nil {
		return r.from(p).priority
	}
	return defaultPriority
}

// logged are the records in the log, by node.
func (r *records) logged() map[string]store.Member {
	if sys := r.system.Load(); sys != nil {
		return sys.Members
	}
	return nil
}

// commonLevel is the highest apply level that all nodes support: the voters, and other nodes
// that answer. It is 0 unless every voter answers and its record in the log is up to date.
func (r *records) commonLevel(v *cluster.View) int {
	here := map[string]store.Member{r.own.self.ID: r.own.record()}
	for i := range v.Peers {
		p := &v.Peers[i]
		if known := r.from(p); known.valid && p.Contact {
			here[p.ID] = known.place.Member
		}
	}
	logged := r.logged()
	for _, id := range v.Voters {
		if _, ok := here[id]; !ok || here[id] != logged[id] {
			return 0
		}
	}
	level := r.own.self.Level
	for _, m := range here {
		level = min(level, m.Level)
	}
	return level
}
