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

// LogStoreName names the lines of the log store.
const LogStoreName = "log store"

// Raft writes what raft logs to log: its errors as warnings, and the rest from INFO on for
// debugging. The node itself says who is master, and why. Warnings of the log store stay warnings:
// they are about the disk, and nobody else says them.
func Raft(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(&logSink{log: log})
	return l
}

// logSink is where raft's log lines go. raft repeats lines, for instance with every election while
// there is no majority. Repeated lines are recognized by the message, which is a constant of raft.
type logSink struct {
	log   *slog.Logger
	lines repeats
}

var _ hclog.SinkAdapter = (*logSink)(nil)

// Accept logs a line.
func (s *logSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	var to slog.Level
	switch {
	case level >= hclog.Error && !slices.ContainsFunc(args, closedHere):
		to = slog.LevelWarn // whether it is an error for the node is decided above raft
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
	if _, ok := s.lines.admits(msg, 0, clock.Mono()); !ok {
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

// closedHere reports whether an argument of a log line is the error of a connection that this node
// has closed itself.
func closedHere(arg any) bool {
	err, ok := arg.(error)
	return ok && errors.Is(err, net.ErrClosed)
}
