package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"
)

// cache keeps the newest entries in memory, so that nothing is read from disk for followers that
// keep up. Both the number of entries and their bytes are limited.
type cache struct {
	mu       sync.RWMutex
	slots    []*raft.Log // by index modulo length
	oldest   uint64      // the lowest index that may be in a slot
	next     uint64      // the index after the newest, 0 while empty
	bytes    int64
	maxBytes int64
}

const (
	cacheEntries = 512
	cacheBytes   = 48 << 20
)

func newCache(entries int, maxBytes int64) *cache {
	return &cache{slots: make([]*raft.Log, entries), maxBytes: maxBytes}
}

func (c *cache) slot(index uint64) **raft.Log { return &c.slots[index%uint64(len(c.slots))] }

// get copies the entry at index into into, if it is here.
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

// add takes entries that are in the log. They must not be changed afterwards.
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
			continue // bigger than everything that may be kept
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
