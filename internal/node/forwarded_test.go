package node

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// A read of another node that panics is answered with an error, alone and in a transaction, and the
// log shows where it was.
func TestForwardedReadsSurviveAPanic(t *testing.T) {
	var log bytes.Buffer
	f := &forwarded{log: slog.New(slog.NewTextHandler(&log, nil))}
	f.fsm = raftfsm.New(raftfsm.Config{Store: store.New(16), Lookup: func(string) *command.Spec { return nil }, Clock: clock.System{}, Log: f.log})
	faulty := command.Call{Spec: &command.Spec{Name: "faulty"}, Args: byteArgs([]string{"FAULTY"})}
	faulty.Spec.Do.Read = func(_ *store.Reader, args [][]byte) resp.Value { return resp.Bulk(args[len(args)]) }
	want := "-" + string(resp.ErrInternal) + "\r\n"
	for _, c := range []struct {
		request command.Request
		want    string
	}{
		{command.Request{Call: faulty}, want},
		{command.Request{Exec: &command.Exec{Queue: []command.Call{faulty, faulty}}}, "*2\r\n" + want + want},
	} {
		log.Reset()
		reply, err := f.answer(t.Context(), &c.request)
		if got := string(reply.Append(nil, 2)); err != nil || got != c.want {
			t.Errorf("got %q, %v, want %q", got, err, c.want)
		}
		if !strings.Contains(log.String(), "forwarded_test.go:") {
			t.Errorf("log: %s", log.String())
		}
	}
}

// P2: an index that was taken before this node was established as the master that is
// confirmed afterwards may lack what the one before has answered: reads do not get it.
func TestIndexOfAnEarlierTermIsRefused(t *testing.T) {
	var term, applied uint64
	serving, answered := func() uint64 { return term }, func() uint64 { return applied }
	for _, test := range []struct {
		name     string
		from, to uint64
		want     error
	}{
		{"not established before", 0, 3, errNotMaster},
		{"master of another term before", 2, 3, errNotMaster},
		{"the same term", 3, 3, nil},
	} {
		term, applied = test.from, 10
		index, err := readIndex(serving, answered, func() error {
			term, applied = test.to, 12
			return nil
		})
		if !errors.Is(err, test.want) || err == nil && index != 10 {
			t.Errorf("%s: %d, %v", test.name, index, err)
		}
	}
}

// If there is no room for one write of a forwarded pipeline, all others are carried out, in their order.
func TestForwardedWritesAreRefusedAlone(t *testing.T) {
	t.Parallel()
	m := single(t)
	c := m.dial()
	c.MustDo(t, "SET", "old", "v")
	n := m.node
	f := &forwarded{
		log: n.log, raft: n.raft, fsm: n.fsm, proposer: n.proposer, role: n.roles.Role, serving: n.roles.ServingTerm,
		noMemory: func() error { return resp.ErrOOM },
	}
	call := func(words ...string) command.Call {
		args := byteArgs(words)
		spec, err := commandTable(t).Lookup(args)
		if err != nil {
			t.Fatal(err)
		}
		return command.Call{Spec: spec, Args: args}
	}
	b := command.NewBatch()
	b.Requests = []command.Request{
		{Call: call("EXISTS", "old")},
		{Call: call("SET", "new", "v")},
		{Call: call("DEL", "old")},
		{Call: call("EXEC"), Exec: &command.Exec{Queue: []command.Call{call("DEL", "new"), call("SET", "new", "v")}}},
		{Call: call("EXISTS", "old", "new")},
	}
	f.Submit(b)
	<-b.Done()
	oom := "-" + string(resp.ErrOOM) + "\r\n"
	for i, want := range []string{":1\r\n", oom, ":1\r\n", "-" + string(resp.ExecAborted(resp.ErrOOM)) + "\r\n", ":0\r\n"} {
		if r := &b.Requests[i]; string(r.Reply.Append(nil, 2)) != want || (r.Outcome == command.Refused) != (want[0] == '-') {
			t.Errorf("request %d: outcome %d, %q, want %q", i, r.Outcome, r.Reply.Append(nil, 2), want)
		}
	}
}
