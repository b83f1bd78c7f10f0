package forward

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// A forwarded read that panics gets an error reply, both alone and in a transaction, and the
// location of the panic is logged.
func TestForwardedReadsSurviveAPanic(t *testing.T) {
	var log bytes.Buffer
	f := NewExecutor(ExecutorConfig{Log: slog.New(slog.NewTextHandler(&log, nil))})
	f.cfg.FSM = raftfsm.New(raftfsm.Config{Store: store.New(16), Lookup: func(string) *command.Spec { return nil }, Clock: clock.System{}, Log: f.cfg.Log})
	faulty := command.Call{Spec: &command.Spec{Name: "faulty"}, Args: [][]byte{[]byte("FAULTY")}}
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
		reads := reader{Executor: f}
		reply, err := reads.execute(&c.request)
		if got := string(reply.Append(nil, 2)); err != nil || got != c.want {
			t.Errorf("got %q, %v, want %q", got, err, c.want)
		}
		if !strings.Contains(log.String(), "executor_test.go:") {
			t.Errorf("log: %s", log.String())
		}
	}
}

// P2: a read index is rejected if it was obtained before this node's current term as master,
// because it may not cover writes that the previous master acknowledged.
func TestIndexFromEarlierTermIsRejected(t *testing.T) {
	var term, applied uint64
	serving, replied := func() uint64 { return term }, func() uint64 { return applied }
	for _, test := range []struct {
		name     string
		from, to uint64
		want     error
	}{
		{"not master before", 0, 3, mastership.ErrNotMaster},
		{"master in an earlier term", 2, 3, mastership.ErrNotMaster},
		{"same term", 3, 3, nil},
	} {
		term, applied = test.from, 10
		index, err := readIndex(serving, replied, func() error {
			term, applied = test.to, 12
			return nil
		})
		if !errors.Is(err, test.want) || err == nil && index != 10 {
			t.Errorf("%s: %d, %v", test.name, index, err)
		}
	}
}
