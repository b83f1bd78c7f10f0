package collection

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestStreamIDEncodingPreservesOrder(t *testing.T) {
	rnd := testkit.Rand(t)
	half := func() uint64 { return rnd.Uint64() >> rnd.IntN(65) }
	for range 10_000 {
		a, b := StreamID{half(), half()}, StreamID{half(), half()}
		if rnd.IntN(2) == 0 {
			b.Ms = a.Ms
		}
		decoded, rest := decodeID(a.encode(nil))
		if decoded != a || len(rest) != 0 || cmp.Compare(string(a.encode(nil)), string(b.encode(nil))) != a.Compare(b) {
			t.Fatalf("%s and %s are encoded as %x and %x", a, b, a.encode(nil), b.encode(nil))
		}
	}
}

// streamModel holds the contents of a stream in plain Go values.
type streamModel struct {
	ids     []StreamID
	entries map[StreamID]string
	groups  map[string]*groupModel
}

type groupModel struct {
	consumers map[string]bool
	pending   map[StreamID]string // the consumer of each pending entry
}

// streamNames includes names that are prefixes of each other or resemble the bytes of a key.
var streamNames = []string{"", "\x00", "\x00\x00", "\x01", "a", "a\x00", "ab", "\xff\xff", strings.Repeat("n", MaxStreamName)}

func (m *streamModel) append(t *testing.T, rnd *rand.Rand, s *Stream) {
	t.Helper()
	id := s.State().LastID
	if id.Seq++; rnd.IntN(50) == 0 {
		id = StreamID{Ms: id.Ms + 1 + rnd.Uint64N(1000)}
	}
	var fields [][]byte
	for range 1 + rnd.IntN(2) {
		fields = append(fields, fmt.Append(nil, "f", rnd.IntN(8)), make([]byte, size(rnd)))
	}
	if !s.Append(id, fields) || s.Append(id, fields) {
		t.Fatalf("%s was not accepted exactly once", id)
	}
	m.ids, m.entries[id] = append(m.ids, id), describeFields(fields)
}

func describeFields(fields [][]byte) (text string) {
	for pair := range slices.Chunk(fields, 2) {
		text += fmt.Sprintf("%s=%d ", pair[0], len(pair[1]))
	}
	return text
}

func (m *streamModel) changeGroup(t *testing.T, rnd *rand.Rand, s *Stream) {
	t.Helper()
	name, consumer := streamNames[rnd.IntN(len(streamNames))], streamNames[rnd.IntN(len(streamNames))]
	g, id := m.groups[name], StreamID{Ms: rnd.Uint64N(3) << 8, Seq: rnd.Uint64N(30)}
	var got, want bool
	switch choice := rnd.IntN(200); {
	case g == nil:
		got, want = s.SetGroup(Group{Name: []byte(name)}), true
		m.groups[name] = &groupModel{consumers: map[string]bool{}, pending: map[StreamID]string{}}
	case choice == 0:
		got, want = s.DeleteGroup([]byte(name)), true
		delete(m.groups, name)
	case choice < 5:
		got, want = s.DeleteConsumer([]byte(name), []byte(consumer)), g.consumers[consumer]
		delete(g.consumers, consumer)
		maps.DeleteFunc(g.pending, func(_ StreamID, owner string) bool { return owner == consumer })
	case !g.consumers[consumer]:
		got, want = s.SetConsumer([]byte(name), Consumer{Name: []byte(consumer)}), true
		g.consumers[consumer] = true
	case choice < 50:
		_, want = g.pending[id]
		got = s.DeletePending([]byte(name), id)
		delete(g.pending, id)
	default:
		_, found := g.pending[id]
		got, want = s.SetPending([]byte(name), PendingEntry{ID: id, Consumer: []byte(consumer)}), !found
		g.pending[id] = consumer
	}
	if got != want {
		t.Fatalf("a change to group %q returned %v", name, got)
	}
}

