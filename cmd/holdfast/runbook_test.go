package main

import (
	"strings"
	"testing"
)

// A section can be found by its anchor, its heading, or a log message that it quotes.
func TestRunbook(t *testing.T) {
	for _, c := range []struct {
		args  string
		code  int
		begin string
	}{
		{"", exitOK, "Usage:"},
		{"no-master", exitOK, "### No master\n"},
		{"A clock is wrong", exitOK, "### A clock is wrong\n"},
		{"released the reserve", exitOK, "### The disk fills\n"},
		{"level=ERROR msg=\"disk is almost full; released the reserve so that\" free=18550784", exitOK, "### The disk fills\n"},
		{"certificate", exitOK, "Several sections match."},
		{"no such text anywhere", exitFailed, "holdfast: runbook: no match for 'no such text anywhere'"},
	} {
		got := runProgram(t, nil, nil, append([]string{"runbook"}, strings.Fields(c.args)...)...)
		if out := got.stdout + got.stderr; got.code != c.code || !strings.HasPrefix(out, c.begin) {
			t.Errorf("runbook %s: %d\n%.300s", c.args, got.code, out)
		}
	}
	if found := sections("# A\n\n## B: c\n\n```\n# no heading\n```\n\n## D\ntext\n"); len(found) != 2 || found[0].name != "b-c" || !strings.Contains(found[0].text, "# no heading") {
		t.Errorf("got %q", found)
	}
}
