package psyncclient

import (
	"bytes"
	"errors"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// stream groups the commands of a replication stream into steps.
type stream struct {
	db    int
	multi bool             // inside a transaction
	queue []command.Effect // copies of the transaction's commands
	size  int64            // bytes used by the queued commands
	limit int64            // maximum size of a transaction, in bytes
}

const maxDB = 1 << 20

// Memory overhead per queued command and per argument, in bytes.
const (
	commandSize = 64
	argSize     = 32
)

// ErrStream is returned when the rest of the stream cannot be read, so a full sync is required.
var ErrStream = errors.New("the replication stream contains an invalid or oversized command")

// steps processes a batch of commands, starting at the given stream offset, and returns the steps
// that are now complete. Outside transactions, the steps' arguments alias those of the commands.
func (s *stream) steps(offset int64, commands []resp.Command) ([]Step, error) {
	var list []Step
	for i := range commands {
		offset += int64(commands[i].Size)
		effects, err := s.process(commands[i].Args)
		if err != nil {
			return nil, err
		}
		if len(effects) > 0 {
			list = append(list, Step{Effects: effects, Offset: offset, DB: s.db})
		}
	}
	return list, nil
}

// process returns the effects of a command. Inside a transaction they are deferred until EXEC.
func (s *stream) process(args [][]byte) ([]command.Effect, error) {
	if act, ok := controls[strings.ToLower(string(args[0]))]; ok {
		return act(s, args)
	}
	var effects []command.Effect
	for _, args := range command.RewriteNewer(args) {
		if s.multi {
			args = s.retain(args)
		}
		effects = append(effects, command.Effect{DB: s.db, Args: args})
	}
	if !s.multi {
		return effects, nil
	}
	if s.queue = append(s.queue, effects...); s.size > s.limit {
		return nil, ErrStream
	}
	return nil, nil
}

// retain copies args for the current transaction and accounts for their size.
func (s *stream) retain(args [][]byte) [][]byte {
	s.size += commandSize
	own := make([][]byte, len(args))
	for i, a := range args {
		own[i] = bytes.Clone(a)
		s.size += argSize + int64(len(a))
	}
	return own
}

// controls holds the commands that control the stream and do not change data.
var controls = map[string]func(s *stream, args [][]byte) ([]command.Effect, error){
	"ping":     func(*stream, [][]byte) ([]command.Effect, error) { return nil, nil },
	"replconf": func(*stream, [][]byte) ([]command.Effect, error) { return nil, nil },
	"select":   (*stream).selectDB,
	"multi":    (*stream).begin,
	"exec":     (*stream).end,
}

func (s *stream) selectDB(args [][]byte) ([]command.Effect, error) {
	if len(args) != 2 {
		return nil, ErrStream
	}
	db, ok := decimal.Parse(args[1])
	if !ok || db < 0 || db > maxDB {
		return nil, ErrStream
	}
	s.db = int(db)
	return nil, nil
}

func (s *stream) begin([][]byte) ([]command.Effect, error) {
	if s.multi {
		return nil, ErrStream
	}
	s.multi, s.size = true, 0
	return nil, nil
}

func (s *stream) end([][]byte) ([]command.Effect, error) {
	if !s.multi {
		return nil, ErrStream
	}
	queue := s.queue
	s.multi, s.queue = false, nil
	return queue, nil
}
