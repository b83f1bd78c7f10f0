package main

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
	"time"
)

// asyncWriter writes log lines in the background, so that a stopped terminal, an unread pipe or a
// hung disk cannot block the node. If its queue is full, it drops lines and later logs how many
// were dropped. Only Write and the writer that waiting returns are safe for concurrent use.
type asyncWriter struct {
	out     io.Writer
	direct  *slog.Logger // writes to out, bypassing the queue
	queue   chan []byte  // a nil line tells run to exit
	awaited chan []byte  // unbuffered; see waiting
	dropped atomic.Int64
	done    chan struct{}
}

const (
	maxLines     = 4096            // queue capacity
	flushTimeout = 2 * time.Second // how long close waits for queued lines to be written
)

func newAsyncWriter(out io.Writer, direct *slog.Logger) *asyncWriter {
	w := &asyncWriter{out: out, direct: direct, queue: make(chan []byte, maxLines), awaited: make(chan []byte), done: make(chan struct{})}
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

// waiting returns a writer for callers that have a queue of their own. It blocks instead of
// dropping lines, and its lines take no room in the queue.
func (w *asyncWriter) waiting() io.Writer { return waitingWriter{w} }

type waitingWriter struct{ w *asyncWriter }

// Write returns once the line is next to be written, or the asyncWriter is closed.
func (x waitingWriter) Write(line []byte) (int, error) {
	select {
	case x.w.awaited <- bytes.Clone(line):
		return len(line), nil
	case <-x.w.done:
		return 0, os.ErrClosed
	}
}

func (w *asyncWriter) run() {
	defer close(w.done)
	for {
		var line []byte
		select {
		case line = <-w.queue:
		case line = <-w.awaited:
		}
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
