package testkit

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A FileTrace is the path of a log of the system calls that take a file name.
type FileTrace string

// NewFileTrace returns a trace in a temporary directory. It skips the test if strace is missing.
func NewFileTrace(tb testing.TB) FileTrace {
	tb.Helper()
	Need(tb, "strace")
	return FileTrace(filepath.Join(tb.TempDir(), "trace"))
}

// Args returns the arguments that make strace run a command and record all of its threads.
func (f FileTrace) Args(command ...string) []string {
	return append([]string{"-f", "-qq", "-o", string(f), "-e", "trace=%file", "-e", "signal=none"}, command...)
}

var (
	tracedCall = regexp.MustCompile(`^\d+ +(\w+)\(`)
	// readingCall lists the calls that are known to change nothing unless they have a writingFlag.
	readingCall = regexp.MustCompile(`^(execve|open|openat|getcwd|readlink(at)?|f?access(at2?)?|l?stat|statx|statfs|(new)?fstatat)$`)
	writingFlag = regexp.MustCompile(`O_(WRONLY|RDWR|CREAT|TRUNC|TMPFILE)`)
)

// Read returns all recorded calls, and those that tried to create, change or remove a file. The
// traced command must have exited.
func (f FileTrace) Read(tb testing.TB) (all string, writes []string) {
	tb.Helper()
	text, err := os.ReadFile(string(f))
	if err != nil || !strings.Contains(string(text), "execve(") {
		tb.Fatalf("strace recorded nothing; it must be installed and allowed to trace (error: %v)", err)
	}
	for line := range strings.Lines(string(text)) {
		if m := tracedCall.FindStringSubmatch(line); m != nil && (!readingCall.MatchString(m[1]) || writingFlag.MatchString(line)) {
			writes = append(writes, line)
		}
	}
	return string(text), writes
}
