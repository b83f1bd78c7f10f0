package raftlog

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// A leader can send an entry to the followers while its own disk still writes it, if the entry
// counts as committed only when a majority has it on disk (Ongaro, Consensus: Bridging Theory and
// Practice, 10.2.1). raft does one after the other, and counts the leader itself as soon as
// StoreLogs has returned. So StoreLogs returns at once if every majority needs another node's
// answer, and the transport holds such answers until Await says that the entry is on the leader's
// disk too. See docs/adr/0019-write-behind.md.

// behindBytes limits the commands that may wait for the disk without raft waiting.
const behindBytes = 4 << 20

// writeBehind is what raft takes for written and the disk has not got yet.
type writeBehind struct {
	first atomic.Uint64 // the lowest such index; 0 if there is none

	mu      sync.Mutex
	moved   sync.Cond   // first has changed, or a write has failed; usable after the first take
	waiting []*raft.Log // to be written next, in order
	bytes   int64       // of the commands that are waiting or being written
	last    uint64      // the highest index that was ever taken
	writing bool        // write runs
	broken  bool        // a write has failed: first stays where it is
}

// take accepts entries that will be written soon. It reports false if too many are waiting or a
// write has failed. write is started in a goroutine, which ends when nothing is waiting.
func (b *writeBehind) take(entries []*raft.Log, size int64, write func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.broken || b.bytes+size > behindBytes {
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

// next returns what to write now that the previous batch, of size bytes, is on disk. nil ends the
// writing.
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

// abandon ends the writing after a failure: what is waiting never reaches the disk.
func (b *writeBehind) abandon() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting, b.writing, b.broken = nil, false, true
	b.moved.Broadcast()
}

// wait returns when no entry up to index, of those taken before the call, is waiting any more. It
// reports whether all of them are on disk.
func (b *writeBehind) wait(index uint64) bool {
	if first := b.first.Load(); first == 0 || first > index {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	index = min(index, b.last) // entries that come meanwhile are not waited for
	for b.writing {
		if first := b.first.Load(); first == 0 || first > index {
			return true
		}
		b.moved.Wait()
	}
	first := b.first.Load()
	return first == 0 || first > index
}

// Await returns when the log is on disk up to index, or with an error if it never will be.
func (l *Log) Await(index uint64) error {
	if !l.behind.wait(index) {
		return errBroken
	}
	return nil
}

// catchUp writes until nothing is waiting.
func (l *Log) catchUp() {
	var written int64
	for {
		batch := l.behind.next(written)
		if len(batch) == 0 {
			return
		}
		written = bytesOf(batch)
		if l.write(batch, written) != nil {
			l.behind.abandon()
			return
		}
	}
}

// mayWriteBehind reports whether raft may continue before entries are on disk: they are commands,
// and this node leads voters of whom it alone is no majority.
func (l *Log) mayWriteBehind(entries []*raft.Log) bool {
	for _, e := range entries {
		if e.Type != raft.LogCommand {
			return false
		}
	}
	return l.cfg.Leads != nil && l.cfg.Leads() && l.cfg.NeedsOthers()
}

func bytesOf(entries []*raft.Log) (n int64) {
	for _, e := range entries {
		n += int64(len(e.Data))
	}
	return n
}
