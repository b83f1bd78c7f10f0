package main

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

// asyncWriter writes log lines in the background, so that a stopped terminal, an unread pipe or a
// hung disk cannot block the node. If its queue is full, it drops lines and later logs how many
// were dropped. Only Write is safe for concurrent use.
type asyncWriter struct {
	out     io.Writer
	direct  *slog.Logger // writes to out, bypassing the queue
	queue   chan []byte  // a nil line tells run to exit
	dropped atomic.Int64
	done    chan struct{}
}

const (
	maxLines     = 4096            // queue capacity
	flushTimeout = 2 * time.Second // how long close waits for queued lines to be written
)

func newAsyncWriter(out io.Writer, direct *slog.Logger) *asyncWriter {
	w := &asyncWriter{out: out, direct: direct, queue: make(chan []byte, maxLines), done: make(chan struct{})}
	go w.run() // exits after close; if out is blocked, runs until the process exits
	return w
}

// Write queues a line. It never blocks or fails.
func (w *asyncWriter) Write(line []byte) (int, error) {
	select {
	case w.queue <- bytes.Clone(line):
	default:
		w.dropped.Add(1)
	}
	return len(line), nil
}

func (w *asyncWriter) run() {
	defer close(w.done)
	for line := range w.queue {
		if line == nil {
			return
		}
		_, _ = w.out.Write(line) // there is nowhere to report the error
		if n := w.dropped.Swap(0); n > 0 {
			w.direct.Warn("dropped log lines because the output was blocked", "lines", n)
		}
	}
}

// close flushes the queue and reports whether the flush finished within flushTimeout. Call it only
// once.
func (w *asyncWriter) close() bool {
	limit := time.NewTimer(flushTimeout)
	defer limit.Stop()
	select {
	case w.queue <- nil:
	case <-limit.C:
		return false
	}
	select {
	case <-w.done:
		return true
	case <-limit.C:
		return false
	}
}
