package loglimit

import (
	"log/slog"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// A repeated message is logged at increasing intervals. After a gap, it is logged immediately.
func TestRepeatedLinesBackOff(t *testing.T) {
	s := new(limiter)
	const every = 250 * time.Millisecond
	lines, all, now := 0, 0, time.Hour
	for range int(time.Minute / every) {
		if suppressed, ok := s.allow("campaign failed", 0, now); ok {
			lines++
			all += suppressed + 1
		}
		now += every
	}
	if lines < 2 || lines > 5 {
		t.Errorf("%d lines in a minute", lines)
	}
	now += 2 * staleAfter
	suppressed, ok := s.allow("campaign failed", 0, now)
	if !ok {
		t.Error("message was not logged after a gap")
	}
	if all += suppressed; all != int(time.Minute/every) {
		t.Errorf("the log accounts for %d events, want %d", all, int(time.Minute/every))
	}
}

// Continuous connection attempts are logged rarely but never silenced, because the cause or the
// client at that address may change.
func TestAttemptsAreLoggedRarely(t *testing.T) {
	s := new(limiter)
	var logged []time.Duration
	const every = 10 * time.Second
	for now := time.Duration(0); now < time.Hour; now += every {
		if _, ok := s.allow("rejected", maxInterval, time.Hour+now); ok {
			logged = append(logged, now)
		}
	}
	if len(logged) != int(time.Hour/maxInterval) {
		t.Errorf("lines in an hour: %v", logged)
	}
	if suppressed, ok := s.allow("rejected", maxInterval, 2*time.Hour+2*staleAfter); !ok || suppressed != int(maxInterval/every)-1 {
		t.Errorf("after a gap: logged = %v, suppressed = %d", ok, suppressed)
	}
}

// P7: a flood of attempts from many addresses does not suppress other messages.
func TestAttemptsDoNotSuppressOtherLines(t *testing.T) {
	s := new(limiter)
	for i := range 10 * maxKeys {
		s.allow("rejected "+strconv.Itoa(i), maxInterval, time.Hour)
	}
	if _, ok := s.allow("the disk is slow", 0, time.Hour+minInterval); !ok {
		t.Error("connection attempts suppressed an unrelated message")
	}
}

// P7: attempts from any number of addresses use bounded memory and log space.
func TestRepeatedLinesAreBounded(t *testing.T) {
	s := new(limiter)
	logged := 0
	for i := range 10 * maxKeys {
		if _, ok := s.allow("rejected "+strconv.Itoa(i), 0, time.Hour); ok {
			logged++
		}
	}
	if logged > maxKeys+1 || len(s.entries) > maxKeys+1 {
		t.Errorf("%d lines logged, %d keys tracked", logged, len(s.entries))
	}
	if _, ok := s.allow("something else", 0, time.Hour+2*staleAfter); !ok {
		t.Error("stale keys suppressed a new message")
	}
}

// Raft errors are logged as warnings, except for errors about locally closed connections. Routine
// election messages are logged at debug level, and Raft's debug output is dropped. Repeated
// messages are suppressed, and format strings are expanded.
func TestRaftLinesAreLimited(t *testing.T) {
	var out strings.Builder
	l := Raft(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
	for range 3 {
		l.Error("failed to heartbeat", "peer", hclog.Fmt("%03d", 7))
		l.Error("failed to decode", "error", &net.OpError{Op: "read", Err: net.ErrClosed})
		l.Warn("heartbeat timeout reached")
		l.Info("entering follower state")
		l.Debug("noise")
	}
	text := out.String()
	for line, times := range map[string]int{
		`level=WARN msg="raft: failed to heartbeat" peer=007`: 1, `level=DEBUG msg="raft: failed to decode"`: 1,
		`level=DEBUG msg="raft: heartbeat timeout`: 1, `level=DEBUG msg="raft: entering`: 1, "noise": 0,
	} {
		if strings.Count(text, line) != times {
			t.Errorf("want %s exactly %d times in:\n%s", line, times, text)
		}
	}
}
