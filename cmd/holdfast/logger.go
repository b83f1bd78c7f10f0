package main

import (
	"io"
	"log/slog"
	"os"

	"github.com/holdfast/holdfast/internal/config"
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
	l := newAsyncWriter(out)
	done = func() {
		if l.close() {
			closeFile()
		}
	}
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: cfg.Verbosity})), done, nil
}