func (m *streamModel) describe() (lines []string) {
	for _, id := range m.ids {
		lines = append(lines, fmt.Sprint(id, m.entries[id]))
	}
	for _, name := range slices.Sorted(maps.Keys(m.groups)) {
		g := m.groups[name]
		ids := slices.SortedFunc(maps.Keys(g.pending), StreamID.Compare)
		lines = append(lines, fmt.Sprint("group", name, len(g.consumers), len(ids)))
		for _, id := range ids {
			lines = append(lines, fmt.Sprint("pending", id, g.pending[id]))
		}
		for _, consumer := range slices.Sorted(maps.Keys(g.consumers)) {
			owned := slices.DeleteFunc(slices.Clone(ids), func(id StreamID) bool { return g.pending[id] != consumer })
			lines = append(lines, fmt.Sprint("consumer", consumer, len(owned), owned))
		}
	}
	return lines
}

func describeStream(s *Stream) (lines []string) {
	for e := range s.From(0) {
		var fields [][]byte
		for name, value := range e.Fields() {
			fields = append(fields, name, value)
		}
		lines = append(lines, fmt.Sprint(e.ID, describeFields(fields[:2*e.Len()])))
	}
	for g := range s.Groups() {
		lines = append(lines, fmt.Sprint("group", string(g.Name), s.ConsumerCount(g.Name), s.PendingCount(g.Name)))
		for p := range s.PendingFrom(g.Name, StreamID{}) {
			lines = append(lines, fmt.Sprint("pending", p.ID, string(p.Consumer)))
		}
		for c := range s.Consumers(g.Name) {
			owned := slices.Collect(s.OwnedFrom(g.Name, c.Name, StreamID{}))
			lines = append(lines, fmt.Sprint("consumer", string(c.Name), s.OwnedCount(g.Name, c.Name), owned))
		}
	}
	return lines
}

// Edits agree with a model, do not affect shared versions, and can be rolled back.
func TestStreamMatchesModel(t *testing.T) {
	rnd := testkit.Rand(t)
	m := streamModel{entries: map[StreamID]string{}, groups: map[string]*groupModel{}}
	var body, shared Body
	var log Log
	var sharedLines []string
	for round := range 200 {
		for range 10 {
			savepoint := log.Savepoint()
			undone := StreamOf(body.Edit(&log, false), seed)
			undone.DeleteGroup([]byte("a"))
			undone.Append(MaxStreamID(), [][]byte{nil, nil})
			undone.Body()
			log.Rollback(savepoint)

			s := StreamOf(body.Edit(&log, false), seed)
			for range rnd.IntN(4) {
				m.append(t, rnd, &s)
				m.changeGroup(t, rnd, &s)
			}
			if from := rnd.IntN(len(m.ids) + 1); rnd.IntN(4) == 0 {
				to := min(from+rnd.IntN(8), len(m.ids))
				s.Delete(from, to)
				m.ids = slices.Delete(m.ids, from, to)
			}
			body = s.Body()
			log.Reset()
		}
		check(t, "stream", body)
		s, old := StreamOf(body.Borrow(), seed), StreamOf(shared, seed)
		if !slices.Equal(describeStream(&s), m.describe()) || s.Len() != len(m.ids) || s.GroupCount() != len(m.groups) {
			t.Fatalf("round %d: the stream differs from the model", round)
		}
		if !slices.Equal(describeStream(&old), sharedLines) {
			t.Fatalf("round %d: a shared version has changed", round)
		}
		if round%10 == 0 {
			shared, sharedLines = body, m.describe()
			shared.Tree.Share()
		}
	}
}

// Field names that repeat are stored once.
func TestStreamStoresRepeatedNamesOnce(t *testing.T) {
	s := StreamOf(Body{}, seed)
	name := []byte(strings.Repeat("n", 100))
	for i := range uint64(1000) {
		s.Append(StreamID{Ms: 1 << 40, Seq: i}, [][]byte{name, []byte("v")})
	}
	if b := s.Body(); b.Size() > 25*1000 {
		t.Errorf("1,000 entries take %d bytes", b.Size())
	}
}
