package upgrade_test

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/raftfsm"
)

const addLevel = `
Every release must apply an old log entry exactly as the release that wrote it, or nodes diverge
during a rolling upgrade and backups restore the wrong data. Do not record a released version again.
Either undo the change, or introduce it at a new apply level:

 1. Increase Level in internal/command/level.go, unless it is already higher than in the last
    release.
 2. For a new command, set Spec.Level to the new level.
 3. For a different reply, effect or cost, test tx.Level(), and keep the old code for lower levels.
    The same applies to new kinds of unit, and to new state, which must not affect the digest or
    the snapshots before the level is raised.
 4. Mention the new level in CHANGELOG.md.

lrem in internal/command/lists.go is an example of step 3.`

// A recording is a directory with the files of one single-node cluster:
//
//	data/       the data directory, with a snapshot and the whole log
//	backup/     a backup, with a snapshot and the log after it
//	transcript  the results of the log entries
//	key         if present, the key of data/
//	identity    if present, the key of backup/
//
// testdata/VERSION.tar.gz holds the recordings of one release; see TestRecord.
type recording string

func (r recording) path(name string) string { return filepath.Join(string(r), name) }

// optional returns the path of a file, or "" if there is no such file.
func (r recording) optional(name string) string {
	if _, err := os.Stat(r.path(name)); err != nil {
		return ""
	}
	return r.path(name)
}

func (r recording) history(t testing.TB) *datadir.History {
	t.Helper()
	h, err := datadir.OpenHistory(logstore.Driver{}, r.path("data"), r.optional("key"), nil)
	check(t, err)
	t.Cleanup(func() { check(t, h.Close()) })
	return h
}

// comparison replays entries and compares them with a transcript.
type comparison struct {
	*replayer
	t    *testing.T
	want transcript
	last uint64 // index of the last entry
}

func (r recording) compare(t *testing.T) *comparison {
	t.Helper()
	text, err := os.ReadFile(r.path("transcript"))
	check(t, err)
	return &comparison{replayer: newReplayer(t), t: t, want: parseTranscript(string(text))}
}

func (c *comparison) begin(snapshot io.ReadCloser, index uint64) {
	if got, err := c.restore(snapshot); err != nil || !strings.HasSuffix(c.want[index], got) {
		c.t.Fatalf("the snapshot is restored differently (error: %v)\nrecorded: %snow:     %s%s", err, c.want[index], got, addLevel)
	}
}

func (c *comparison) entry(e *raft.Log) error {
	if got, err := c.apply(e); err != nil || got != c.want[e.Index] {
		c.t.Fatalf("a log entry is applied differently (error: %v)\nrecorded: %snow:      %s%s", err, c.want[e.Index], got, addLevel)
	}
	c.last = e.Index
	return nil
}

// replayLog replays the whole log of the data directory.
func (r recording) replayLog(t *testing.T) *replayer {
	t.Helper()
	c := r.compare(t)
	check(t, r.history(t).Each(1, c.entry))
	if c.last != uint64(len(c.want)) {
		t.Errorf("the log has %d entries, want %d", c.last, len(c.want))
	}
	return c.replayer
}

// replaySnapshot replays the log of the data directory from its snapshot.
func (r recording) replaySnapshot(t *testing.T) {
	c, h := r.compare(t), r.history(t)
	meta, snapshot, err := h.Snapshots().OpenNewest()
	if err != nil || meta == nil {
		t.Fatalf("no snapshot: %v", err)
	}
	c.begin(snapshot, meta.Index)
	check(t, h.Each(meta.Index+1, c.entry))
}

