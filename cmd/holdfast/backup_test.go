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

// young is a log with one entry and an empty state.
type young struct{}

func (young) Last() uint64 { return 1 }

func (young) Entry(uint64) (backup.Entry, error) {
	return backup.Entry{Index: 1, Term: 1, Type: 1, At: 1_800_000_000_000}, nil // raft's own
}

func (young) State(context.Context, bool) (*backup.State, error) {
	return &backup.State{At: 1_800_000_000_000, Contents: io.NopCloser(strings.NewReader(""))}, nil
}

func (young) Past(uint64) (*backup.State, error) { return nil, backup.ErrGone }

// grown is the same log later. Entries are missing.
type grown struct{ young }

func (grown) Last() uint64 { return 9 }

func (grown) Entry(index uint64) (backup.Entry, error) {
	if index < 9 {
		return backup.Entry{}, backup.ErrGone
	}
	return backup.Entry{Index: 9, Term: 1, Type: 1, At: 1_800_000_060_000}, nil
}

func (grown) State(context.Context, bool) (*backup.State, error) {
	return &backup.State{Index: 9, Term: 1, At: 1_800_000_060_000, Contents: io.NopCloser(strings.NewReader(""))}, nil
}

// A gap in the backups is listed.
func TestGapsAreListed(t *testing.T) {
	place := testkit.MemoryDir(t)
	store, err := backup.Open(place)
	if err != nil {
		t.Fatal(err)
	}
	for _, from := range []backup.Source{young{}, grown{}} {
		w := backup.Writer{Store: store, Cluster: "c1", Log: slog.New(slog.DiscardHandler)}
		if _, err := w.Save(t.Context(), from); err != nil {
			t.Fatal(err)
		}
	}
	const gap = "2027-01-15T08:00:00Z to 2027-01-15T08:01:00Z: there is no backup of c1"
	for _, command := range []string{"list", "verify"} {
		if o := runProgram(t, nil, nil, "backup", command, place); !strings.Contains(o.stdout, gap) {
			t.Errorf("%s: got %+v", command, o)
		}
	}
}

// The subcommands of backup find the backups, and say what is wrong with their arguments.
func TestBackupArguments(t *testing.T) {
	place := testkit.MemoryDir(t)
	store, err := backup.Open(place)
	if err != nil {
		t.Fatal(err)
	}
	w := backup.Writer{Store: store, Cluster: "c1", Log: slog.New(slog.DiscardHandler)}
	if _, err := w.Save(t.Context(), young{}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"list PLACE", exitOK, "2027-01-15T08:00:00Z  2027-01-15T08:00:00Z  1       0.0  c1"},
		{"verify PLACE", exitOK, "2027-01-15T08:00:00Z to 2027-01-15T08:00:00Z: intact"},
		{"prune PLACE --keep 1h", exitOK, "0 files were removed"},
		{"help", exitOK, "holdfast backup prune"},
		{"--help", exitOK, "holdfast backup prune"},
		{"verify PLACE/none", exitFailed, "there are no backups"},
		{"verify PLACE --identity PLACE/none", exitFailed, "no such file"},
		{"save PLACE --from PLACE/none", exitFailed, "holds no node of a cluster"},
		{"save PLACE --from PLACE --recipient hunter2", exitFailed, "--recipient"},
		{"", exitUsage, "expected a subcommand: list, verify, prune, save"},
		{"list", exitUsage, "expected one argument: the backup location"},
		{"prune PLACE", exitUsage, "--keep needs a duration"},
		{"save PLACE --server 127.0.0.1:1", exitFailed, "refused"},
		{"list PLACE --such 1", exitUsage, "--such"},
	} {
		args := append([]string{"backup"}, strings.Fields(strings.ReplaceAll(c.args, "PLACE", place))...)
		if o := runProgram(t, nil, nil, args...); o.code != c.code || !strings.Contains(o.stdout+o.stderr, c.says) {
			t.Errorf("%s: got %+v", c.args, o)
		}
	}
}
