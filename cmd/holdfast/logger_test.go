package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/loglimit"
	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// With log-format json, each line is a JSON object whose values read as in the text format. This
// includes the lines that Raft logs.
func TestJSONLog(t *testing.T) {
	cfg, err := config.Load(config.Sources{Lines: []string{"log-format json"}})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	log, done, err := newLogger(cfg, &out)
	if err != nil {
		t.Fatal(err)
	}
	loglimit.Raft(log).Error("failed", "error", io.EOF, "after", time.Second, "state", raft.Leader, "term", 7)
	done()
	var got map[string]any
	if err := json.Unmarshal(out.Bytes(), &got); err != nil {
		t.Fatalf("%s: %v", &out, err)
	}
	delete(got, "time")
	want := map[string]any{"level": "WARN", "msg": "raft: failed", "error": "EOF", "after": "1s", "state": "Leader", "term": 7.0}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Audit events are logged at any loglevel, and survive a blocked output that loses other lines.
func TestAuditEventsAreNeverDropped(t *testing.T) {
	cfg, err := config.Load(config.Sources{Lines: []string{"loglevel warning"}})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		out := &blockedWriter{started: make(chan struct{}, 1), resume: make(chan struct{})}
		log, done, err := newLogger(cfg, out)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 * maxLines {
			log.Warn("noise")
		}

		trail := audit.New(log.With("node", "n1"), clock.System{})
		ctx, stop := context.WithCancel(t.Context())
		go trail.Run(ctx)
		trail.Record(audit.Event{Action: "flushall", Outcome: audit.OK})
		synctest.Wait()

		close(out.resume)
		stop()
		synctest.Wait()
		done()
		if log := strings.Join(out.got, ""); !strings.Contains(log, "action=flushall") || !strings.Contains(log, "dropped log lines") {
			t.Errorf("the log lacks the event or the count of dropped lines:\n%.500s", log)
		}
	})
}
