// Package registry tracks what a node knows about the cluster's members: their identities, client
// addresses, apply levels, settings and wall clocks. It plays no part in choosing the master.
package registry

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/sentinelapi"
	"github.com/holdfast/holdfast/store"
)

// Registry holds the member records. Each node sends its record with every ping, and the master
// commits the records to the log. A Registry is safe for concurrent use.
type Registry struct {
	local    *Advertiser
	settings *config.Settings
	clock    clock.Clock
	system   atomic.Pointer[store.System]
	// received caches parsed records by node ID, because they are read often and rarely change.
	received  sync.Map                      // maps node ID to *record
	promotion atomic.Pointer[status.Change] // this node's last promotion to master, or nil

	mu struct {
		sync.Mutex
		// healthChanged holds the clock.Boot time at which each node was last marked up or down.
		healthChanged map[string]time.Duration
	}
}

// New returns a Registry that gets the local node's record from the given Advertiser.
func New(local *Advertiser, settings *config.Settings, c clock.Clock) *Registry {
	r := &Registry{local: local, settings: settings, clock: c}
	r.mu.healthChanged = map[string]time.Duration{}
	return r
}

// Entry holds a node's identity and client addresses. Only Member is stored in the log, so the
// other fields are zero until the node's first ping arrives.
type Entry struct {
	store.Member

	DataTLS     int `json:",omitempty"` // 0 if TLS clients use DataPort
	SentinelTLS int `json:",omitempty"` // 0 if TLS clients use SentinelPort

	// The endpoint for Redis Cluster clients.
	ClusterHost string `json:",omitempty"` // defaults to DataHost
	ClusterName string `json:",omitempty"` // optional host name
	ClusterPort int    `json:",omitempty"` // 0 if disabled
	ClusterTLS  int    `json:",omitempty"` // 0 if disabled
}

// HasClusterPort reports whether the node serves Redis Cluster clients.
func (e *Entry) HasClusterPort() bool { return e.ClusterPort != 0 || e.ClusterTLS != 0 }

// DataAddr returns the data port's address for Sentinel clients. If sentinel.conf monitors the TLS
// port, all clients receive that port, as they do from Redis Sentinel.
func (e *Entry) DataAddr(c *config.Config) sentinelapi.Addr {
	a := sentinelapi.Addr{Host: e.DataHost, Port: e.DataPort, TLSPort: e.DataTLS}
	_, port, err := net.SplitHostPort(c.Monitor.Addr)
	if err == nil && e.DataTLS != 0 && port == strconv.Itoa(c.TLS.Port) {
		a.Port = e.DataTLS
	}
	return a
}

// SentinelAddr returns the Sentinel port's address.
func (e *Entry) SentinelAddr() sentinelapi.Addr {
	return sentinelapi.Addr{Host: e.SentinelHost, Port: e.SentinelPort, TLSPort: e.SentinelTLS}
}

// ClusterAddr returns the address for Redis Cluster clients.
func (e *Entry) ClusterAddr() topology.Endpoint {
	return topology.Endpoint{
		Host: cmp.Or(e.ClusterHost, e.DataHost), Port: cmp.Or(e.ClusterPort, e.ClusterTLS), TLSPort: e.ClusterTLS,
	}
}

// HasAddr reports whether the node advertises the given address for its data port or its Redis
// Cluster port, with or without TLS.
func (e *Entry) HasAddr(host string, port int) bool {
	if e.DataHost == host && (e.DataPort == port || e.DataTLS == port) {
		return true
	}
	at := e.ClusterAddr()
	return at.Host == host && (at.Port == port || at.TLSPort == port)
}

// attributes is the part of a record that only other nodes use.
type attributes struct {
	Priority  int               // replica-priority
	Hashes    map[string]string `json:",omitempty"` // see SettingsCheck
	Promotion *status.Change    `json:"Took,omitempty"`
	// NotReady is negated because release 0.1.0 does not report readiness.
	NotReady bool `json:",omitempty"`
	Forwards bool `json:",omitempty"` // replica-mode is "forward"; release 0.1.0 does not report it
}

type record struct {
	raw   []byte
	entry Entry
	attrs attributes
	valid bool
}

// wire returns r in its wire format, a flat JSON object. Receivers ignore unknown keys.
func (r *record) wire() any {
	return &struct {
		*Entry
		*attributes
	}{&r.entry, &r.attrs}
}

// defaultPriority is the replica-priority assumed for a node that has not sent its record.
const defaultPriority = 100

// Encode returns the local node's record, which includes the given settings hashes and readiness.
func (r *Registry) Encode(hashes map[string]string, ready bool) []byte {
	local := record{entry: r.Local(), attrs: attributes{
		Priority:  r.settings.Config().ReplicaPriority,
		Hashes:    hashes,
		Promotion: r.promotion.Load(),
		NotReady:  !ready,
		Forwards:  r.settings.Config().ReplicaMode == config.ReplicaForward,
	}}

	raw, err := json.Marshal(local.wire())
	if err != nil {
		panic(fmt.Sprintf("registry: encode record: %v", err)) //nolint:forbidigo // strings and numbers always encode
	}
	return raw
}

