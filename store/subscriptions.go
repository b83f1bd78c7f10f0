package store

import (
	"cmp"
	"crypto/sha256"
	"iter"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/glob"
)

// TopicKind is the kind of a Topic. The values are part of the log and snapshot formats.
type TopicKind uint8

// Topic kinds.
const (
	TopicChannel TopicKind = iota
	TopicPattern
	TopicShard
	TopicKinds // number of kinds
)

// Topic is a channel or pattern with its number of subscribers in one process.
type Topic struct {
	Kind        TopicKind
	Name        []byte // a result of TopicName
	Subscribers int64
}

// MaxTopicName is the length of the patterns that TopicName has shortened. All other names are
// shorter.
const MaxTopicName = 512

// TopicName returns the name under which a topic is stored, which may alias name. A channel is
// replaced with a hash, and so is the end of a long pattern.
func TopicName(k TopicKind, name []byte) []byte {
	if k == TopicPattern && len(name) < MaxTopicName {
		return name
	}
	const hashSize = 16
	sum := sha256.Sum256(name)
	if k == TopicPattern {
		return slices.Concat(name[:MaxTopicName-hashSize], sum[:hashSize])
	}
	return sum[:hashSize]
}

// Subscriptions holds the subscriber counts that each node's process has registered, so that
// scripts see the same counts on all nodes. It is immutable and safe for concurrent use. A nil
// *Subscriptions is empty.
type Subscriptions struct {
	processes []processTopics // sorted by ID; none is empty
}

type processTopics struct {
	id uint64
	// sets holds a sorted set for each kind, in which a topic's score is its subscriber count.
	sets [TopicKinds]collection.Body
}

func (p *processTopics) set(k TopicKind) collection.SortedSet {
	return collection.SortedSetOf(p.sets[k], 0)
}

func (p *processTopics) len() (n int) {
	for k := range p.sets {
		n += p.sets[k].Len
	}
	return n
}

func (s *Subscriptions) list() []processTopics {
	if s == nil {
		return nil
	}
	return s.processes
}

func (s *Subscriptions) find(process uint64) (i int, found bool) {
	return slices.BinarySearchFunc(s.list(), process, func(p processTopics, id uint64) int { return cmp.Compare(p.id, id) })
}

// With returns a copy of s in which a process has the given subscriber counts for the topics. A
// count of 0 removes the topic. It takes O(log n) time per topic.
func (s *Subscriptions) With(process uint64, topics []Topic) *Subscriptions {
	p := processTopics{id: process}
	i, found := s.find(process)
	if found {
		p = s.processes[i]
	}
	for k := range TopicKinds {
		set := p.set(k)
		for _, t := range topics {
			if t.Kind == k && t.Subscribers > 0 {
				set.Set(collection.Member{Name: t.Name, Score: float64(t.Subscribers)})
			} else if t.Kind == k {
				set.Delete(t.Name)
			}
		}
		p.sets[k] = set.Body()
	}
	if s = s.Without(process); p.len() == 0 {
		return s
	}
	return &Subscriptions{slices.Insert(slices.Clone(s.list()), i, p)}
}

// Without returns a copy of s without the topics of a process.
func (s *Subscriptions) Without(process uint64) *Subscriptions {
	rest := slices.DeleteFunc(slices.Clone(s.list()), func(p processTopics) bool { return p.id == process })
	if len(rest) == 0 {
		return nil
	}
	return &Subscriptions{rest}
}

// Processes returns the IDs of the processes that have topics, in ascending order.
func (s *Subscriptions) Processes() (ids []uint64) {
	for _, p := range s.list() {
		ids = append(ids, p.id)
	}
	return ids
}

// Len returns the number of a process's topics.
func (s *Subscriptions) Len(process uint64) int {
	if i, found := s.find(process); found {
		return s.processes[i].len()
	}
	return 0
}

// All iterates over the topics of one kind, each with the ID of its process. The order depends only
// on the contents.
func (s *Subscriptions) All(k TopicKind) iter.Seq2[uint64, Topic] {
	return func(yield func(uint64, Topic) bool) {
		for _, p := range s.list() {
			set := p.set(k)
			for m := range set.From(0) {
				if !yield(p.id, Topic{k, m.Name, int64(m.Score)}) {
					return
				}
			}
		}
	}
}

func (s *Subscriptions) digest() (sum uint64) {
	for _, p := range s.list() {
		for k := range p.sets {
			sum += mixAll(p.id, uint64(k), p.sets[k].Hash(0))
		}
	}
	return sum
}

// Subscriptions returns the subscriptions as of the last Update. It is lock-free.
func (s *Store) Subscriptions() *Subscriptions { return s.published.subscriptions.Load() }

// Count returns the number of subscribers of a channel or shard channel, and charges m.
func (s *Subscriptions) Count(m *Meter, k TopicKind, channel []byte) (n int64) {
	m.Spend(LookupWork + 2*int64(len(channel)))
	name := TopicName(k, channel)
	for _, p := range s.list() {
		m.Spend(LookupWork)
		set := p.set(k)
		count, _ := set.Score(name)
		n += int64(count)
	}
	return n
}

// CountMatching returns the number of pattern subscriptions that match a channel, and charges m. A
// shortened pattern always counts as a match. If matching exhausts its budget, which suffices for
// thousands of ordinary patterns, the result is approximate but never 0.
func (s *Subscriptions) CountMatching(m *Meter, channel []byte) (n int64) {
	const budget, visitWork, unitWork = 1 << 16, 12, 3
	left := glob.Work(budget)
	for _, t := range s.All(TopicPattern) {
		left -= visitWork
		if len(t.Name) == MaxTopicName || glob.MatchWithin(&left, t.Name, channel) || left <= 0 {
			n += t.Subscribers
		}
		if left <= 0 {
			break
		}
	}
	m.Spend(unitWork * int64(budget-left))
	return n
}
