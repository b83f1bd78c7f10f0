package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/security/audit"
)

// newLogger returns the process logger, which appends to cfg.LogFile or, if that is empty, writes
// to stderr. The log level tracks cfg.Verbosity. Call done to flush and close the log.
func newLogger(cfg *config.Config, stderr io.Writer) (logger *slog.Logger, done func(), err error) {
	out, closeFile := stderr, func() {}
	if cfg.LogFile != "" {
		const readableByGroup = 0o640
		file, err := os.OpenFile(cfg.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, readableByGroup)
		if err != nil {
			return nil, nil, err
		}
		out, closeFile = file, func() { _ = file.Close() }
	}
	cfg.Verbosity = new(slog.LevelVar)
	cfg.Verbosity.Set(config.SlogLevel(cfg.LogLevel))
	l := newAsyncWriter(out, slog.New(newLogHandler(cfg, out)))
	done = func() {
		if l.close() {
			closeFile()
		}
	}
	return slog.New(auditRouter{newLogHandler(cfg, l), newLogHandler(cfg, l.waiting())}), done, nil
}

// auditRouter passes audit records to a separate handler, so that they are not among the lines
// that a slow output loses. The audit trail has its own goroutine, which may wait.
type auditRouter struct {
	slog.Handler
	audit slog.Handler
}

func (h auditRouter) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == audit.Message {
		return h.audit.Handle(ctx, r)
	}
	return h.Handler.Handle(ctx, r)
}

func (h auditRouter) WithAttrs(attrs []slog.Attr) slog.Handler {
	return auditRouter{h.Handler.WithAttrs(attrs), h.audit.WithAttrs(attrs)}
}

func (h auditRouter) WithGroup(name string) slog.Handler {
	return auditRouter{h.Handler.WithGroup(name), h.audit.WithGroup(name)}
}

func newLogHandler(cfg *config.Config, out io.Writer) slog.Handler {
	if cfg.LogFormat == config.LogFormatJSON {
		return slog.NewJSONHandler(out, &slog.HandlerOptions{Level: cfg.Verbosity, ReplaceAttr: formatAsText})
	}
	return slog.NewTextHandler(out, &slog.HandlerOptions{Level: cfg.Verbosity})
}

// formatAsText gives durations and composite values the same form as in the text format. The JSON
// encoder would drop units and ignore String methods.
func formatAsText(_ []string, a slog.Attr) slog.Attr {
	if kind := a.Value.Kind(); kind == slog.KindDuration || kind == slog.KindAny {
		a.Value = slog.StringValue(fmt.Sprintf("%+v", a.Value.Any()))
	}
	return a
}
