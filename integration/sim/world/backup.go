//go:build linux

package world

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/integration/sim/kernel"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/node/full"
	"github.com/holdfast/holdfast/internal/ops/backup"
)

// backupLag is how long the master may take to back up a write or to notice lost files. It saves
// every ten seconds, and a save may have just begun.
const backupLag = 15 * time.Second

// backups is a cluster that saves backups to a shared directory.
type backups struct {
	*cluster
	store    *kernel.Disk
	keep     time.Duration // backup-retention
	identity string        // the key file, or "" if the backups are not encrypted
	spare    *cluster      // the servers that receive restored data

	model     *model
	stopModel func()

	// first and promised are the earliest and the latest restore point that status has reported,
	// in ms of cluster time. Both are 0 if there is none.
	first, promised int64
	lostFiles       bool // backup files have been deleted
	unnoticed       bool // status may not reflect that yet
}

func backupScenario() *scenario {
	b := new(backups)
	return &scenario{
		name:      "backup",
		workloads: singleCluster.workloads,
		faults: []*fault{
			{name: "slow backup store", inject: b.slowStore},
			{name: "hung backup store", inject: func(f *injection) { storeFault(f, 1, &b.store.Hangs) }},
			{name: "failing backup store", inject: func(f *injection) { storeFault(f, 1, &b.store.Errors) }},
			{name: "full backup store", inject: func(f *injection) { storeFault(f, kernel.Capacity, &b.store.Filled) }},
			{name: "power loss on the backup store", inject: b.losePower},
			{name: "backup files deleted", inject: b.deleteFiles},
			{name: "restore from the backup", inject: b.restoreBackup},
			{name: "restore from a node's log", inject: b.restoreLog},
			{name: "restore into the running cluster", inject: func(f *injection) { _ = b.undoMistake(f) }}, // faults may interrupt it
		},
		start: b.start, settle: b.settle, check: b.check,
	}
}

func (b *backups) start(w *world) verify.Target {
	r := rand.New(rand.NewPCG(rand.Uint64(), 0))
	b.store, b.keep = w.newDisk("store"), pick(r, 0, 30*time.Second, 90*time.Second, time.Hour)
	directives := []string{"backup-to " + b.store.Root, "backup-interval " + pick(r, "1m", "1m", "24h"), "backup-retention " + b.keep.String()}
	if r.IntN(4) == 0 {
		key, err := age.GenerateX25519Identity()
		w.must(err)
		b.identity = filepath.Join(w.dir, "key.txt")
		w.must(os.WriteFile(b.identity, []byte(key.String()), 0o600))
		directives = append(directives, "backup-recipient "+key.Recipient().String())
	}
	w.Event("world", strings.Join(directives[1:], ", "))
	b.cluster, b.spare = w.startCluster("n", directives...), w.newCluster("r")
	w.clusters = []*cluster{b.cluster} // exempt the restored servers from faults
	b.excused = b.pastLoss
	b.notePromise()

	b.model = &model{Env: verify.NewEnv("model", b.target, w, 400*time.Millisecond, r.Uint64()), states: []map[string]value{{}}}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); b.model.run(ctx) }()
	b.stopModel = func() { cancel(); <-done }
	b.await("P8", "the first write", recoveryLimit, b.acknowledged(1))
	return b.target
}

// acknowledged returns a check that the model's first n changes have been acknowledged.
func (b *backups) acknowledged(n int) func() error {
	return func() error {
		if len(b.model.times) < n {
			return fmt.Errorf("change %d is in flight", n)
		}
		return nil
	}
}

// storeFault lasts longer than other faults, so that it spans several saves.
func storeFault[T int | int64 | time.Duration](f *injection, amount T, field *T) {
	f.duration *= 3
	f.begin("for %v", f.duration)
	adjust(f, amount, field)
}

func (b *backups) slowStore(f *injection) {
	storeFault(f, between(f.rand, 0, 3*time.Second), &b.store.Delay)
}

// losePower also affects the nodes, because they may have files open on the store. It tests a
// restore before the nodes can repair the backup.
func (b *backups) losePower(f *injection) {
	b.notePromise()
	last := b.servers[len(b.servers)-1]
	f.takeDown(func(s *server) {
		if f.losePower(s); s == last {
			_, err := b.store.LosePower(pick(f.rand, 0, 0, 0.5))
			f.must(err)
			b.restore(b.store.Root, latest, latest)
		}
	}, b.servers...)
}

