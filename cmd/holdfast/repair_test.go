package main

import (
	"errors"
	"strings"
	"testing"
)

// The rekey command accepts both "--old-key a" and "--old-key=a", along with directives. An error
// results in exit code 1.
func TestRekeyArguments(t *testing.T) {
	for _, old := range [][]string{{"--old-key", "a"}, {"--old-key=a"}} {
		args := append([]string{"rekey", "--encryption-key-file", "b"}, old...)
		o := runProgram(t, nil, nil, append(args, "--dir", "d")...)
		if o.code != exitOK || o.oldKey != "a" || o.stdout != "with b" {
			t.Errorf("%v: got %+v", old, o)
		}
	}
	o := runProgram(t, nil, errors.New("another key"), "rekey", "--dir", "d")
	if o.code != exitFailed || o.oldKey != "" || !strings.Contains(o.stderr, "holdfast: rekey: another key") {
		t.Errorf("got %+v", o)
	}
	if o := runProgram(t, nil, nil, "rekey", "--old-key"); o.code != exitUsage {
		t.Errorf("without a file: %+v", o)
	}
}
