package pitr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/applyguard"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/raftfsm"
)

// Offline runs operations on the files of a stopped node, or on backups.
type Offline struct {
	Config *config.Config
	Table  *command.Table // all commands that can appear in the log
	Log    *slog.Logger
}

// Target says which past state is wanted.
type Target struct {
	// Dir is where it comes from: the data directory of a node that does not run, a copy of that, or the
	// place of backups.
	Dir string
	// Cluster is whose backups are wanted, "" if there are those of one cluster only. The id with which
	// it was formed stands for all that it has got since.
	Cluster  string
	Identity string    // file with the age key of encrypted backups, "" for none
	At       time.Time // in cluster time
	Match    []string  // patterns of keys, all keys if there are none
	// Removed are commands whose removals after At are not taken back: COMMAND or COMMAND:USER. "none" takes
	// everything back.
	Removed []string
	// Shift adds the time since At to all deadlines.
	Shift bool
	// IgnoreLater leaves the log after At unexecuted, so later deletions are unknown.
	IgnoreLater bool
	// Into is set if the keys are for a cluster that runs.
	Into *LiveCluster

	stopAt uint64 // see raftfsm.Wanted
	unseen bool   // there are later backups, which do not continue the one that is used
}

// LiveCluster is what matters of a cluster that runs.
type LiveCluster struct {
	Now       time.Time // its time
	MaxBytes  int64     // of an argument of a command
	Databases int
	// All also gives the keys that were there at the end of the log. Their users may have ended such
	// sessions since.
	All bool
}

// Export writes the keys of a past state as commands that Redis loads. Those for a cluster that runs
// change no key that is there. It only reads the directory. It returns their number. The report is for
// people: what the state is, and what has removed keys since.
func (o Offline) Export(ctx context.Context, p Target, to io.Writer) (keys int64, report string, err error) {
	h, r, err := o.replay(ctx, &p)
	if err != nil {
		return 0, "", err
	}
	var n raftfsm.Restores
	switch {
	case p.Into == nil:
		n.Keys, err = r.WriteCommands(to)
	case p.undecided(r) != nil:
		return 0, p.removals(r), errors.Join(p.undecided(r), h.Close())
	default:
		n, err = r.WriteRestores(to, p.Into.Databases, p.Into.MaxBytes)
	}
	if err = errors.Join(err, h.Close()); err != nil {
		return 0, "", err
	}
	report = p.report(r, n.Keys)
	if n.Large > 0 {
		report += fmt.Sprintf("%s keys are left out, because their values are too large for one command: export them with --match, and load that.\n", humanize.Comma(n.Large))
	}
	if n.Elsewhere > 0 {
		report += fmt.Sprintf("%s keys are left out, because the cluster has only %d databases.\n", humanize.Comma(n.Elsewhere), p.Into.Databases)
	}
	if n.Present > 0 {
		report += fmt.Sprintf("%s keys are left alone, because they were still there at the end of the log. --with-present writes them, too.\n", humanize.Comma(n.Present))
	}
	return n.Keys, report, nil
}

// Restore makes the data directory of cfg, which must be new, that of a node that is a cluster of its
// own and has a past state. Users, settings and scripts are the latest ones, or those of the past if
// withSystem is set. The report is for people.
func (o Offline) Restore(ctx context.Context, c cluster.Config, p Target, withSystem bool) (report string, err error) {
	h, r, err := o.replay(ctx, &p)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, h.Close()) }()
	if err := p.undecided(r); err != nil {
		return p.removals(r), err
	}
	var keys int64
	index, term := r.Place()
	err = cluster.Begin(c, &cluster.Beginning{Cluster: h.id(), Index: index, Term: term, Write: func(to io.Writer) (err error) {
		keys, err = r.WriteSnapshot(to, withSystem)
		return err
	}})
	if _, local := os.Stat(p.Dir); err == nil && local == nil {
		err = durable.SameOwner(c.Dir, p.Dir)
	}
	if err != nil {
		return "", err
	}
	return p.report(r, keys) + fmt.Sprintf(`
%s holds node %s, a cluster of its own. Start it. Empty the directories of all other nodes, and start
them. Those that have peers in their settings do not join by themselves: send this node RAFT ADD ID
HOST:PORT, with their raft-port.
`, c.Dir, c.NodeID), nil
}

// history is where a past state comes from.
type history interface {
	id() string // of the cluster
	// begin restores the last state from before the wanted instant, and returns the index of the next
	// entry.
	begin(p *Target, r *raftfsm.Replay) (next uint64, err error)
	// Each calls fn with the entries from index first on, in order, until it returns an error.
	Each(first uint64, fn func(e *raft.Log) error) error
	Close() error
}

