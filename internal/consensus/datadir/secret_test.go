package datadir

import (
	"fmt"
	"slices"
	"testing"
)

// modelNode is a node's secret set and the state it tracks as leader.
type modelNode struct {
	SecretSet
	term   uint64             // last term in which the node was leader
	stored map[int]setVersion // the set that each node acknowledged in that term
}

// rotationModel simulates the members of a cluster during secret rotations.
type rotationModel struct {
	nodes     []*modelNode
	leader    int
	term      uint64
	generated int // secrets generated so far
}

func newRotationModel() *rotationModel {
	m := new(rotationModel)
	for range 3 {
		m.nodes = append(m.nodes, &modelNode{SecretSet: SecretSet{Format: secretFormat, Secrets: [][]byte{[]byte("first")}}})
	}
	m.elect(0)
	return m
}

func (m *rotationModel) elect(id int) {
	m.term++
	m.leader = id
	m.nodes[id].term, m.nodes[id].stored = m.term, map[int]setVersion{}
}

// exchange sends the leader's set to a node, as package rotation does.
func (m *rotationModel) exchange(id int) {
	l, n := m.nodes[m.leader], m.nodes[id]
	if l == n {
		return
	}
	if n.supersededBy(&l.SecretSet, true) {
		n.SecretSet = l.SecretSet
	}
	l.stored[id] = setVersion{term: n.Term, step: n.Step}
	if l.supersededBy(&n.SecretSet, false) {
		l.SecretSet = n.SecretSet
	}
}

// act makes a node start a rotation or take the next step. The node may have been deposed since it
// last confirmed its leadership.
func (m *rotationModel) act(id int) {
	n := m.nodes[id]
	var next SecretSet
	switch {
	case n.stored == nil:
		return
	case !n.Rotating():
		m.generated++
		next = n.StartRotation(fmt.Append(nil, "secret ", m.generated), n.term, false)
	default:
		for other := range m.nodes {
			if has := n.stored[other]; other != id && (has.term != n.Term || has.step != n.Step) {
				return
			}
		}
		next = n.NextStep(n.term)
	}
	if n.supersededBy(&next, true) {
		n.SecretSet = next
	}
}

// P1, P3: under any interleaving of leader changes, delayed steps and exchanges, each member
// accepts the dialing secret of every other member, and all members converge on one secret.
func FuzzSecretChange(f *testing.F) {
	f.Add([]byte{3, 1, 2, 3, 1, 2, 3, 1, 2})
	f.Add([]byte{3, 1, 7, 0, 2, 4, 3, 0, 2, 4, 6, 1, 2, 5, 3})
	f.Fuzz(func(t *testing.T, events []byte) {
		m := newRotationModel()
		for i, e := range events {
			switch id := int(e % 3); e / 3 % 3 {
			case 0:
				m.exchange(id)
			case 1:
				m.act(id)
			case 2:
				m.elect(id)
			}
			for a, from := range m.nodes {
				for b, to := range m.nodes {
					if !to.has(from.Secrets[0]) {
						t.Fatalf("after %v: node %d dials with %q, but node %d accepts %q", events[:i+1], a, from.Secrets[0], b, to.Secrets)
					}
				}
			}
		}
		for range 4 { // the leader is stable and starts no further rotation
			for id := range m.nodes {
				m.exchange(id)
			}
			for id := range m.nodes {
				m.exchange(id)
			}
			if m.nodes[m.leader].Rotating() {
				m.act(m.leader)
			}
		}
		for id, n := range m.nodes {
			if n.Rotating() || !slices.Equal(n.Secrets[0], m.nodes[m.leader].Secrets[0]) {
				t.Fatalf("after %v node %d still has %q", events, id, n.Secrets)
			}
		}
	})
}

// setVersion is the version of a secret set that a node has stored.
type setVersion struct{ term, step uint64 }
