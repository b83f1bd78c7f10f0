package raftfsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
)

// Guard detects requests that crash the process. Its methods are called on the FSM goroutine.
type Guard interface {
	// Admit is called before an entry is applied, and may block. It returns the data to apply in
	// place of l.Data. If it returns an error, the FSM halts.
	Admit(l *raft.Log) ([]byte, error)
	// Executing is called before each unit runs, and Executed afterward. An entry's units are
	// numbered from 0.
	Executing(unit int)
	Executed()
}

type noGuard struct{}

// Admit admits every entry unchanged.
func (noGuard) Admit(l *raft.Log) ([]byte, error) { return l.Data, nil }

// Executing does nothing.
func (noGuard) Executing(int) {}

// Executed does nothing.
func (noGuard) Executed() {}

// unitSkipped is a flag in the unit kind that prevents a request from being executed. The flag
// never appears in Raft's log. MarkSkipped sets it in the copy that goes to the FSM or to a backup.
const unitSkipped = 0x80

// MarkSkipped returns a copy of the entry in which the given units are marked as skipped, so that
// applying them has no effect. If units is empty, it returns data itself.
func MarkSkipped(lookup func(name string) *command.Spec, data []byte, units []int) ([]byte, error) {
	if len(units) == 0 {
		return data, nil
	}
	_, all, err := newEntryDecoder(lookup).decode(data)
	if err != nil {
		return nil, err
	}
	data = bytes.Clone(data)
	for _, i := range units {
		if i >= len(all) || !all[i].isRequest() {
			return nil, fmt.Errorf("%w: skipped unit %d is not a request", ErrBadEntry, i)
		}
		data[all[i].offset] |= unitSkipped
	}
	return data, nil
}

// RequestInfo describes a logged request. It contains no keys or values.
type RequestInfo struct {
	Command string // for a transaction, "exec" followed by the names of its commands
	User    string // "" for the server itself
}

// DescribeRequest describes a unit of an entry. It returns false if the unit does not exist or is
// not a client request.
func DescribeRequest(lookup func(string) *command.Spec, data []byte, unit int) (RequestInfo, bool) {
	_, all, err := newEntryDecoder(lookup).decode(data)
	if err != nil || unit >= len(all) || !all[unit].isRequest() {
		return RequestInfo{}, false
	}
	u := &all[unit]
	if u.kind != unitExec {
		return RequestInfo{u.cmd.Spec.FullName(), u.cmd.User}, true
	}
	names, user := []string{"exec"}, ""
	for i := range u.queue {
		if name := u.queue[i].Spec.FullName(); !slices.Contains(names, name) {
			names = append(names, name)
		}
		user = u.queue[i].User
	}
	return RequestInfo{strings.Join(names, " "), user}, true
}
