package verify

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// parseLockAttempts parses calls by owners, which are given as the connection. Every TTL is 1 s.
func parseLockAttempts(t *testing.T, history string) (attempts []lockAttempt) {
	t.Helper()
	unsent := Result{Outcome: testkit.Rejected}
	for line := range strings.SplitSeq(history, "; ") {
		switch args, r := parseCall(t, line); args[0] {
		case "acquire":
			attempts = append(attempts, lockAttempt{line[:1], time.Second, r, unsent, unsent})
		case "fence":
			attempts[r.Conn.Number].fence = r
		default:
			attempts[r.Conn.Number].release = r
		}
	}
	return attempts
}

func TestLockChecker(t *testing.T) {
	const held = "0 0 10 acquire -> +OK; "
	for _, test := range []struct {
		name, history string
		lastToken     int64
		want          string
		needsClocks   bool
	}{
		{"released", held + "0 20 30 fence -> :1; 1 20 30 acquire -> $null; 0 40 50 release -> :1; 2 45 55 acquire -> +OK", 1, "", false},
		{"expired", held + "1 740 760 acquire -> +OK; 0 800 810 release -> :0", 0, "", false},
		{"release in doubt", held + "0 20 30 release -> ?; 1 40 50 acquire -> +OK", 0, "", false},
		{"acquisition in doubt", "0 0 10 acquire -> ?; 0 20 30 release -> :0; 1 5000 5010 acquire -> $null", 0, "", false},
		{"two holders", held + "1 700 710 acquire -> +OK", 0, "two holders", true},
		{"two holders by their replies", held + "1 20 30 acquire -> +OK; 0 40 50 fence -> :1", 1, "two holders", false},
		{"two holders, one in doubt", "0 0 10 acquire -> ?; 0 20 30 fence -> :1; 1 40 50 acquire -> +OK; 0 60 70 release -> :1", 1, "two holders", false},
		{"rejected release", held + "0 20 30 release -> -READONLY; 1 40 50 acquire -> +OK", 0, "two holders", true},
		{"lost early", held + "0 700 710 fence -> :0", 0, "lost before", true},
		{"reappeared", held + "0 900 910 fence -> :0; 0 920 930 release -> :1", 0, "reappeared", false},
		{"held too long", held + "0 1300 1310 fence -> :1", 1, "held after", true},
		{"refused after expiry", held + "1 1300 1310 acquire -> $null", 0, "been free", true},
		{"refused after release", held + "0 20 30 release -> :1; 1 40 50 acquire -> $null", 0, "been free", false},
		{"rejected acquisition", "0 0 10 acquire -> -OOM; 1 40 50 acquire -> $null", 0, "been free", false},
		{"token reused", held + "0 20 30 fence -> :1; 1 2000 2010 acquire -> +OK; 1 2020 2030 fence -> :1", 1, "did not increase", false},
		{"token decreased", held + "0 20 30 fence -> :2; 1 2000 2010 acquire -> +OK; 1 2020 2030 fence -> :1", 2, "did not increase", false},
		{"token lost", held + "0 20 30 fence -> :1", 0, "fell back", false},
		{"rejected fence", held + "0 20 30 fence -> -READONLY", 1, "P5", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			attempts := parseLockAttempts(t, test.history)
			expectAnomaly(t, lockHistory{attempts, true, lockTolerance}.check(test.lastToken), test.want)
			if test.needsClocks {
				test.want = ""
			}
			expectAnomaly(t, lockHistory{attempts, false, lockTolerance}.check(test.lastToken), test.want)
		})
	}
}
