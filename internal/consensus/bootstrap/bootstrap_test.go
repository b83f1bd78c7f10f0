package bootstrap

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
)

var three = []datadir.Peer{{ID: "n1", Addr: "a:1"}, {ID: "n2", Addr: "b:1"}, {ID: "n3", Addr: "c:1"}}

func TestDecide(t *testing.T) {
	empty := state{stage: datadir.StageEmpty, peers: three}
	ready := state{stage: datadir.StageReady, cluster: "C", peers: three}
	formed := state{stage: datadir.StageFormed, cluster: "C", peers: three}
	other := state{stage: datadir.StageReady, cluster: "D", peers: three}
	otherFormed := state{stage: datadir.StageFormed, cluster: "D", peers: three}
	list := state{stage: datadir.StageEmpty, peers: three[:2]}
	for name, tc := range map[string]struct {
		own     state
		self    string
		n2, n3  *state // the peers' responses; nil if a peer does not respond
		next    datadir.Stage
		cluster string
		wait    string // substring of the reason to wait
	}{
		"lowest ID generates the cluster ID":                  {empty, "n1", &empty, &empty, datadir.StageReady, "", ""},
		"lowest ID adopts an existing cluster ID":             {empty, "n1", &ready, &empty, datadir.StageReady, "C", ""},
		"other nodes wait for the cluster ID":                 {empty, "n0x", &empty, &empty, "", "", "n1 to generate"},
		"other nodes copy it from a ready node":               {empty, "n0x", &ready, &empty, datadir.StageReady, "C", ""},
		"empty node waits for a silent peer":                  {empty, "n1", &empty, nil, "", "", "waiting for n3"},
		"empty node waits even if another peer is ready":      {empty, "n0x", &ready, nil, "", "", "waiting for n3"},
		"empty node does not bootstrap into a formed cluster": {empty, "n1", &formed, &ready, "", "", "master to add this node"},
		"one formed peer is enough to prevent a bootstrap":    {empty, "n1", nil, &formed, "", "", "master to add this node"},
		"two cluster IDs are reported":                        {empty, "n1", &ready, &other, "", "", "different cluster"},
		"different peer list is reported":                     {empty, "n1", &empty, &list, "", "", "different peer list"},
		"ready node bootstraps when all are ready":            {ready, "n1", &ready, &ready, datadir.StageFormed, "C", ""},
		"ready node bootstraps when some are formed":          {ready, "n1", &formed, &ready, datadir.StageFormed, "C", ""},
		"ready node waits for an empty peer":                  {ready, "n1", &empty, &ready, "", "", "n2 to become ready"},
		"ready node waits for a silent peer":                  {ready, "n1", nil, &formed, "", "", "waiting for n2"},
		"ready node does not join a different cluster":        {ready, "n1", &ready, &otherFormed, "", "", "different cluster"},
		"peers are ready with a different cluster ID":         {ready, "n1", &other, &other, "", "", "different cluster"},
		"formed peer takes precedence":                        {empty, "n1", &formed, &other, "", "", "master to add this node"},
	} {
		t.Run(name, func(t *testing.T) {
			states, missing := map[string]state{}, []string(nil)
			for id, s := range map[string]*state{"n2": tc.n2, "n3": tc.n3} {
				if s == nil {
					missing = append(missing, id)
				} else {
					states[id] = *s
				}
			}
			next, cluster, wait := decide(&tc.own, tc.self, states, missing)
			if next != tc.next || cluster != tc.cluster || !strings.Contains(wait, tc.wait) || (wait == "") != (tc.wait == "") {
				t.Errorf("got %q %q, waiting %q", next, cluster, wait)
			}
		})
	}
}

// bootstrapModel simulates three nodes bootstrapping a cluster, driven by a sequence of events. The
// events include crashes, which lose no data, and disk wipes.
type bootstrapModel struct {
	nodes [3]state
	// promised is set once two nodes are formed at the same time. A vote or entry counts toward a
	// quorum only if both its sender and receiver are formed, so nothing can be committed earlier.
	promised bool
}

