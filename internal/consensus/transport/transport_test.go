package transport

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/leadership"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// P8: a rejected append does not delay heartbeats. The peer does not count such an append as
// contact with the leader, so it would otherwise start an election.
func TestRejectedAppendIsNotContact(t *testing.T) {
	open := func() *raft.NetworkTransport {
		n, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, 10*time.Second, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		return n
	}
	remote := open()
	success := make(chan bool, 2)
	go func() { // exits after the last response
		for range cap(success) {
			rpc := <-remote.Consumer()
			rpc.Respond(&raft.AppendEntriesResponse{Term: 3, Success: <-success}, nil)
		}
	}()
	tr := &Transport{NetworkTransport: open(), Config: Config{Lease: &leadership.Lease{}}}
	p := &roster.Peer{ID: "n2"}
	for _, ok := range []bool{false, true} {
		success <- ok
		args := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2}
		if err := tr.send(p, remote.LocalAddr(), args, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		if got := followerOf(p).lastSuccess(3) != 0; got != ok {
			t.Errorf("success %v counts as contact: %v", ok, got)
		}
	}
}

// P1, P6: the commit index of an append never exceeds the index of its last entry. Otherwise Raft
// would apply the follower's later entries, which may have come from another leader.
func TestCommitIndexIsCappedAtLastEntry(t *testing.T) {
	for name, c := range map[string]struct {
		prev, commit, want uint64
		entries            []*raft.Log
	}{
		"nothing new, later entries committed": {prev: 7, commit: 9, want: 7},
		"nothing new":                          {prev: 7, commit: 7, want: 7},
		"part of the committed entries":        {prev: 7, entries: entries(8, 9), commit: 12, want: 9},
		"not committed yet":                    {prev: 7, entries: entries(8, 9), commit: 7, want: 7},
		"truncated by size":                    {prev: 7, entries: []*raft.Log{{Index: 8}, {Index: 9, Data: make([]byte, rpcBytes+1)}}, commit: 9, want: 8},
	} {
		a := &raft.AppendEntriesRequest{PrevLogEntry: c.prev, Entries: c.entries, LeaderCommitIndex: c.commit}
		must(t, fillAppend(a, loaded))
		if a.LeaderCommitIndex != c.want {
			t.Errorf("%s: sent commit index %d, want %d", name, a.LeaderCommitIndex, c.want)
		}
	}
}

// P1, P6: only the entries before the start of the follower's log are removed from an append.
func TestAppendIsTrimmedToLocalLog(t *testing.T) {
	for name, c := range map[string]struct {
		first                uint64
		prev, commit, number uint64 // expected values after trimming
	}{
		"empty log":                         {first: 0, prev: 7, commit: 12, number: 3},
		"log has the previous entry":        {first: 7, prev: 7, commit: 12, number: 3},
		"log starts with the append":        {first: 8, commit: 10, number: 3},
		"log starts inside the append":      {first: 10, commit: 10, number: 1},
		"log starts right after the append": {first: 11, commit: 10},
		"log starts much later":             {first: 99, commit: 10},
	} {
		a := &raft.AppendEntriesRequest{PrevLogEntry: 7, PrevLogTerm: 1, Entries: entries(8, 10), LeaderCommitIndex: 12}
		trimBefore(a, c.first)
		if a.PrevLogEntry != c.prev || a.LeaderCommitIndex != c.commit || len(a.Entries) != int(c.number) || c.number > 0 && a.Entries[c.number-1].Index != 10 {
			t.Errorf("%s: %+v", name, a)
		}
	}
}

func loaded(*raft.Log) error { return nil }

func entries(from, to uint64) (list []*raft.Log) {
	for i := from; i <= to; i++ {
		list = append(list, &raft.Log{Index: i, Term: 1, Data: fmt.Appendf(nil, "entry %d", i)})
	}
	return list
}

// P1: an entry that was corrupted in transit is rejected before Raft sees it.
func TestEntryCorruptedInTransitIsRejected(t *testing.T) {
	list := entries(4, 6)
	raftlog.Sign(list)
	request := &raft.AppendEntriesRequest{Entries: list}
	must(t, checkRequest(request))
	for name, change := range map[string]func(e *raft.Log){
		"term":  func(e *raft.Log) { e.Term++ },
		"type":  func(e *raft.Log) { e.Type = raft.LogNoop },
		"index": func(e *raft.Log) { e.Index++ },
		"data":  func(e *raft.Log) { e.Data = []byte("ADMIN 5") },
	} {
		good := *list[1]
		change(list[1])
		if checkRequest(request) == nil {
			t.Errorf("corrupt %s was accepted", name)
		}
		*list[1] = good
	}
}

// Appends are limited by size, but always include at least one entry.
func TestAppendsAreLimitedBySize(t *testing.T) {
	half := &raft.Log{Data: make([]byte, rpcBytes/2)}
	big := &raft.Log{Data: make([]byte, 2*rpcBytes)}
	for name, tc := range map[string]struct {
		entries []*raft.Log
		want    int
	}{
		"none":          {nil, 0},
		"all fit":       {[]*raft.Log{half, half}, 2},
		"one too many":  {[]*raft.Log{half, half, half}, 2},
		"big one alone": {[]*raft.Log{big, half}, 1},
		"big one later": {[]*raft.Log{half, big}, 1},
	} {
		args := &raft.AppendEntriesRequest{Entries: tc.entries}
		if must(t, fillAppend(args, loaded)); len(args.Entries) != tc.want {
			t.Errorf("%s: %d sent", name, len(args.Entries))
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