// open opens the files of a node, or backups.
func (o Offline) open(ctx context.Context, p *Target) (history, error) {
	h, err := cluster.OpenHistory(p.Dir, o.Config.EncryptionKeyFile, o.Log)
	switch {
	case errors.Is(err, cluster.ErrNoNode):
		return openBackup(ctx, p)
	case err != nil:
		return nil, err
	}
	record, err := applyguard.Read(p.Dir)
	if err != nil {
		return nil, errors.Join(err, h.Close())
	}
	p.stopAt = record.Blocked()
	return pastNode{h, record, o.Table}, nil
}

// replay follows the log of the past. The history must be closed if there is no error.
func (o Offline) replay(ctx context.Context, p *Target) (h history, r *raftfsm.Replay, err error) {
	now := clock.System{}.WallMilli()
	if end := time.UnixMilli(now).Add(time.Minute); p.At.After(end) { // clocks differ
		p.At = end // the latest state is meant, and nothing has expired since
	}
	if h, err = o.open(ctx, p); err != nil {
		return nil, nil, err
	}
	r = raftfsm.NewReplay(o.Table.ByName, o.Log, p.wanted(now))
	next, err := h.begin(p, r)
	if err == nil {
		err = h.Each(next, func(e *raft.Log) error { return cmp.Or(ctx.Err(), r.Apply(e)) })
	}
	if err != nil {
		return nil, nil, errors.Join(err, h.Close())
	}
	return h, r, nil
}

// wanted is what a replay must know. now is this machine's time, ms.
func (p *Target) wanted(now int64) raftfsm.Wanted {
	w := raftfsm.Wanted{At: p.At.UnixMilli(), Key: p.wants, Stays: p.staysRemoved, StopAt: p.stopAt}
	if p.IgnoreLater {
		w.StopAt = 1
	}
	if p.Into != nil {
		now = p.Into.Now.UnixMilli()
		w.Now, w.Missing = now, !p.Into.All
	}
	if p.Shift {
		w.Later = max(0, now-w.At)
	}
	return w
}

// pastNode are the files of a node that does not run.
type pastNode struct {
	*cluster.History
	record *applyguard.Record
	table  *command.Table
}

// Each calls fn with the entries from index first on, in which skipped requests are marked.
func (h pastNode) Each(first uint64, fn func(e *raft.Log) error) error {
	return h.History.Each(first, func(e *raft.Log) (err error) {
		e.Data, err = raftfsm.MarkSkipped(h.table.ByName, e.Data, h.record.Skipped(e.Term, e.Index))
		if err != nil {
			return err
		}
		return fn(e)
	})
}

func (h pastNode) id() string { return h.Cluster }

// begin restores the last undamaged snapshot from before the instant. Without one the log must go back to
// the beginning of the cluster.
func (h pastNode) begin(p *Target, r *raftfsm.Replay) (next uint64, err error) {
	list, err := h.Snapshots().List()
	if err != nil {
		return 0, fmt.Errorf("snapshots: %w", err)
	}
	var reach int64 // the earliest state that can be had
	var damage error
	for _, m := range list {
		if h.First() > m.Index+1 {
			break // entries behind this snapshot are not kept any more
		}
		at, err := snapshotTime(h, m)
		if err == nil {
			reach = at
			if at > p.At.UnixMilli() {
				continue
			}
			if err = restoreInto(r, h, m); err == nil {
				return m.Index + 1, nil
			}
		}
		damage = errors.Join(damage, fmt.Errorf("snapshot %s: %w", m.ID, err))
	}
	if h.First() == 1 {
		if reach, err = beginning(h); err != nil || reach <= p.At.UnixMilli() {
			return 1, err
		}
	}
	if reach == 0 {
		return 0, cmp.Or(damage, errors.New("the files hold no state"))
	}
	return 0, errors.Join(fmt.Errorf("the files go back to %s, not to %s", clock.FormatMilli(reach), clock.FormatMilli(p.At.UnixMilli())), damage)
}

func restoreInto(r *raftfsm.Replay, h pastNode, m *raft.SnapshotMeta) error {
	_, from, err := h.Snapshots().Open(m.ID)
	if err != nil {
		return err
	}
	return r.Begin(from, m.Index, m.Term)
}

func snapshotTime(h pastNode, m *raft.SnapshotMeta) (int64, error) {
	from, err := h.Snapshots().Peek(m)
	if err != nil {
		return 0, err
	}
	at, err := raftfsm.SnapshotTime(from)
	return at, errors.Join(err, from.Close())
}

