package mesh

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/internal/sys/codec"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Report is what a node tells other shards about its own. It is encoded as JSON.
type Report struct {
	Cluster string         // see slotmap.Env
	State   *slotmap.State // nil if the cluster is not sharded
	clusterapi.Shard
	Digests Digests
}

// Peer returns the shard as other shards record it.
func (r *Report) Peer() slotmap.Peer {
	p := slotmap.Peer{ID: cmp.Or(r.State, new(slotmap.State)).ID, Cluster: r.Cluster}
	for i := range r.Nodes {
		p.Nodes = append(p.Nodes, r.Nodes[i].Node)
	}
	return p
}

// Info is the reply to SHARD INFO. If Self equals Master, State reflects all changes that were
// acknowledged before the request.
type Info struct {
	Report
	Self   string // the node's ID
	Status NodeStatus
}

// NodeStatus is the part of an Info that only tools need.
type NodeStatus struct {
	// Configured is set if the node has the sharded directive, and all voters have a port for Redis
	// Cluster clients.
	Configured  bool
	Now         int64 // cluster time in ms
	Keys, Bytes int64
	Problem     string            // why the last attempt at the outgoing migration failed
	BrokenLinks map[string]string // why the node cannot use its link, by shard ID
	// PoliciesDiffer is set if another shard last reported different session policies.
	PoliciesDiffer bool
}

// ParseInfo parses an encoded Info or Report.
func ParseInfo(text []byte) (*Info, error) {
	info := new(Info)
	if !slotmap.Fits(text) || json.Unmarshal(text, info) != nil || info.State != nil && !info.State.Valid() ||
		info.Master != "" && info.MasterNode() == nil {
		return nil, errBadReply
	}
	return info, nil
}

type encodedReport struct {
	Report
	text, version string
}

func (m *Mesh) newReport(v *clusterapi.View) Report {
	sys := m.system()
	r := Report{Cluster: sys.Incarnation, Shard: v.Shard, Digests: m.digests.of(&sys)}
	// Omit whatever changes constantly, so that idle links carry only heartbeats.
	if sys.SlotMap != nil {
		r.State = new(*sys.SlotMap)
		r.State.Cursor, r.State.In.Steps = 0, 0
	}
	for i := range r.Nodes {
		r.Nodes[i].Live = clusterapi.Live{Offset: min(r.Nodes[i].Offset, 1)}
	}
	return r
}

// publishReport updates the report that SHARD WATCH returns.
func (m *Mesh) publishReport() {
	r := m.newReport(new(m.cfg.Local(false)))
	if last := m.report.Load(); last != nil && reflect.DeepEqual(&last.Report, &r) {
		return
	}
	if r.Master != "" {
		m.master.Store(&r.Master)
	}
	text, _ := json.Marshal(&r) // cannot fail for this type
	m.report.Store(&encodedReport{r, string(text), digest(string(text))})
	m.outbox.news.Broadcast()
}

func (m *Mesh) info() *Info {
	v := m.cfg.Local(true) // before the state is read
	status := NodeStatus{
		Configured: m.cfg.Settings.Config().Sharded && !v.Partial,
		Now:        m.cfg.Cluster.Now(), Bytes: m.cfg.Store.Used(), Problem: *m.problem.Load(), BrokenLinks: map[string]string{},
	}
	m.cfg.Store.View(0, 0, func(r *store.Reader) { status.Keys = int64(r.Len()) })

	report := m.newReport(&v)
	for id, l := range *m.links.Load() {
		peer := l.status.Load()
		if peer.err != nil {
			status.BrokenLinks[id] = peer.err.Error()
		}
		if peer.report != nil && peer.report.Digests.Policies != report.Digests.Policies {
			status.PoliciesDiffer = true
		}
	}
	return &Info{Report: report, Self: v.Self, Status: status}
}

// Digests identifies the replicated state that must be the same on all shards.
type Digests struct{ Users, Policies, Functions string }

// Differences names the parts that differ, as in "users and functions", or returns "".
func (d Digests) Differences(o Digests) string {
	var names []string
	if d.Users != o.Users {
		names = append(names, "users")
	}
	if d.Policies != o.Policies {
		names = append(names, "session policies")
	}
	if d.Functions != o.Functions {
		names = append(names, "functions")
	}
	return strings.Join(names, " and ")
}

// digester caches the digests of the system state.
type digester struct {
	mu        sync.Mutex // guards the other fields
	shared    *store.SharedRecords
	libraries []string
	digests   Digests
}

func (d *digester) of(sys *store.System) Digests {
	var libraries []string
	for _, code := range sys.Scripts.All(store.ScriptLibrary) {
		libraries = append(libraries, code)
	}
	slices.Sort(libraries)
	d.mu.Lock()
	defer d.mu.Unlock()
	if sys.Shared == nil || sys.Shared == d.shared && slices.Equal(libraries, d.libraries) {
		return d.digests
	}
	var users, policies []string
	for u := range sys.Users.All() {
		users = append(users, u.Name(), store.UserRecord(u).Contents)
	}
	for _, p := range sys.Policies {
		policies = append(policies, p.Name, p.Encode())
	}
	d.shared, d.libraries, d.digests = sys.Shared, libraries, Digests{digest(users...), digest(policies...), digest(libraries...)}
	return d.digests
}

func digest(parts ...string) string {
	h := sha256.New()
	for _, part := range parts {
		h.Write(codec.AppendBytes(nil, part))
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}
