package config_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
)

// Inconsistent or invalid settings are rejected, and the error names the directive.
func TestValidate(t *testing.T) {
	const peers = "peers a=h:1,b=h:2\n"
	for text, want := range map[string]string{
		peers + "cluster-secret s\nnode-id c":                          "node-id: 'c' is not in the peers directive, which lists a, b",
		peers + "cluster-secret s\nnode-id a\nraft-port 0":             "raft-port: must not be 0 in a multi-node cluster",
		peers + "node-id a\ncluster-secret s\njoin h:1\nbind 10.0.0.1": `join: cannot be combined with the "peers" directive`,
		"join h:1\ncluster-secret s\nnode-id d":                        `raft-announce: required when "join" is set`,
		"join h:1\ncluster-secret s\nnode-id d\nraft-port 0":           "raft-port: must not be 0 in a multi-node cluster",
		"join h:1,nowhere\ncluster-secret s\nnode-id d":                "'nowhere': must have the form host:port",
		"port 26379":                                    "sentinel-port: 26379 is already used by the port directive",
		"metrics-port 6379":                             "metrics-port: 6379 is already used by the port directive",
		"raft-port 5\nsentinel-port 5":                  "raft-port: 5 is already used by the sentinel-port directive",
		"node-id 'a b'":                                 "a node ID must be",
		"node-id " + strings.Repeat("x", 65):            "a node ID must be",
		"master-name a,b,a":                             "the name 'a' is listed twice",
		"master-name ''":                                "between 1 and 16 names",
		"master-name ,":                                 "between 1 and 16 names",
		"master-name caf\u00e9":                         "must be at most 128 printable characters",
		"master-name " + strings.Repeat("x", 129):       "must be at most 128 printable characters",
		"master-name a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p,q": "between 1 and 16 names",
		"sentinel-announce-hostnames maybe":             "argument must be 'yes' or 'no'",
		"dir ''":                                        "must be a valid path",
		"raft-announce h":                               "must have the form host:port",
		"replica-announce-ip 'a b'":                     "must be an IP address or a host name",
		"sentinel-announce-ip 10.0.0.1:5":               "must be an IP address or a host name",
	} {
		_, err := fromFile(text)
		wantError(t, err, want)
	}
	if _, err := fromFile("port 0\nsentinel-port 0\nmetrics-port 0\nraft-port 0"); err != nil {
		t.Errorf("disabled ports must not conflict: %v", err)
	}
}

// An argument must fit in a log entry, so a larger proto-max-bulk-len is capped with a warning.
func TestBulkLengthIsCappedByEntrySize(t *testing.T) {
	c, err := fromFile("proto-max-bulk-len 512mb\nmax-entry-bytes 16mb")
	if err != nil {
		t.Fatal(err)
	}
	if c.ProtoMaxBulkLen != 16<<20 || len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], "proto-max-bulk-len") {
		t.Errorf("got %d, warnings %q", c.ProtoMaxBulkLen, c.Warnings)
	}
	c.ProtoMaxBulkLen++
	wantError(t, c.Validate(), "proto-max-bulk-len: must not exceed max-entry-bytes (16777216)")
}

// The mapping from Redis log levels to slog levels preserves their order.
func TestLogLevels(t *testing.T) {
	for name, want := range map[string]slog.Level{
		"debug": slog.LevelDebug, "verbose": slog.LevelDebug + 2, "notice": slog.LevelInfo, "warning": slog.LevelWarn,
	} {
		if got := config.SlogLevel(name); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
