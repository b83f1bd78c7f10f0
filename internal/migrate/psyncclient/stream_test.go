package psyncclient

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// commands converts lines to stream commands, each with its Size set to 10.
func commands(lines ...string) (list []resp.Command) {
	for _, line := range lines {
		list = append(list, resp.Command{Args: bytes.Fields([]byte(line)), Size: 10})
	}
	return list
}

func show(steps []Step) string {
	var b strings.Builder
	for _, s := range steps {
		fmt.Fprintf(&b, "%d/%d:", s.Offset, s.DB)
		for _, e := range s.Effects {
			fmt.Fprintf(&b, " %d %s;", e.DB, bytes.Join(e.Args, []byte(" ")))
		}
		b.WriteString("\n")
	}
	return b.String()
}

// Conditions that the source has already checked are removed.
func TestNewerCommandsAreRewritten(t *testing.T) {
	var s stream
	got, err := s.steps(0, commands("SET k v IFEQ w KEEPTTL", "MSETEX 2 a 1 b 2 xx PXAT 9"))
	if want := "10/0: 0 SET k v KEEPTTL;\n20/0: 0 MSETEX 2 a 1 b 2 PXAT 9;\n"; err != nil || show(got) != want {
		t.Errorf("got %s (%v), want %s", show(got), err, want)
	}
}

// P1: each step is a single atomic change to the selected database and ends where the next step
// starts. A transaction may be split across several reads that reuse the same buffer.
func TestStreamIsSplitIntoSteps(t *testing.T) {
	s := stream{limit: 1 << 10}
	first := commands("SELECT 3", "INCR a", "PING", "multi", "INCR b", "SELECT 4")
	got, err := s.steps(100, first)
	if want := "120/3: 3 INCR a;\n"; err != nil || show(got) != want {
		t.Fatalf("got %s (%v), want %s", show(got), err, want)
	}
	copy(first[4].Args[1], "x")
	got, err = s.steps(160, commands("INCR c", "exec", "REPLCONF GETACK *", "DEL a"))
	if want := "180/4: 3 INCR b; 4 INCR c;\n200/4: 4 DEL a;\n"; err != nil || show(got) != want {
		t.Fatalf("got %s (%v), want %s", show(got), err, want)
	}
	for _, line := range []string{"EXEC", "SELECT x", "SELECT -1", "SELECT"} {
		if got, err := s.steps(0, commands(line)); err == nil {
			t.Errorf("%s: got %s, want an error", line, show(got))
		}
	}
	if _, err := s.steps(0, commands("MULTI", "MULTI")); err == nil {
		t.Error("nested MULTI was accepted")
	}
}
