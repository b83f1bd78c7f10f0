package ownerpath_test

import (
	"encoding/hex"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

var valuesFlag = flag.Int("values", 300, "number of values from each generator")

// Each generator serializes random structures and walks them in its own language. A line of its
// output is a value followed by pairs of a path and the expected outcome, all in hexadecimal.
func TestAgreesWithSerializers(t *testing.T) {
	seed := int(testkit.Seed(t))
	for _, g := range []struct{ format, probe, command string }{
		{"json", "node -v", "node generate.js"},
		{"php", "php -v", "php -d display_errors=stderr generate.php"},
		{"phpsession", "php -v", "php -d display_errors=stderr generate.php"},
		{"pickle", "/usr/bin/python3 -V", "/usr/bin/python3 generate.py"},
		{"msgpack", "/usr/bin/python3 -c __import__('msgpack')", "/usr/bin/python3 generate.py"},
		{"marshal", "ruby -v", "ruby generate.rb"},
		{"java", "javac -version", "java -Dfile.encoding=UTF-8 Generate.java"},
	} {
		t.Run(g.format, func(t *testing.T) {
			if g.format == "java" && !testkit.Full() {
				t.Skip("only the full tests need a JDK")
			}
			if command(t, g.probe).Run() != nil {
				testkit.Unavailable(t, "%q failed", g.probe)
			}
			out, err := command(t, g.command, strconv.Itoa(seed), strconv.Itoa(*valuesFlag), g.format).Output()
			if n := strings.Count(string(out), "\n"); err != nil || n != *valuesFlag {
				t.Fatalf("the generator wrote %d values, want %d: %v", n, *valuesFlag, err)
			}
			checkGenerated(t, string(out))
		})
	}
}

// The file holds the output of "java Generate.java 1 150".
func TestAgreesWithRecordedJavaValues(t *testing.T) {
	file, err := os.ReadFile(filepath.Join("testdata", "java.txt.gz"))
	out, ok := strings.CutPrefix(decompressed("@gzip", string(file)), "=")
	if err != nil || !ok {
		t.Fatalf("cannot read the recorded values: %v", err)
	}
	checkGenerated(t, out)
}

func checkGenerated(t *testing.T, out string) {
	t.Helper()
	for line := range strings.Lines(out) {
		fields := hexFields(t, line)
		for i := 1; i < len(fields); i += 2 {
			if got := read(t, fields[i], fields[0]); got != fields[i+1] {
				t.Fatalf("%q in %.2000q: got %q, want %q", fields[i], fields[0], got, fields[i+1])
			}
		}
	}
}

func command(t *testing.T, line string, args ...string) *exec.Cmd {
	t.Helper()
	words := append(strings.Fields(line), args...)
	cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
	cmd.Dir, cmd.Stderr = "testdata", t.Output()
	return cmd
}

func hexFields(tb testing.TB, line string) []string {
	tb.Helper()
	fields := strings.Fields(line)
	for i, field := range fields {
		b, err := hex.DecodeString(field)
		if err != nil {
			tb.Fatal(err)
		}
		fields[i] = string(b)
	}
	return fields
}
