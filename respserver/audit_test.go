package respserver_test

import (
	"context"
	"log/slog"
	"regexp"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/respserver"
)

// withAudit returns an option that enables the audit trail, and a function that checks the action,
// object, outcome and route of all its events.
func withAudit(t *testing.T) (option func(*respserver.Config), check func(want ...string)) {
	t.Helper()
	var log testkit.LogBuffer
	trail := audit.New(slog.New(slog.NewTextHandler(&log, nil)), clock.System{})
	fields := regexp.MustCompile(`action=(\S+) object=(\S+) outcome=(\S+) via=(\S+)`)

	return func(c *respserver.Config) { c.Audit = trail }, func(want ...string) {
		t.Helper()
		ctx, stop := context.WithCancel(t.Context())
		stop()
		_ = trail.Run(ctx) // logs the queued events

		var got []string
		for _, line := range fields.FindAllString(log.String(), -1) {
			got = append(got, fields.ReplaceAllString(line, "$1 $2 $3 $4"))
		}
		if !slices.Equal(got, want) {
			t.Errorf("got events %q, want %q", got, want)
		}
	}
}

// P5: a command whose outcome is unknown is recorded as such, and so is a script that may have
// called an audited command. The local commands of such a transaction never run.
func TestAuditEventsInDoubt(t *testing.T) {
	t.Parallel()
	option, check := withAudit(t)
	table, err := command.Join(
		command.DataSpecs(), respserver.ConnectionSpecs(), respserver.TransactionSpecs(), respserver.ServerSpecs(),
	)
	if err != nil {
		t.Fatal(err)
	}
	r := start(t, option, func(c *respserver.Config) { c.Table = table })
	r.node.setOutcome(command.InDoubt)

	for _, line := range []string{"SET k v", "FLUSHDB", "FCALL wipe 0"} {
		p := r.dial(t)
		p.send(line)
		p.wantClosed()
	}

	p := r.dial(t)
	p.send("MULTI", "FLUSHALL", "SLOWLOG RESET", "EXEC")
	p.wantAll("OK", "QUEUED", "QUEUED")
	p.wantClosed()

	check("flushdb db0 in-doubt data", "fcall wipe in-doubt data", "flushall db* in-doubt multi", `slowlog|reset "" aborted multi`)
}

type emptyBackup struct{}

func (emptyBackup) ReadLog(uint64) (adminapi.LogChunk, error) { return adminapi.LogChunk{}, nil }

func (emptyBackup) ReadSnapshot(context.Context, int64) (adminapi.SnapshotChunk, error) {
	return adminapi.SnapshotChunk{}, nil
}

// A backup is one event and not one per chunk, but no connection reads a chunk without an event.
func TestBackupIsAuditedOncePerTransfer(t *testing.T) {
	t.Parallel()
	option, check := withAudit(t)
	r := start(t, option, withAdmin(t, adminapi.Config{Backup: emptyBackup{}}))

	p := r.dial(t)
	for _, position := range []string{"STATE 0", "STATE 100", "STATE 0", "1", "2"} {
		p.do("RAFT READ " + position)
	}
	r.dial(t).do("RAFT READ STATE 100")

	const snapshot = "raft|read snapshot ok data"
	check(snapshot, snapshot, "raft|read log ok data", snapshot)
}
