package verify

import "testing"

func TestWatchChecker(t *testing.T) {
	for _, test := range []struct{ name, read, exec, want string }{
		{"unchanged", "$1", "*$1", ""},
		{"aborted", "$1", "*null", ""},
		{"in doubt", "$1", "?", ""},
		{"expired before WATCH", "$null", "*$null", ""},
		{"expired after WATCH", "$1", "*$null :0", "had expired"},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, read := parseCall(t, "0 1 2 GET k -> "+test.read)
			_, exec := parseCall(t, "0 3 4 EXEC -> "+test.exec)
			expectAnomaly(t, checkWatch(read, exec), test.want)
		})
	}
}
