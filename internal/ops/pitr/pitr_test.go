package pitr

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ops/backup"
)

// slowStore is an empty store whose List blocks until release is closed.
type slowStore struct {
	backup.Store
	release chan struct{}
}

func (s *slowStore) List(context.Context, string, func(string, int64)) error {
	<-s.release
	return nil
}

// Pruning runs in the background, so a slow backup target does not delay saving the log.
func TestPruneDoesNotBlock(t *testing.T) {
	c := config.Default()
	c.Backup.Retention = time.Millisecond
	s := NewScheduler(SchedulerConfig{Settings: config.NewSettings(c), Log: slog.New(slog.DiscardHandler)})
	slow := &slowStore{release: make(chan struct{})}
	s.prune(t.Context(), &backup.Writer{Store: slow, Cluster: "c"})
	close(slow.release)
	s.pruning <- struct{}{} // waits for the background goroutine
}

// A cluster created by a trial restore saves its backups alongside those of the original cluster,
// and the two share a history. The operator must choose which one to restore.
func TestOverlappingClustersRequireAChoice(t *testing.T) {
	all := []backup.Backup{{Cluster: "c", From: 10, To: 90}, {Cluster: "c.copy", From: 50, To: 95}, {Cluster: "c.next", From: 100, To: 200}}
	for _, c := range []struct {
		at   int64
		id   string
		want string
	}{{20, "", "c"}, {60, "", ""}, {99, "c", ""}, {60, "c", "c"}, {60, "c.copy", "c.copy"}, {150, "", "c.next"}, {300, "c", "c.next"}} {
		p := Target{At: time.UnixMilli(c.at), Cluster: c.id}
		if b, err := p.choose(all); (err != nil) != (c.want == "") || err == nil && b.Cluster != c.want {
			t.Errorf("at %d of %q: got %+v, %v, want %q", c.at, c.id, b, err, c.want)
		}
	}
}
