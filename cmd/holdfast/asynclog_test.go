package main

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

// blockedWriter blocks all writes until resume is closed.
type blockedWriter struct {
	started chan struct{} // signaled by the first write
	resume  chan struct{}
	got     []string
}

func (s *blockedWriter) Write(line []byte) (int, error) {
	select {
	case s.started <- struct{}{}:
	default:
	}
	<-s.resume
	s.got = append(s.got, string(line))
	return len(line), nil
}

// P7: logging does not block if the output stalls. When the output resumes, the queued lines are
// written, along with the number of dropped lines.
func TestLoggingDoesNotBlock(t *testing.T) {
	const extra = 10
	out := &blockedWriter{started: make(chan struct{}, 1), resume: make(chan struct{})}
	l := newAsyncWriter(out, slog.New(slog.NewTextHandler(out, nil)))
	write := func(i int) {
		if n, err := fmt.Fprintf(l, "line %d", i); n == 0 || err != nil {
			t.Error(n, err)
		}
	}
	write(0)
	<-out.started
	for i := range maxLines + extra {
		write(1 + i)
	}
	close(out.resume)
	if !l.close() {
		t.Fatal("the last lines were not written")
	}
	write(0) // ignored after close
	if n, last := len(out.got), fmt.Sprint("line ", maxLines); n != maxLines+2 || out.got[0] != "line 0" || out.got[n-1] != last {
		t.Fatalf("read %d lines, ending with %q", n, out.got[n-1])
	}
	if want := fmt.Sprintf("lines=%d", extra); !strings.Contains(out.got[1], want) {
		t.Errorf("%q does not contain %q", out.got[1], want)
	}
}
