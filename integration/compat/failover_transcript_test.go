package compat_test

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/reference"
)

// failovers maps the name of each transcript to whether the master crashes in it.
var failovers = map[string]bool{"crash": true, "planned": false}

func transcriptPath(name string) string { return "../testdata/failover/" + name + ".txt" }

// redisTranscript returns what Redis and Sentinel showed in a failover. Recording it takes half a
// minute, so it is stored, and TestFailoverTranscriptsAreCurrent checks it.
func redisTranscript(t *testing.T, name string) []string {
	t.Helper()
	text, err := os.ReadFile(transcriptPath(name))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

// retryRecording fails the test unless one of a few attempts succeeds. On a busy machine, both
// systems can briefly report a node as down or hold a second election.
func retryRecording(t *testing.T, attempt func() error) {
	t.Helper()
	for range 3 {
		err := attempt()
		if err == nil {
			return
		}
		t.Log(err)
	}
	t.Fail()
}

// The stored transcripts are what redis-server and redis-sentinel show. The -rewrite flag updates
// them.
func TestFailoverTranscriptsAreCurrent(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for name, crash := range failovers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			retryRecording(t, func() error {
				s := deployment.StartRedis(t)
				for _, m := range s.Machines { // otherwise a full sync outlasts the failover timeout
					mustQuery(t, m, "CONFIG SET repl-diskless-sync-delay 0")
				}
				got := recordFailover(t, s, crash)
				text := strings.Join(got, "\n") + "\n"
				if *rewrite {
					return os.WriteFile(transcriptPath(name), []byte(text), 0o600)
				}
				return testkit.Check(slices.Equal(got, redisTranscript(t, name)), "Redis showed\n%s", text)
			})
		})
	}
}

// P8: in a crash and in a planned failover, every kind of connection to every node sees the same
// replies, closes and events as with Redis and Sentinel, apart from the documented differences.
func TestFailoverMatchesSentinel(t *testing.T) {
	t.Parallel()
	for name, crash := range failovers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			retryRecording(t, func() error {
				return compareTranscripts(redisTranscript(t, name), recordFailover(t, deployment.StartHoldfast(t), crash), crash)
			})
		})
	}
}

// compareTranscripts returns an error unless the lines that only one transcript has are documented
// differences, and the other lines are in the same order. A planned failover must show every
// documented difference, so that the list cannot become outdated.
func compareTranscripts(redis, ours []string, crash bool) error {
	onlyRedis, want := splitTranscript(redis, ours)
	onlyOurs, got := splitTranscript(ours, redis)
	errs := []error{testkit.Check(slices.Equal(got, want), "the order differs from Redis's:\n%s", strings.Join(ours, "\n"))}
	explain := func(lines []string, pattern string) []string {
		if pattern == "" {
			return lines
		}
		rest := slices.DeleteFunc(slices.Clone(lines), regexp.MustCompile(pattern).MatchString)
		errs = append(errs, testkit.Check(crash || len(rest) < len(lines), "no difference matches %s", pattern))
		return rest
	}
	for _, d := range reference.Failover {
		onlyRedis, onlyOurs = explain(onlyRedis, d.Redis), explain(onlyOurs, d.Holdfast)
	}
	for _, line := range onlyRedis {
		errs = append(errs, fmt.Errorf("only with Redis: %s", line))
	}
	for _, line := range onlyOurs {
		errs = append(errs, fmt.Errorf("only with Holdfast: %s", line))
	}
	return errors.Join(errs...)
}

// splitTranscript divides lines into those that are missing from other and those that are in both.
func splitTranscript(lines, other []string) (own, common []string) {
	for _, line := range lines {
		if slices.Contains(other, line) {
			common = append(common, line)
		} else {
			own = append(own, line)
		}
	}
	return own, common
}
