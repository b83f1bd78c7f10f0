package importer

import (
	"context"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// librarySet are all libraries of functions that a Redis has.
type librarySet struct {
	loads []command.Effect
	size  int // of the code, in bytes
}

// add adds the code of a library. The error says that the cluster has no room for them.
func (s *librarySet) add(code []byte) error {
	if s.size += len(code); s.size > store.MaxScriptBytes {
		return stopError{string(resp.ErrFunctionsFull)}
	}
	s.loads = append(s.loads, command.Effect{Args: [][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), code}})
	return nil
}

// load puts libraries in place of those that the cluster has: all at once, so that it never has a
// part of them. offset is the current one of the import. Only if they are too much work together,
// which takes about 2 MiB of code, they come one after the other.
func (m *Importer) load(ctx context.Context, set *librarySet, offset int64) error {
	step := func(effects ...command.Effect) importStep {
		return importStep{Step: psyncclient.Step{Offset: offset, Effects: effects}, after: offset}
	}
	effects := append(emptying()[1:], set.loads...)
	_, err := m.execute(ctx, []importStep{step(effects...)})
	if !isStop(err, resp.ErrWork) {
		return err
	}
	steps := make([]importStep, len(effects))
	for i, e := range effects {
		steps[i] = step(e)
	}
	_, err = m.execute(ctx, steps)
	return err
}
