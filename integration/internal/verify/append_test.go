package verify

import (
	"slices"
	"strings"
	"testing"
)

// parseAppendHistory parses transactions in which "0" reads list 0 and "0a" appends "a" to it.
func parseAppendHistory(t *testing.T, history, final string) *appendHistory {
	t.Helper()
	var txns []appendTxn
	for line := range strings.SplitSeq(history, "; ") {
		args, r := parseCall(t, line)
		txn := appendTxn{Result: r, via: "MULTI"}
		for _, arg := range args {
			txn.ops = append(txn.ops, appendOp{int(arg[0] - '0'), arg[1:]})
		}
		txns = append(txns, txn)
	}
	return newAppendHistory(txns, parseTestReply("*"+final).Elems)
}

func TestAppendChecker(t *testing.T) {
	for _, test := range []struct {
		name, history, final, want string
		validIfLocal               bool
	}{
		{"serial", "0 1 2 0 0a 0 1b -> ** :1 *a :1; 1 3 4 1 0c -> **b :2", "*a,c *b", "", true},
		{"in doubt, late", "0 1 2 0a -> ?; 1 3 4 0b -> *:1", "*b,a", "", true},
		{"lost", "0 1 2 0a -> *:1", "*", "P1 an acknowledged element is lost", false},
		{"duplicate", "0 1 2 0a -> ?", "*a,a", "twice", false},
		{"invented", "0 1 2 0a -> *:1", "*a,b", "never appended", false},
		{"rejected", "0 1 2 0a -> -READONLY", "*a", "P5 a rejected", false},
		{"partial", "0 1 2 0a 1b -> ?", "*a *", "only in part", false},
		{"aborted without WATCH", "0 1 2 0 -> *null", "*", "number of replies", false},
		{"reordered", "0 1 2 0a -> *:1; 1 1 2 0b -> *:1", "*b,a", "acknowledged position", false},
		{"dirty read", "0 1 2 0a -> ?; 1 1 2 0 -> **a", "*", "not a prefix", false},
		{"own write missed", "0 1 2 0a 0 -> *:1 *", "*a", "own earlier", false},
		{"write cycle", "0 1 2 0a 1b -> *:1 :2; 1 1 2 0c 1d -> *:2 :1", "*a,c *d,b", "write-write", false},
		{"write skew", "0 1 2 0 1a -> ** :1; 1 1 2 1 0b -> ** :1", "*b *a", "read-write", false},
		{"torn read", "0 1 2 0a 1b -> *:1 :1; 1 1 2 0 1 -> **a *", "*a *b", "write-read", false},
		{"long fork", "0 1 2 0a -> *:1; 1 1 2 1b -> *:1; 2 1 2 0 1 -> **a *; 3 1 2 0 1 -> ** *b", "*a *b", "write-read", false},
		{"stale read", "0 1 2 0a -> *:1; 1 3 4 0 -> **", "*a", "real time", true},
		{"stale read in a write", "0 1 2 0a -> *:1; 1 3 4 0 1b -> ** :1", "*a *b", "real time", false},
		{"stale read after own write", "0 1 2 0a -> *:1; 0 2 3 0 -> **", "*a", "connection order", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			h := parseAppendHistory(t, test.history, test.final)
			expectAnomaly(t, h.check(false), test.want)
			if test.validIfLocal {
				test.want = ""
			}
			expectAnomaly(t, h.check(true), test.want)
		})
	}
}

func TestAppendCountsOutcomesOfWritesInDoubt(t *testing.T) {
	var got []string
	h := parseAppendHistory(t, "0 1 2 0a -> ?; 1 1 2 0b -> -INDOUBT; 2 1 2 0 -> ?; 3 1 2 0c -> -OOM", "*a")
	h.countDoubts(func(name string) { got = append(got, name) })
	if want := []string{"in doubt, executed", "in doubt, not executed", "INDOUBT reply, not executed"}; !slices.Equal(got, want) {
		t.Errorf("counted %q, want %q", got, want)
	}
}
