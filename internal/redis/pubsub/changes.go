package pubsub

import "github.com/holdfast/holdfast/internal/sys/wake"

// Count is the number of subscribers of a channel or pattern.
type Count struct {
	Kind        Kind
	Name        string
	Subscribers int
}

// Report is the result of TakeChanges.
type Report struct {
	Counts   []Count // in no particular order
	Full     bool    // Counts lists all channels and patterns with subscribers, not the changed ones
	Topics   int     // number of channels and patterns with subscribers
	Patterns int     // how many of Topics are patterns
	Changes  uint64  // the result of Hub.Changes as of the report
}

// changeLog records the channels and patterns whose subscriber counts have changed. It is guarded
// by the hub's lock.
type changeLog struct {
	notify  chan<- struct{} // nil unless changes are recorded
	changed map[Count]bool  // Subscribers is 0 in the keys
	bytes   int64           // the names are no longer recorded once this exceeds maxChangeBytes
	total   uint64
}

const maxChangeBytes = 4 << 20

func (c *changeLog) add(k Kind, name string) {
	if c.notify == nil {
		return
	}
	c.total++
	if key := (Count{Kind: k, Name: name}); !c.changed[key] {
		if c.bytes += cost(name); c.bytes <= maxChangeBytes {
			c.changed[key] = true
		}
	}
	wake.Notify(c.notify)
}

// RecordChanges makes the hub record each change of a subscriber count for TakeChanges, and then
// signal the channel, which must have a capacity of 1.
func (h *Hub) RecordChanges(notify chan<- struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.changes = changeLog{notify: notify, changed: map[Count]bool{}}
}

// Changes returns the number of changes recorded so far.
func (h *Hub) Changes() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.changes.total
}

// TakeChanges reports the counts that have changed since the last call. It reports all counts if
// full is set or there were too many changes.
func (h *Hub) TakeChanges(full bool) Report {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &h.changes
	r := Report{Full: full || c.bytes > maxChangeBytes, Patterns: len(h.topics[ToPattern]), Changes: c.total}
	for k, topics := range h.topics {
		if r.Topics += len(topics); !r.Full {
			continue
		}
		for name, t := range topics {
			r.Counts = append(r.Counts, Count{Kind(k), name, len(t.members)})
		}
	}
	if !r.Full {
		for count := range c.changed {
			if t := h.topics[count.Kind][count.Name]; t != nil {
				count.Subscribers = len(t.members)
			}
			r.Counts = append(r.Counts, count)
		}
	}
	if c.bytes > 0 {
		c.changed, c.bytes = map[Count]bool{}, 0
	}
	return r
}
