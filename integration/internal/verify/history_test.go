package verify

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// parseCall parses "connection start end request -> reply", with times in milliseconds.
func parseCall(t *testing.T, line string) (args []string, r Result) {
	t.Helper()
	request, reply, _ := strings.Cut(line, " -> ")
	fields := strings.Fields(request)
	var numbers [3]int
	for i := range numbers {
		var err error
		if numbers[i], err = strconv.Atoi(fields[i]); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
	}
	r = Result{
		Reply: parseTestReply(reply), Outcome: testkit.Unknown, Conn: ConnID{"test", numbers[0]},
		Start: time.Duration(numbers[1]) * time.Millisecond, End: time.Duration(numbers[2]) * time.Millisecond,
	}
	if r.Type != 0 {
		r.Outcome = outcomeOf(r.Reply)
	}
	return fields[3:], r
}

// parseTestReply parses a type byte followed by text, or "?" for no reply. The elements of an array
// are separated by spaces, and those of a nested array, which are strings, by commas.
func parseTestReply(s string) testkit.Reply {
	if s == "?" {
		return testkit.Reply{}
	}
	r := testkit.Reply{Type: s[0], Null: s[1:] == "null"}
	switch {
	case r.Null:
	case r.Type != '*':
		r.Text = []byte(s[1:])
	default:
		for element := range strings.FieldsSeq(s[1:]) {
			if element[0] == '*' {
				element = "*" + strings.ReplaceAll(strings.TrimSuffix(","+element[1:], ","), ",", " $")
			}
			r.Elems = append(r.Elems, parseTestReply(element))
		}
	}
	return r
}

// expectAnomaly fails unless got, formatted as "guarantee text", contains want. An empty want means
// that the history is valid.
func expectAnomaly(t *testing.T, got *anomaly, want string) {
	t.Helper()
	if (got == nil) != (want == "") || got != nil && !strings.Contains(got.guarantee+" "+got.text, want) {
		t.Errorf("got anomaly %v, want %q", got, want)
	}
}
