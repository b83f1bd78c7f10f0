package main

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

// lines passes log lines on in the background. A terminal that was stopped, a pipe that nobody reads and
// a disk that hangs would otherwise hold up each goroutine that logs something, and so the whole node.
// Lines for which there is no room are lost, and their number is logged. Only Write is safe for concurrent
// use.
type lines struct {
	out     io.Writer
	waiting chan []byte // nil is the last one
	lost    atomic.Int64
	ended   chan struct{}
}

const (
	maxLines   = 4096            // that wait
	linesBound = 2 * time.Second // for the last ones to be written
)

func newLines(out io.Writer) *lines {
	l := &lines{out: out, waiting: make(chan []byte, maxLines), ended: make(chan struct{})}
	go l.run() // ends with close, or with the process if out hangs then
	return l
}

// Write takes a line. It never waits and never fails.
func (l *lines) Write(line []byte) (int, error) {
	select {
	case l.waiting <- bytes.Clone(line):
	default:
		l.lost.Add(1)
	}
	return len(line), nil
}

func (l *lines) run() {
	defer close(l.ended)
	for line := range l.waiting {
		if line == nil {
			return
		}
		_, _ = l.out.Write(line) // there is no place to report it
		if n := l.lost.Swap(0); n > 0 {
			slog.New(slog.NewTextHandler(l.out, nil)).Warn("lines of the log are missing: they were not taken in time", "lines", n)
		}
	}
}

// close writes what is waiting. It reports whether out was in time. Call it once.
func (l *lines) close() bool {
	limit := time.NewTimer(linesBound)
	defer limit.Stop()
	select {
	case l.waiting <- nil:
	case <-limit.C:
		return false
	}
	select {
	case <-l.ended:
		return true
	case <-limit.C:
		return false
	}
}
