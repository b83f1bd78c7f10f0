package psyncclient

import (
	"bytes"
	"errors"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// stream makes steps of the commands that a Redis sends to its replicas.
type stream struct {
	db    int
	multi bool             // a transaction has begun
	queue []command.Effect // of it; they have memory of their own
	size  int64            // of queue, in bytes
	most  int64            // that size may be
}

// maxDB bounds the numbers of databases.
const maxDB = 1 << 20

// What a transaction takes beside the texts of its arguments, in bytes.
const (
	commandSize = 64
	wordSize    = 32 // of an argument
)

// ErrStream is a stream that cannot be read from this place on. All keys must be copied instead.
var ErrStream = errors.New("the commands of the Redis make no sense, or are too long")

// steps returns the steps that end with one of the commands, which begin at an offset. Their arguments
// alias those of the commands, except in transactions.
func (s *stream) steps(offset int64, commands []resp.Command) ([]Step, error) {
	var list []Step
	for i := range commands {
		offset += int64(commands[i].Size)
		effects, err := s.take(commands[i].Args)
		if err != nil {
			return nil, err
		}
		if len(effects) > 0 {
			list = append(list, Step{Effects: effects, Offset: offset, DB: s.db})
		}
	}
	return list, nil
}

// take returns what a command changes, which is nothing before the end of a transaction.
func (s *stream) take(args [][]byte) ([]command.Effect, error) {
	if act, ok := controls[strings.ToLower(string(args[0]))]; ok {
		return act(s, args)
	}
	var effects []command.Effect
	for _, args := range command.Settled(args) {
		if s.multi {
			args = s.own(args)
		}
		effects = append(effects, command.Effect{DB: s.db, Args: args})
	}
	if !s.multi {
		return effects, nil
	}
	if s.queue = append(s.queue, effects...); s.size > s.most {
		return nil, ErrStream
	}
	return nil, nil
}

// own is a copy of arguments of the present transaction, and counts it.
func (s *stream) own(args [][]byte) [][]byte {
	s.size += commandSize
	own := make([][]byte, len(args))
	for i, a := range args {
		own[i] = bytes.Clone(a)
		s.size += wordSize + int64(len(a))
	}
	return own
}

// controls are the commands that are about the stream itself.
var controls = map[string]func(s *stream, args [][]byte) ([]command.Effect, error){
	"ping":     func(*stream, [][]byte) ([]command.Effect, error) { return nil, nil },
	"replconf": func(*stream, [][]byte) ([]command.Effect, error) { return nil, nil },
	"select":   (*stream).choose,
	"multi":    (*stream).begin,
	"exec":     (*stream).end,
}

func (s *stream) choose(args [][]byte) ([]command.Effect, error) {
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
