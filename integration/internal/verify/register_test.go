package verify

import (
	"slices"
	"strings"
	"testing"
)

func TestRegisterChecker(t *testing.T) {
	for _, test := range []struct{ name, history, want, wantLocal string }{
		{"concurrent read", "0 1 5 SET k 1 -> +OK; 1 2 3 GET k -> $null; 1 4 4 GET k -> $1", "", ""},
		{"stale read", "0 1 2 SET k 1 -> +OK; 1 3 4 GET k -> $null", "P2", ""},
		{"stale read after own write", "0 1 2 SET k 1 -> +OK; 0 3 4 GET k -> $null", "P2", "P2"},
		{"pipelined read misses write", "0 1 2 SET k 1 -> +OK; 0 1 2 GET k -> $null", "P2", "P2"},
		{"pipelined read sees later write", "0 1 2 GET k -> $1; 0 1 2 SET k 1 -> +OK", "P2", "P2"},
		{"read from the future", "0 1 2 GET k -> $1; 1 3 4 SET k 1 -> +OK", "P2", "P2"},
		{"value never written", "0 1 2 SET k 1 -> +OK; 1 3 4 GET k -> $2", "P2", "P2"},
		{"lost increment", "0 1 2 INCR k -> :1; 1 3 4 INCR k -> :1", "P2", "P2"},
		{"two winners", "0 1 2 SET k 1 NX -> +OK; 1 1 2 SET k 2 NX -> +OK", "P2", "P2"},
		{"torn hash", "0 1 4 HSET k a 1 b 2 -> :2; 1 2 3 HMGET k a b -> *$1 $null", "P2", "P2"},
		{"member added twice", "0 1 2 SADD k a -> :1; 1 1 2 SADD k a b -> :2", "P2", "P2"},
		{"rejected write", "0 1 2 SET k 1 -> -READONLY; 1 3 4 GET k -> $1", "P5", "P5"},
		{"in doubt, late", "0 1 2 INCR k -> ?; 1 3 4 GET k -> $null; 1 5 6 GET k -> $1", "", ""},
		{"in doubt, never", "0 1 2 INCR k -> -INDOUBT; 1 3 4 INCR k -> :1", "", ""},
		{"in doubt, twice", "0 1 2 INCR k -> ?; 1 3 4 GET k -> $2", "P2", "P2"},
		{"command after INDOUBT", "0 1 2 INCR k -> -INDOUBT; 0 1 2 INCR k -> :1", "P5", "P5"},
		{"missed change", "0 1 2 WATCH k -> +OK; 1 3 4 INCR k -> :1; 1 5 6 DEL k -> :1; 0 7 8 EXEC SET k 1 -> *+OK", "P2", "P2"},
		{"stale read after WATCH", "0 1 2 INCR k -> :1; 1 3 4 WATCH k -> +OK; 1 3 4 GET k -> $null", "P2", ""},
		{"spurious abort", "0 1 2 INCR k -> :1; 1 3 4 WATCH k -> +OK; 1 5 6 EXEC SET k 2 -> *null", "P2", ""},
		{"spurious abort, missing key", "0 1 2 WATCH k -> +OK; 0 3 4 EXEC SET k 1 -> *null; 0 5 6 GET k -> $null", "", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			var history []registerOp
			for line := range strings.SplitSeq(test.history, "; ") {
				args, r := parseCall(t, line)
				history = append(history, registerOp{r, args, r.Conn.Number, slices.Contains([]string{"GET", "HMGET"}, args[0])})
			}
			expectAnomaly(t, checkRegister(history, false), test.want)
			expectAnomaly(t, checkRegister(history, true), test.wantLocal)
		})
	}
}