// deleteFiles deletes some files, as a lifecycle rule or a careless operator might.
func (b *backups) deleteFiles(f *injection) {
	prefix, share := pick(f.rand, "", "state-", "part-", "log-"), pick(f.rand, 0.3, 1)
	var deleted []string
	f.must(filepath.WalkDir(b.store.Root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.HasPrefix(entry.Name(), prefix) || f.rand.Float64() > share {
			return err
		}
		deleted = append(deleted, entry.Name()[:30])
		b.lostFiles, b.unnoticed, b.promised = true, true, 0
		return os.Remove(path)
	}))
	if deleted != nil {
		f.begin("%s", deleted)
	}
}

// notePromise records the restore point that the master reports. It returns the report, or nil.
func (b *backups) notePromise() *status.Backup {
	st, err := b.masterStatus()
	if err != nil {
		return nil
	}
	report := st.Find(st.ReportedBy).Health.Backup
	if report != nil && report.Restorable != 0 && !b.unnoticed {
		if b.promised = max(b.promised, report.Restorable); b.first == 0 {
			b.first = b.promised
		}
	}
	return report
}

// wholeLogs reports whether every node's log must still begin with the first entry.
func (b *backups) wholeLogs() bool {
	counts := b.result.Counts
	return b.plan.logKeep != "0s" && counts["fault: full disk"] == 0 && counts["path: snapshot sent to a follower"] == 0
}

// pastLoss reports whether the verdict is only a justified warning about a gap or lost files. These
// warnings outlast the run.
func (b *backups) pastLoss(v status.Verdict) bool {
	return strings.HasPrefix(v.Advice, "The backups have a gap") && (b.lostFiles || !b.wholeLogs()) ||
		strings.HasPrefix(v.Advice, "Backup files were lost") && b.lostFiles
}

// settle checks that backups resume, and that the restore point in the status is real.
func (b *backups) settle(*world) {
	changes := len(b.model.states)
	b.await("P8", "a write after the faults ended", time.Minute, b.acknowledged(changes))
	if b.unnoticed {
		time.Sleep(backupLag)
		b.unnoticed = false
	}
	b.await("backup", "backups to resume", backupLag, func() error {
		if report := b.notePromise(); report == nil || report.Failing || report.Restorable < b.model.times[changes-1] {
			return fmt.Errorf("the master reports %+v", report)
		}
		return nil
	})
	b.restore(b.store.Root, latest, latest)
}

// check runs each kind of restore on the healthy cluster. It then makes the store fail once more,
// with no other fault that could hide the consequences.
func (b *backups) check(w *world) {
	f := &injection{cluster: b.cluster, rand: rand.New(rand.NewPCG(rand.Uint64(), 0)), name: "final backup checks"}
	if err := b.undoMistake(f); err != nil && (b.wholeLogs() || !strings.Contains(err.Error(), "the cluster's log")) {
		b.Violation("restore", "the restore into the running cluster failed: "+err.Error())
	}
	b.verifyBackups()
	b.restoreBackup(f)
	b.restoreBackup(f)
	b.restoreLog(f)
	b.await("P8", "a healthy cluster after the restores", healthLimit, b.healthy)
	pick(f.rand, b.deleteFiles, b.deleteFiles, b.checkFailureIsReported)(f)
	b.settle(w)
	b.stopModel()
	b.await("backup", "a healthy cluster after the store's failure", backupLag, b.healthy)
}

func (b *backups) checkFailureIsReported(f *injection) {
	f.begin("the store fails")
	b.store.Errors++
	time.Sleep(backupLag)
	st, err := f.victim().status()
	if b.must(err); !strings.HasPrefix(st.Verdict.Advice, "Backups are failing") {
		b.Violation("status", fmt.Sprintf("the store has been failing for %v, but the status is %q", backupLag, st.Verdict.Advice))
	}
	b.store.Errors--
	b.Count("check: status reported a failing backup store")
}

// verifyBackups does what "holdfast backup verify" does.
func (b *backups) verifyBackups() {
	location, catalog := b.catalog()
	if !b.lostFiles && len(catalog.Holes)+len(catalog.Incomplete) > 0 {
		b.Violation("backup", fmt.Sprintf("no files were deleted, but there are holes %v and incomplete snapshots %v", catalog.Holes, catalog.Incomplete))
	}
	keys, err := backup.Identities(b.identity)
	b.must(err)
	for i := range catalog.Backups {
		if err := full.VerifyBackup(context.Background(), &catalog.Backups[i], location, keys, b.servers[0].logger()); err != nil {
			b.Violation("backup", "verification failed: "+err.Error())
		}
		b.Count("check: backup verified")
	}
}

func (b *backups) catalog() (backup.Store, backup.Catalog) {
	location, err := backup.Open(b.store.Root)
	b.must(err)
	catalog, err := backup.List(context.Background(), location)
	b.must(err)
	return location, catalog
}