func (r recording) replayBackup(t *testing.T) {
	location, err := backup.Open(r.path("backup"))
	check(t, err)
	keys, err := backup.Identities(r.optional("identity"))
	check(t, err)
	catalog, err := backup.List(t.Context(), location)
	if err != nil || len(catalog.Backups) != 1 {
		t.Fatalf("found %d backups: %v", len(catalog.Backups), err)
	}
	c, point := r.compare(t), &catalog.Backups[0].RestorePoints(location, keys)[0]
	snapshot, err := point.Open(t.Context())
	check(t, err)
	c.begin(snapshot, point.Index)
	check(t, point.Each(t.Context(), func(e *backup.Entry) error {
		return c.entry(&raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data})
	}))
	if c.last == 0 {
		t.Error("the backup has no log")
	}
}

// serve starts a node on the recorded data directory, or on one restored from the backup, and
// checks that it has the last recorded write.
func (r recording) serve(t *testing.T, fromBackup bool) {
	t.Helper()
	c := testkit.NewCluster(t, testkit.ClusterOptions{Size: 1})
	n := c.Nodes[0]
	if fromBackup {
		holdfast(t, "restore", "--from", r.path("backup"), "--at", "latest", "--dir", n.DataDir, "--node-id", n.ID)
	} else {
		n.AddArgs("--dir", r.path("data"))
	}
	n.Start()
	c.WaitHealthy(harness.Timeout)
	if got := harness.DoOnMaster(t, c, "GETSET", lastKey, "next"); string(got.Text) != lastValue {
		t.Errorf("the last write is missing: got %s", got)
	}
}

// P1, P6: this build reads the data directories and backups of all releases, and applies their logs
// with the same replies, work, events and digests. Together, the recordings use every command and
// kind of unit, except for those of an apply level that has not been released.
func TestReplayOfReleases(t *testing.T) {
	t.Parallel()
	archives, err := filepath.Glob("testdata/*.tar.gz")
	check(t, err)
	used, released := map[string]bool{}, 0
	for _, archive := range archives {
		packed, err := os.ReadFile(archive)
		check(t, err)
		dir, version := unpack(t, packed), strings.TrimSuffix(filepath.Base(archive), ".tar.gz")
		recordings, err := os.ReadDir(dir)
		check(t, err)
		for _, entry := range recordings {
			name, r := version+"/"+entry.Name(), recording(filepath.Join(dir, entry.Name()))
			ok := t.Run(name+"/log", func(t *testing.T) {
				result := r.replayLog(t)
				released = max(released, result.fsm.Level())
				for what, yes := range result.used {
					used[what] = used[what] || yes
				}
			}) && t.Run(name+"/snapshot", r.replaySnapshot) && t.Run(name+"/backup", r.replayBackup)
			if !ok {
				return // the other recordings would repeat the message
			}
		}
		r := recording(filepath.Join(dir, "commands"))
		t.Run(version+"/restore", func(t *testing.T) { r.serve(t, true) })
		t.Run(version+"/restart", func(t *testing.T) { r.serve(t, false) })
	}
	if command.Level > released+1 {
		t.Errorf("the apply level is %d, but a release may add only one to the last recorded level, %d", command.Level, released)
	}
	if missing := unused(t, used, released); len(missing) > 0 {
		t.Errorf("no recording uses %q, which therefore must be new\n%s", missing, addLevel)
	}
}

// unused returns the commands and kinds of unit that exist at an apply level but are not in used.
// Reads count too, because transactions and scripts execute them on every node.
func unused(t testing.TB, used map[string]bool, level int) (missing []string) {
	t.Helper()
	for spec := range commandTable(t).Each() {
		read := spec.Do.Route == command.RouteRead && !spec.Has(command.FlagNoMulti)
		if (spec.Do.Logged() || read) && spec.Level <= level {
			missing = append(missing, spec.FullName())
		}
	}
	for _, kind := range raftfsm.UnitKinds() {
		// Kinds do not declare their level, and no entry raises a cluster to the first level.
		if level == command.Level && (kind != "level" || level > 1) {
			missing = append(missing, "unit "+kind)
		}
	}
	return slices.DeleteFunc(missing, func(name string) bool { return used[name] })
}
