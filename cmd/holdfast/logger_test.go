package main

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/loglimit"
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
