package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"
)

// cache holds the newest entries in memory, so that replicating to up-to-date followers needs no
// disk reads. It is limited by both entry count and bytes.
type cache struct {
	mu       sync.RWMutex
	slots    []*raft.Log // ring buffer, indexed by log index modulo its length
	oldest   uint64      // lowest index that may be cached
	next     uint64      // index after the newest entry; 0 if empty
	bytes    int64
	maxBytes int64
}

const (
	cacheEntries = 512
	cacheBytes   = 4 << 20
)

func newCache(entries int, maxBytes int64) *cache {
	return &cache{slots: make([]*raft.Log, entries), maxBytes: maxBytes}
}

func (c *cache) slot(index uint64) **raft.Log { return &c.slots[index%uint64(len(c.slots))] }

func (c *cache) get(index uint64, into *raft.Log) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	e := *c.slot(index)
	if e == nil || e.Index != index {
		return false
	}
	*into = *e
	return true
}

// add caches entries, which must not be modified afterward.
func (c *cache) add(entries []*raft.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range entries {
		if e.Index != c.next {
			c.drop()
			c.oldest = e.Index
		}
		c.next = e.Index + 1
		for c.oldest < c.next && (c.bytes+int64(len(e.Data)) > c.maxBytes || c.next-c.oldest > uint64(len(c.slots))) {
			c.evict()
		}
		if c.oldest == c.next {
			continue // the entry alone exceeds maxBytes
		}
		*c.slot(e.Index) = e
		c.bytes += int64(len(e.Data))
	}
}

func (c *cache) evict() {
	if p := c.slot(c.oldest); *p != nil {
		c.bytes -= int64(len((*p).Data))
		*p = nil
	}
	c.oldest++
}

func (c *cache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drop()
}

func (c *cache) drop() {
	clear(c.slots)
	c.bytes, c.oldest, c.next = 0, 0, 0
}