// beginning is the cluster time, ms, of the first entry with commands.
func beginning(h pastNode) (at int64, err error) {
	found := errors.New("found")
	err = h.Each(1, func(e *raft.Log) (err error) {
		if e.Type != raft.LogCommand {
			return nil
		}
		if at, err = raftfsm.EntryTime(e.Data); err != nil {
			return err
		}
		return found
	})
	if errors.Is(err, found) {
		return at, nil
	}
	return 0, cmp.Or(err, errors.New("the log is empty"))
}

// wants reports whether a key is wanted.
func (p *Target) wants(key string) bool {
	return len(p.Match) == 0 || slices.ContainsFunc(p.Match, func(pattern string) bool { return glob.Match(pattern, key) })
}

// staysRemoved reports whether the keys that a user has removed with a command stay removed.
func (p *Target) staysRemoved(user, cmd string) bool {
	return slices.ContainsFunc(p.Removed, func(word string) bool { return names(word, user, cmd) })
}

// takeAll in Removed takes everything back.
const takeAll = "none"

// names reports whether a word of Removed means what a user has removed with a command.
func names(word, user, cmd string) bool {
	name, who, one := strings.Cut(word, ":")
	return strings.EqualFold(name, cmd) && (!one || who == user)
}

// undecided is why nothing is restored: it would take back what users and applications have removed, such
// as sessions that have ended, and nobody has said whether it should.
func (p *Target) undecided(r *raftfsm.Replay) error {
	list := r.Removals()
	wrong := p.meansNone(list)
	if len(p.Removed) > 0 && wrong == "" {
		return nil
	}
	for i := range list {
		x := &list[i]
		switch {
		case x.User == "" && x.Command != raftfsm.Imported || x.Whole || x.Stays:
		case wrong != "":
			return fmt.Errorf("nothing was written: --keep-removed %s names none of these removals, and %s would be taken back", wrong, by(x))
		default:
			word := x.Command
			if x.User != "" {
				word += ":" + x.User
			}
			return fmt.Errorf("nothing was written: say which of these removals were no mistake, for example --keep-removed %s. "+
				"Such keys stay removed. --keep-removed none takes everything back", word)
		}
	}
	return nil
}

// meansNone is the first word of Removed that names no removal, "" if there is none.
func (p *Target) meansNone(list []raftfsm.Removal) string {
	for _, word := range p.Removed {
		if !strings.EqualFold(word, takeAll) && !slices.ContainsFunc(list, func(x raftfsm.Removal) bool { return names(word, x.User, x.Command) }) {
			return word
		}
	}
	return ""
}

// report says what the state is, and what has removed keys since.
func (p *Target) report(r *raftfsm.Replay, keys int64) string {
	return fmt.Sprintf("%s keys as they were at %s. ", humanize.Comma(keys), clock.FormatMilli(p.At.UnixMilli())) + p.removals(r)
}

// removals says what has removed keys since.
func (p *Target) removals(r *raftfsm.Replay) string {
	var b strings.Builder
	fmt.Fprintf(&b, "The log ends at %s.\n", clock.FormatMilli(r.End()))
	if n := r.Ignored(); n > 0 {
		why := "the node crashed on the first of them"
		if p.IgnoreLater {
			why = "of --ignore-later"
		}
		fmt.Fprintf(&b, "%s later log entries were not executed because %s.\n"+
			"Logouts and password changes in those entries are not taken into account.\n", humanize.Comma(n), why)
	}
	if p.unseen {
		b.WriteString("There are later backups, but not of all the time until then. So what has removed keys later, such as\n" +
			"logouts, is not known here, and neither are passwords that were changed later.\n")
	}
	removals := r.Removals()
	if len(removals) == 0 {
		b.WriteString("Since then nothing has removed keys, except their deadlines.\n")
		return b.String()
	}
	fmt.Fprintf(&b, "This has removed keys since %s. What was there then is there again, unless it says otherwise:\n", clock.FormatMilli(p.At.UnixMilli()))
	for _, x := range removals {
		fmt.Fprintf(&b, "  %s: %s, the first at %s", by(&x), humanize.Comma(x.Keys), clock.FormatMilli(x.First))
		if x.Stays {
			b.WriteString("; they stay removed")
		}
		b.WriteString("\n")
	}
	return b.String()
}

// by says who has removed keys, and how.
func by(x *raftfsm.Removal) string {
	switch {
	case x.Command == raftfsm.Imported:
		return x.Command + " (by the Redis or the cluster that this one followed)"
	case x.User == "":
		return x.Command
	}
	return x.Command + " by " + x.User
}
