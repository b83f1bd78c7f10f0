package main

import (
	"fmt"
	"strings"
	"testing"
)

// stopped is a reader of the log that has stopped until it is closed.
type stopped struct {
	begun chan struct{} // gets one element for the first line
	goOn  chan struct{}
	got   []string
}

func (s *stopped) Write(line []byte) (int, error) {
	select {
	case s.begun <- struct{}{}:
	default:
	}
	<-s.goOn
	s.got = append(s.got, string(line))
	return len(line), nil
}

// P7: who logs does not wait for a reader that has stopped. When that goes on it gets what has waited, and
// learns how much is missing.
func TestLoggingDoesNotWait(t *testing.T) {
	const extra = 10
	out := &stopped{begun: make(chan struct{}, 1), goOn: make(chan struct{})}
	l := newLines(out)
	write := func(i int) {
		if n, err := fmt.Fprintf(l, "line %d", i); n == 0 || err != nil {
			t.Error(n, err)
		}
	}
	write(0)
	<-out.begun
	for i := range maxLines + extra {
		write(1 + i)
	}
	close(out.goOn)
	if !l.close() {
		t.Fatal("the last lines were not written")
	}
	write(0) // changes nothing any more
	if n, last := len(out.got), fmt.Sprint("line ", maxLines); n != maxLines+2 || out.got[0] != "line 0" || out.got[n-1] != last {
		t.Fatalf("read %d lines, the last one %q", n, out.got[n-1])
	}
	if want := fmt.Sprintf("lines=%d", extra); !strings.Contains(out.got[1], want) {
		t.Errorf("%q does not say %q", out.got[1], want)
	}
}
