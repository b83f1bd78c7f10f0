package verify

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// millis returns the period between two times in milliseconds.
func millis(start, end int) period {
	return period{time.Duration(start) * time.Millisecond, time.Duration(end) * time.Millisecond}
}

// wantAnomaly fails unless a checker's result, an error or a list of anomalies, contains want. If
// want is empty, the checker must have accepted the history.
func wantAnomaly(t *testing.T, name string, result any, want string) {
	t.Helper()
	got := fmt.Sprint(result)
	if accepted := got == "<nil>" || got == "[]"; accepted != (want == "") || !strings.Contains(got, want) {
		t.Errorf("%s: got %s, want %q", name, got, want)
	}
}
