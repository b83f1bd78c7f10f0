package migrator

import (
	"errors"
	"sync"

	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/slotmap"
)

// maxBacklog limits the memory of the writes that have not been sent, in bytes.
const maxBacklog = 256 << 20

var (
	errBacklog  = errors.New("clients are writing to the slots faster than the writes can be copied")
	errReplaced = errors.New("this node has installed a snapshot")
)

// journal collects the writes to the migrating slots.
type journal struct {
	slots slotmap.Set

	mu struct {
		sync.Mutex
		changes []store.Change
		bytes   int64
		err     error // set if changes were dropped
	}
}

var _ store.Journal = (*journal)(nil)

func (j *journal) Changed(changes []store.Change) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for i := 0; i < len(changes) && j.mu.err == nil; i++ {
		if c := &changes[i]; c.HasKey() && j.slots.Contains(slotmap.SlotOf(c.Key)) {
			j.mu.changes = append(j.mu.changes, *c)
			if j.mu.bytes += c.Memory(); j.mu.bytes > maxBacklog {
				j.mu.changes, j.mu.err = nil, errBacklog
			}
		}
	}
}

func (j *journal) Lost() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mu.changes, j.mu.err = nil, errReplaced
}

// backlog returns slotmap.Drained if take would return nothing, and otherwise the given estimate.
func (j *journal) backlog(estimate slotmap.Backlog) slotmap.Backlog {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case j.mu.err != nil:
		return slotmap.Behind
	case len(j.mu.changes) == 0:
		return slotmap.Drained
	}
	return estimate
}

func (j *journal) take() (changes []store.Change, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	changes, j.mu.changes, j.mu.bytes = j.mu.changes, nil, 0
	return changes, j.mu.err
}
