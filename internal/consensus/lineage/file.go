package lineage

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/applyguard"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

const (
	fileFormat = 1
	// saveInterval bounds how much of the history a power failure can lose. Commits do not wait for
	// the file, because that would double the syncs per write.
	saveInterval = time.Second
)

// record is the content of datadir.LineageFile.
type record struct {
	Format int `json:"format"`
	// Cluster and JoinIndex identify the membership to which the record belongs. The record is
	// obsolete once the node has been recovered or has rejoined.
	Cluster   string              `json:"cluster_id"`
	JoinIndex uint64              `json:"joined"`
	History   history             `json:"history"`
	Conflicts map[string]conflict `json:"conflicts,omitempty"`
}

func (g *Guard) path() string { return filepath.Join(g.cfg.Dir, datadir.LineageFile) }

// load runs before the Guard is shared, so it needs no lock.
func (g *Guard) load() error {
	id := g.cfg.Store.Identity()
	if g.cfg.Host.Ephemeral || !id.HasCluster() {
		return nil
	}

	var saved record
	err := raftlog.ReadObject(g.path(), fileFormat, &saved)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if saved.Cluster == id.ClusterID && saved.JoinIndex == id.JoinIndex {
		g.mu.history = saved.History
		maps.Copy(g.mu.conflicts, saved.Conflicts)
	}

	last, err := g.cfg.Store.Logs.LastIndex()
	if err != nil {
		return err
	}
	snapshots, err := g.cfg.Store.Snapshots.List()
	if err != nil {
		return err
	}
	var compacted uint64
	if len(snapshots) > 0 {
		compacted = snapshots[0].Index
	}

	// In a file-by-file copy of a running node, the history can be newer than the log.
	g.mu.history = slices.DeleteFunc(g.mu.history, func(s span) bool { return s.Last > max(last, compacted) })
	return g.addUnsaved(compacted)
}

// addUnsaved adds the commands that the previous process applied after its last save, except those
// up to the index compacted. The apply marker tells how far that process got, even if it was
// killed.
func (g *Guard) addUnsaved(compacted uint64) error {
	marker, err := applyguard.Read(g.cfg.Dir)
	if err != nil {
		return err
	}

	// Raft reports unreadable entries when it replays the log.
	var e raft.Log
	read := func(index uint64) bool { return g.cfg.Store.Logs.ReadRetained(index, &e) == nil }

	end := marker.Furthest()
	previous := max(g.mu.history.head().Index, compacted)
	if end.Index() <= previous || !read(end.Index()) || e.Term != end.Term {
		return nil // the marker adds nothing, or belongs to another log
	}

	for index := previous + 1; index <= end.Index() && read(index); index++ {
		if e.Type == raft.LogCommand {
			g.mu.history = g.mu.history.extend(&e, previous)
			previous = index
		}
	}
	return nil
}

// RunSaves keeps the history and the conflicts up to date on disk. When ctx is done, it saves them
// once more and returns.
func (g *Guard) RunSaves(ctx context.Context) {
	if g.cfg.Host.Ephemeral {
		return
	}
	tick := time.NewTicker(saveInterval)
	defer tick.Stop()

	var saved record
	for stopping := false; !stopping; {
		select {
		case <-ctx.Done():
			stopping = true
		case <-g.saveWanted:
		case <-tick.C:
		}

		next := g.record()
		if next.History.head() == saved.History.head() && maps.Equal(next.Conflicts, saved.Conflicts) {
			continue
		}

		// An outdated history is incomplete but still true, so a full disk need not stop the node.
		if err := raftlog.WriteObject(g.path(), next); err != nil {
			g.cfg.Host.Limited.Log("lineage", slog.LevelWarn, "failed to save the log history", "err", err)
			continue
		}
		saved = next
	}
}

func (g *Guard) record() record {
	id := g.cfg.Store.Identity()

	g.mu.Lock()
	defer g.mu.Unlock()
	return record{
		Format:    fileFormat,
		Cluster:   id.ClusterID,
		JoinIndex: id.JoinIndex,
		History:   slices.Clone(g.mu.history),
		Conflicts: maps.Clone(g.mu.conflicts),
	}
}
