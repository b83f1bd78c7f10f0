package loglimit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// LogStoreName is the logger name that identifies the log store's messages.
const LogStoreName = "log store"

// Raft returns a logger for hashicorp/raft that writes to the given logger. Errors are logged as
// warnings. Warnings and info messages are logged at debug level, because the node logs leadership
// changes itself. Log store warnings remain warnings, since nothing else reports those disk
// problems.
func Raft(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(&logSink{log: log})
	return l
}

// logSink forwards Raft's messages and limits repeats, such as one per failed election. It uses the
// message as the key, because Raft's messages are constants.
type logSink struct {
	log     *slog.Logger
	limiter limiter
}

var _ hclog.SinkAdapter = (*logSink)(nil)

// Accept implements hclog.SinkAdapter.
func (s *logSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	var to slog.Level
	switch {
	case level >= hclog.Error && !slices.ContainsFunc(args, isClosedConn):
		to = slog.LevelWarn // the layers above Raft decide whether it is an error
	case level == hclog.Warn && name == LogStoreName:
		to = slog.LevelWarn
	case level >= hclog.Info:
		to = slog.LevelDebug
	default:
		return
	}
	ctx := context.Background()
	if !s.log.Enabled(ctx, to) {
		return
	}
	if _, ok := s.limiter.allow(msg, 0, clock.Mono()); !ok {
		return
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			if format, ok := f[0].(string); ok {
				args[i] = fmt.Sprintf(format, f[1:]...)
			}
		}
	}
	s.log.Log(ctx, to, name+": "+msg, args...)
}

func isClosedConn(arg any) bool {
	err, ok := arg.(error)
	return ok && errors.Is(err, net.ErrClosed)
}
