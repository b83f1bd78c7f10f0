package main

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/testkit"
)

// shortLog is a log with one entry and an empty snapshot.
type shortLog struct{}

func (shortLog) Last() uint64 { return 1 }

func (shortLog) Entry(uint64) (backup.Entry, error) {
	// Type 1 is a Raft no-op entry.
	return backup.Entry{Index: 1, Term: 1, Type: 1, At: 1_800_000_000_000}, nil
}

func (shortLog) Snapshot(context.Context, bool) (*backup.Snapshot, error) {
	return &backup.Snapshot{At: 1_800_000_000_000, Contents: io.NopCloser(strings.NewReader(""))}, nil
}

func (shortLog) SnapshotBefore(uint64) (*backup.Snapshot, error) { return nil, backup.ErrGone }

// compactedLog represents shortLog at a later time, after the intervening entries have been
// compacted away.
type compactedLog struct{ shortLog }

func (compactedLog) Last() uint64 { return 9 }

func (compactedLog) Entry(index uint64) (backup.Entry, error) {
	if index < 9 {
		return backup.Entry{}, backup.ErrGone
	}
	return backup.Entry{Index: 9, Term: 1, Type: 1, At: 1_800_000_060_000}, nil
}

func (compactedLog) Snapshot(context.Context, bool) (*backup.Snapshot, error) {
	return &backup.Snapshot{Index: 9, Term: 1, At: 1_800_000_060_000, Contents: io.NopCloser(strings.NewReader(""))}, nil
}

func TestGapsAreListed(t *testing.T) {
	location := testkit.MemoryDir(t)
	store, err := backup.Open(location)
	if err != nil {
		t.Fatal(err)
	}
	for _, from := range []backup.Source{shortLog{}, compactedLog{}} {
		w := backup.Writer{Store: store, Cluster: "c1", Log: slog.New(slog.DiscardHandler)}
		if _, err := w.Save(t.Context(), from); err != nil {
			t.Fatal(err)
		}
	}
	const gap = "2027-01-15T08:00:00Z to 2027-01-15T08:01:00Z: no backup of cluster c1"
	for _, command := range []string{"list", "verify"} {
		if o := runProgram(t, nil, nil, "backup", command, location); !strings.Contains(o.stdout, gap) {
			t.Errorf("%s: got %+v", command, o)
		}
	}
}

// The backup subcommands operate on a backup location and reject invalid arguments.
func TestBackupArguments(t *testing.T) {
	location := testkit.MemoryDir(t)
	store, err := backup.Open(location)
	if err != nil {
		t.Fatal(err)
	}
	w := backup.Writer{Store: store, Cluster: "c1", Log: slog.New(slog.DiscardHandler)}
	if _, err := w.Save(t.Context(), shortLog{}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"list LOCATION", exitOK, "2027-01-15T08:00:00Z  2027-01-15T08:00:00Z  1          0.0  c1"},
		{"verify LOCATION", exitOK, "2027-01-15T08:00:00Z to 2027-01-15T08:00:00Z: intact"},
		{"prune LOCATION --keep 1h", exitOK, "removed 0 files"},
		{"help", exitOK, "holdfast backup prune"},
		{"--help", exitOK, "holdfast backup prune"},
		{"verify LOCATION/none", exitFailed, "no backups found"},
		{"verify LOCATION --identity LOCATION/none", exitFailed, "no such file"},
		{"save LOCATION --from LOCATION/none", exitFailed, "contains no cluster member data"},
		{"save LOCATION --from LOCATION --recipient hunter2", exitFailed, "--recipient"},
		{"", exitUsage, "expected a subcommand: list, verify, prune, save"},
		{"list", exitUsage, "expected one argument: the backup location"},
		{"prune LOCATION", exitUsage, "--keep requires a duration"},
		{"save LOCATION --server 127.0.0.1:1", exitFailed, "refused"},
		{"list LOCATION --such 1", exitUsage, "--such"},
	} {
		args := append([]string{"backup"}, strings.Fields(strings.ReplaceAll(c.args, "LOCATION", location))...)
		if o := runProgram(t, nil, nil, args...); o.code != c.code || !strings.Contains(o.stdout+o.stderr, c.want) {
			t.Errorf("%s: got %+v", c.args, o)
		}
	}
}
