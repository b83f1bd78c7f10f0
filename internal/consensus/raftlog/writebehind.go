package raftlog

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// A leader may replicate an entry while writing it to its own disk, as long as the entry commits
// only once a majority has it on disk (Ongaro, Consensus: Bridging Theory and Practice, 10.2.1).
// hashicorp/raft does these steps sequentially and counts the leader as soon as StoreLogs returns.
// So StoreLogs returns immediately if every quorum needs another node's acknowledgment, and the
// transport delays those acknowledgments until Await confirms that the entry is on the leader's
// disk too. See docs/adr/0019-write-behind.md.

// maxPendingBytes limits the command bytes that may be queued for the disk without blocking Raft.
const maxPendingBytes = 4 << 20

// writeBehind queues entries that Raft considers written but that are not on disk yet.
type writeBehind struct {
	first atomic.Uint64 // lowest pending index; 0 if none

	mu      sync.Mutex
	moved   sync.Cond   // signaled on progress or failure; initialized by enqueue
	waiting []*raft.Log // next entries to write, in order
	bytes   int64       // command bytes queued or being written
	last    uint64      // highest index ever enqueued
	writing bool        // the writer goroutine is running
	broken  bool        // a write failed, so writeBehind.first no longer advances
}

// enqueue queues entries and runs the write function in a new goroutine unless one is already
// running. It returns false if the queue is full or a write has failed.
func (b *writeBehind) enqueue(entries []*raft.Log, size int64, write func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.broken || b.bytes+size > maxPendingBytes {
		return false
	}
	b.waiting = append(b.waiting, entries...)
	b.bytes += size
	b.last = entries[len(entries)-1].Index
	if b.first.Load() == 0 {
		b.first.Store(entries[0].Index)
	}
	if !b.writing {
		b.moved.L = &b.mu
		b.writing = true
		go write()
	}
	return true
}

// next returns the next batch to write. It is called once the previous batch has reached the disk;
// size is the size of that batch. If the result is empty, the writer exits.
func (b *writeBehind) next(size int64) []*raft.Log {
	b.mu.Lock()
	defer b.mu.Unlock()
	batch := b.waiting
	b.waiting, b.bytes = nil, b.bytes-size
	if len(batch) > 0 {
		b.first.Store(batch[0].Index)
	} else {
		b.first.Store(0)
		b.writing = false
	}
	b.moved.Broadcast()
	return batch
}

// abandon stops the writer after a failure. Queued entries are never written.
func (b *writeBehind) abandon() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting, b.writing, b.broken = nil, false, true
	b.moved.Broadcast()
}

// wait blocks until the queued entries up to index have been written or have failed, and reports
// whether all of them reached the disk.
func (b *writeBehind) wait(index uint64) bool {
	if first := b.first.Load(); first == 0 || first > index {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	index = min(index, b.last) // do not wait for entries enqueued later
	for b.writing {
		if first := b.first.Load(); first == 0 || first > index {
			return true
		}
		b.moved.Wait()
	}
	first := b.first.Load()
	return first == 0 || first > index
}

// Await blocks until the log is durable up to index. It returns an error if a write fails before
// the log reaches that index.
func (l *Log) Await(index uint64) error {
	if !l.behind.wait(index) {
		return errBroken
	}
	return nil
}

func (l *Log) flush() {
	var written int64
	for {
		batch := l.behind.next(written)
		if len(batch) == 0 {
			return
		}
		written = dataSize(batch)
		if l.write(batch, written) != nil {
			l.behind.abandon()
			return
		}
	}
}

// mayWriteBehind reports whether Raft may proceed before the entries are on disk. They must all be
// commands, and this node must be a leader that cannot commit alone.
func (l *Log) mayWriteBehind(entries []*raft.Log) bool {
	for _, e := range entries {
		if e.Type != raft.LogCommand {
			return false
		}
	}
	return l.cfg.Leads != nil && l.cfg.Leads() && l.cfg.NeedsOthers()
}

func dataSize(entries []*raft.Log) (n int64) {
	for _, e := range entries {
		n += int64(len(e.Data))
	}
	return n
}