func (m *bootstrapModel) tick(i int, reach func(j int) bool, name func() string) {
	own := m.nodes[i]
	if own.stage == datadir.StageFormed {
		return
	}
	states, missing := map[string]state{}, []string(nil)
	for j := range m.nodes {
		switch {
		case j == i:
		case reach(j):
			states[three[j].ID] = m.nodes[j]
		default:
			missing = append(missing, three[j].ID)
		}
	}
	next, cluster, _ := decide(&own, three[i].ID, states, missing)
	switch next {
	case datadir.StageReady:
		if cluster == "" {
			cluster = name()
		}
		m.nodes[i].stage, m.nodes[i].cluster = datadir.StageReady, cluster
	case datadir.StageFormed:
		m.nodes[i].stage = datadir.StageFormed
		m.promised = m.promised || m.formed() >= 2
	default:
	}
}

func (m *bootstrapModel) formed() (count int) {
	for i := range m.nodes {
		if m.nodes[i].stage == datadir.StageFormed {
			count++
		}
	}
	return count
}

// Regardless of the order of events, a wiped node never bootstraps again once two nodes have been
// in StageFormed at the same time, because those nodes may have committed entries. All formed nodes
// are in the same cluster.
func FuzzBootstrapIsSafe(f *testing.F) {
	f.Add([]byte{0, 1, 2, 0, 1, 2, 0, 1, 2})
	f.Add([]byte{0, 1, 2, 0, 9, 1, 2, 0})
	// This seed wipes the only formed node and then a second node.
	f.Add([]byte{48, 50, 49, 48, 21, 48, 50, 215, 50, 50})
	f.Fuzz(func(t *testing.T, events []byte) {
		var m bootstrapModel
		names := 0
		for i := range m.nodes {
			m.nodes[i] = state{stage: datadir.StageEmpty, peers: three}
		}
		var wipedAfter [3]bool // the node was wiped after entries may have been committed
		for _, e := range events {
			i := int(e) % 3
			switch op := int(e) / 3 % 8; op {
			case 7: // the disk is lost
				m.nodes[i] = state{stage: datadir.StageEmpty, peers: three}
				wipedAfter[i] = wipedAfter[i] || m.promised
			default: // query the peers, some of which may not respond
				m.tick(i, func(j int) bool { return op < 4 || op-4 == j }, func() string {
					names++
					return strings.Repeat("c", names)
				})
			}
			lost := 0
			for j := range m.nodes {
				if wipedAfter[j] {
					lost++
				}
			}
			if lost > 1 {
				return // a majority of disks is lost, so there are no guarantees
			}
			var clusters []string
			for j, n := range m.nodes {
				if n.stage == datadir.StageFormed {
					clusters = append(clusters, n.cluster)
					if wipedAfter[j] {
						t.Fatalf("n%d was wiped and bootstrapped again: %v", j+1, events)
					}
				}
			}
			if len(slices.Compact(clusters)) > 1 {
				t.Fatalf("two clusters: %v", clusters)
			}
		}
	})
}

// Any bootstrap state that parses survives a round trip.
func FuzzBootstrapState(f *testing.F) {
	for _, s := range []state{
		{stage: datadir.StageEmpty, peers: []datadir.Peer{{ID: "n1", Addr: "a:1"}, {ID: "n2", Addr: "b:1"}}},
		{stage: datadir.StageFormed, cluster: "c"},
	} {
		f.Add(s.encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := parseState(b)
		if err != nil {
			return
		}
		again, err := parseState(s.encode())
		if err != nil || again.stage != s.stage || again.cluster != s.cluster || !slices.Equal(again.peers, s.peers) {
			t.Errorf("%+v became %+v, %v", s, again, err)
		}
	})
}