func (r *Registry) peerRecord(p *raftnode.PeerView) *record {
	if last, _ := r.received.Load(p.ID); last != nil {
		if cached, ok := last.(*record); ok && bytes.Equal(cached.raw, p.Info) {
			return cached
		}
	}
	next := parseRecord(p.ID, p.Info)
	r.received.Store(p.ID, next)
	return next
}

// parseRecord parses the record of the authenticated peer id. A record with a different ID is
// invalid.
func parseRecord(id string, raw []byte) *record {
	r := &record{raw: raw, valid: true}
	if len(raw) == 0 || json.Unmarshal(raw, r.wire()) != nil || r.entry.ID != id || len(r.entry.RunID) != 40 {
		return &record{raw: raw, attrs: attributes{Priority: defaultPriority}}
	}
	r.attrs.Priority = max(r.attrs.Priority, 0)
	return r
}

// Self returns the local node's identity, without addresses.
func (r *Registry) Self() *store.Member { return &r.local.self }

// Local returns the local node's entry.
func (r *Registry) Local() Entry {
	e := Entry{Member: r.local.record()}
	c := r.settings.Config()
	e.DataTLS, e.SentinelTLS = c.AdvertisedTLS()
	e.ClusterHost, e.ClusterName = c.ClusterAnnounceIP, c.ClusterAnnounceHostname
	e.ClusterPort, e.ClusterTLS = c.AdvertisedCluster()
	return e
}

// Lookup returns the entry that node id has sent. If there is none, it returns the node's entry
// from the log.
func (r *Registry) Lookup(v *raftnode.View, id string) (Entry, bool) {
	if id == r.local.self.ID {
		return r.Local(), true
	}
	if p := v.Peer(id); p != nil && r.peerRecord(p).valid {
		return r.peerRecord(p).entry, true
	}
	m, ok := r.Committed()[id]
	return Entry{Member: m}, ok
}

// Priority returns a node's replica-priority. Lower values are preferred, and a node with priority
// 0 is never chosen as successor.
func (r *Registry) Priority(v *raftnode.View, id string) int {
	if id == r.local.self.ID {
		return r.settings.Config().ReplicaPriority
	}
	if p := v.Peer(id); p != nil {
		return r.peerRecord(p).attrs.Priority
	}
	return defaultPriority
}

// PeerReady reports whether another node is reachable and was ready at its last ping.
func (r *Registry) PeerReady(v *raftnode.View, id string) bool {
	p := v.Peer(id)
	return p != nil && p.Contact && p.Linked && !r.peerRecord(p).attrs.NotReady
}

// SetPromotion stores how the local node became master, so that the node's record can include it.
func (r *Registry) SetPromotion(c *status.Change) { r.promotion.Store(c) }

// Promotion returns the record of how the leader in v last became master, or nil if that is
// unknown.
func (r *Registry) Promotion(v *raftnode.View) *status.Change {
	if p := v.Peer(v.Leader); p != nil {
		return r.peerRecord(p).attrs.Promotion
	}
	return r.promotion.Load()
}

// SetSystem must be called whenever the replicated system state changes.
func (r *Registry) SetSystem(sys *store.System) {
	r.mu.Lock()
	defer r.mu.Unlock()
	prev := r.Health()
	for id, h := range sys.Health {
		if last, ok := prev[id]; !ok || last.Down != h.Down {
			r.mu.healthChanged[id] = r.clock.Boot()
		}
	}
	r.system.Store(sys)
}

// HealthAge returns the time since node id was last marked as up or down in the log.
func (r *Registry) HealthAge(id string) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.clock.Boot() - r.mu.healthChanged[id]
}

// System returns the replicated system state, or nil before the first entry is applied.
func (r *Registry) System() *store.System { return r.system.Load() }

// ExpectedVoters returns the value of expected-voters in the log, or 0 if there is none.
func (r *Registry) ExpectedVoters() int {
	if sys := r.system.Load(); sys != nil {
		return sys.Settings.ExpectedVoters
	}
	return 0
}

// Committed returns the member records in the log, by node ID.
func (r *Registry) Committed() map[string]store.Member {
	if sys := r.system.Load(); sys != nil {
		return sys.Members
	}
	return nil
}

// Health returns the health records in the log, by node ID.
func (r *Registry) Health() map[string]store.Health {
	if sys := r.system.Load(); sys != nil {
		return sys.Health
	}
	return nil
}

// CommonLevel returns the highest apply level that all voters and all reachable non-voters support.
// It returns 0 unless every voter is reachable and has an up-to-date record in the log.
func (r *Registry) CommonLevel(v *raftnode.View) int {
	reachable := map[string]store.Member{r.local.self.ID: r.local.record()}
	for i := range v.Peers {
		p := &v.Peers[i]
		if rec := r.peerRecord(p); rec.valid && p.Contact {
			reachable[p.ID] = rec.entry.Member
		}
	}
	committed := r.Committed()
	for _, id := range v.Voters {
		if m, ok := reachable[id]; !ok || m != committed[id] {
			return 0
		}
	}
	level := r.local.self.Level
	for _, m := range reachable {
		level = min(level, m.Level)
	}
	return level
}
