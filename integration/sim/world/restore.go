//go:build linux

package world

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/node/full"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
)

// latest is a target time that selects the end of the log.
const latest = math.MaxInt64

// targetTime returns latest, the time of a change, or the millisecond before it.
func (b *backups) targetTime(f *injection) int64 {
	times := b.model.times
	at := pick(f.rand, times[pick(f.rand, 0, len(times)*3/4):]...)
	return pick(f.rand, latest, at, max(at-1, times[0]))
}

func (b *backups) restoreBackup(f *injection) {
	b.notePromise()
	f.begin("")
	b.restore(b.store.Root, b.targetTime(f), latest)
}

// restoreLog stops a node, gracefully or not, and restores from its data directory.
func (b *backups) restoreLog(f *injection) {
	s := f.victim()
	committed := s.committedTime()
	f.begin("%s", s.ID)
	pick(f.rand, func(s *server) { s.stop() }, (*server).crash, f.losePower)(s)
	defer s.release()
	for s.losingPower { // another fault has interrupted the graceful shutdown
		time.Sleep(time.Millisecond)
	}

	if b.changing {
		committed = 0 // the node may have been wiped or removed
	}
	b.restore(s.dataDir(), b.targetTime(f), committed)
}

// committedTime returns the time of the last entry that the node has applied, or 0 if unknown.
func (s *server) committedTime() int64 {
	part, err := s.readLog(math.MaxInt64)
	if err == nil {
		part, err = s.readLog(part.Last)
	}
	if err != nil || len(part.Entries) == 0 {
		return 0
	}
	return part.Entries[0].At
}

var restoredTimes = regexp.MustCompile(`(?s)log ends at (\S+Z)\..*Restored .* as of (\S+Z)\.`)

// restore restores a new server to the given time, starts it and compares its keys with the model.
// The source's entries are known to be committed up to the time given by committed, which is latest
// if the source is a backup.
func (b *backups) restore(source string, at, committed int64) {
	s, reach := b.spare.addServer(), committed
	s.directives = []string{"peers " + s.ID + "=" + s.addr(raftPort)}
	if committed == latest {
		reach = b.promised
	}
	target := pitr.Target{Dir: source, Identity: b.identity, At: time.UnixMilli(at), Latest: at == latest, IncludeWithheld: true}
	report, err := full.Restore(context.Background(), s.config(), s.logger(), target, false)
	b.record("operator", fmt.Sprintf("restore of %s to %d", s.ID, at), fmt.Sprintf(": %q %v", report, err))
	if err != nil {
		b.checkRestoreError(err, at, reach, committed == latest)
		return
	}
	times := restoredTimes.FindStringSubmatch(report)
	end, asOf := b.parseTime(times[1]), b.parseTime(times[2])
	if asOf != min(at, end) || at != latest && end < at || at == latest && end < reach {
		b.Violation("restore", fmt.Sprintf("the source should extend to %s, but the restore of %s reports: %s", clock.FormatMilli(reach), s.ID, report))
	}
	s.losePower(0) // the new directory must be durable
	s.release()
	b.await("restore", s.ID+" to start", time.Minute, func() error { _, err := s.query("SET", "probe", "1"); return err })
	position := b.model.compare(s)
	s.crash()
	b.must(s.disk.Wipe())
	go b.checkPosition(position, asOf, min(end, committed)) // may wait for a quorum that needs the source
}

// checkPosition checks the number of changes in a state that was restored to the given time. The
// source is known to contain all changes before end.
func (b *backups) checkPosition(position int, at, end int64) {
	b.eventually("the model's last change", b.acknowledged(len(b.model.states)-1))
	least, most := b.model.before(min(at+1, end)), b.model.before(at+1)
	if at > end {
		most++ // an attempt that was not committed, and that was repeated later
	}
	if position < least || position > most {
		b.Violation("restore", fmt.Sprintf("the state as of %d has %d changes instead of %d to %d", at, position, least, most))
	}
	b.Count("check: restored state equals the model")
}

func (b *backups) parseTime(text string) int64 {
	t, err := time.Parse(time.RFC3339, text)
	b.must(err)
	return t.UnixMilli()
}

// checkRestoreError reports a violation unless the documentation allows a restore to fail with err.
// The source is known to extend to the time reach, unless that is 0.
func (b *backups) checkRestoreError(err error, at, reach int64, fromBackup bool) {
	for _, e := range []struct {
		text    string
		allowed bool
	}{
		{"the available log ends at", at > reach},
		{"the data directory only goes back to", !b.wholeLogs()},
		{"the data directory contains no restorable state", reach == 0},
		{"the log is empty", reach == 0},
		{"contains no Raft log", reach == 0},
		{"contains neither a node's data files nor backups", reach == 0},
		{"the backups only go back to", b.lostFiles || at < b.first || fromBackup && b.expired(at)},
		{"no backup covers", b.lostFiles || !b.wholeLogs()},
		{"the backup chain ends at", b.lostFiles && (at != latest || reach == 0)},
		{"snapshot files are missing", b.lostFiles && reach == 0},
	} {
		if e.allowed && strings.Contains(err.Error(), e.text) {
			b.Count("path: restore refused: " + e.text)
			return
		}
	}
	b.Violation("restore", fmt.Sprintf("the source should extend to %d, but a restore to %d failed: %v", reach, at, err))
}

// expired reports whether backup-retention, which counts back from the newest backup, may exclude a
// time.
func (b *backups) expired(at int64) bool {
	_, catalog := b.catalog()
	for i := range catalog.Backups {
		if b.keep != 0 && at < catalog.Backups[i].To-b.keep.Milliseconds()+backupLag.Milliseconds() {
			return true
		}
	}
	return false
}

// undoMistake deletes sessions by mistake and restores them into the running cluster, while some of
// their users log out. It returns an error if the procedure could not be completed.
func (b *backups) undoMistake(f *injection) error {
	prefix := fmt.Sprintf("session:%x:", f.rand.Uint32())
	sessions := make([]string, 12)
	for i := range sessions {
		sessions[i] = prefix + strconv.Itoa(i)
	}
	created, err := b.queryMaster(eval(loginScript, sessions)...)
	if err != nil {
		return err
	}
	time.Sleep(10 * time.Millisecond)
	if _, err := b.queryMaster(append([]string{"UNLINK"}, sessions...)...); err != nil {
		return err
	}
	f.begin("%s*", prefix)
	staying, leaving := sessions[:4], sessions[4:]
	var logouts sync.WaitGroup
	var ended []string
	for _, key := range leaving {
		delay := pick(f.rand, between(f.rand, 0, f.duration+1), f.duration+between(f.rand, 0, 20*b.plan.network+2*b.plan.sync))
		logouts.Go(func() {
			time.Sleep(delay)
			if _, err := b.queryMaster("DEL", key); err == nil {
				ended = append(ended, key)
			}
		})
	}
	time.Sleep(f.duration)
	report, err := full.Restore(context.Background(), b.servers[0].config(), b.servers[0].logger(), pitr.Target{
		Dir: b.store.Root, Identity: b.identity, At: time.UnixMilli(created.Int()), Match: []string{prefix + "*"}, Undo: []string{"UNLINK"},
		Into: &pitr.LiveCluster{Client: restoreClient{b.cluster}, Now: time.UnixMilli(created.Int()), MaxBytes: 1 << 20, Databases: 1},
	}, false)
	b.record("operator", "restore of "+prefix+"*", fmt.Sprintf(": %q %v", report, err))
	if logouts.Wait(); err != nil {
		b.Count("path: restore into the running cluster failed")
		return err
	}
	if strings.Contains(report, "deleted again") {
		b.Count("path: restored key deleted again after a logout")
	}
	return b.checkSessions(staying, ended)
}

// loginScript creates sessions and returns the time at which it did.
const loginScript = `
local ttl = 1000000000
for _, key in ipairs(KEYS) do redis.call('SET', key, 'user', 'PX', ttl) end
return redis.call('PEXPIRETIME', KEYS[1]) - ttl`

// checkSessions counts the sessions by deleting them, because a read may be stale.
func (b *backups) checkSessions(live, ended []string) error {
	for want, keys := range [][]string{0: ended, 1: live} {
		for _, key := range keys {
			reply, err := b.queryMaster("DEL", key)
			if err != nil {
				return err
			}
			if reply.Int() != int64(want) {
				b.Violation("restore", fmt.Sprintf("after the restore, DEL %s returns %v; the users of %v had logged out", key, reply, ended))
			}
		}
	}
	b.Count("check: restore undid the mistake and no logout")
	return nil
}

func (c *cluster) queryMaster(args ...string) (testkit.Reply, error) {
	if m := c.master(); m != nil {
		return m.query(args...)
	}
	return testkit.Reply{}, errNoMaster
}

func (s *server) readLog(from uint64) (pitr.LogPart, error) {
	reply, err := s.query("RAFT", "READ", strconv.FormatUint(from, 10))
	if err != nil {
		return pitr.LogPart{}, err
	}
	part := pitr.LogPart{Cluster: string(reply.Elems[0].Text), Last: uint64(reply.Elems[1].Int())}
	for i, e := range reply.Elems[2].Elems {
		part.Entries = append(part.Entries, backup.Entry{
			Index: from + uint64(i), Term: uint64(e.Elems[0].Int()), Type: uint8(e.Elems[1].Int()), At: e.Elems[2].Int(), Data: e.Elems[3].Text,
		})
	}
	return part, nil
}

// restoreClient implements pitr.Client for database 0.
type restoreClient struct{ *cluster }

func (c restoreClient) ReadLog(_ context.Context, from uint64) (pitr.LogPart, error) {
	if m := c.master(); m != nil {
		return m.readLog(from)
	}
	return pitr.LogPart{}, errNoMaster
}

func (c restoreClient) Send(_ context.Context, commands []raftfsm.KeyCommand) (replies []resp.Value, err error) {
	for _, command := range commands {
		var args []string
		for _, arg := range command.Args {
			args = append(args, string(arg))
		}
		switch reply, err := c.queryMaster(args...); {
		case reply.Type == '-':
			replies = append(replies, resp.Err(resp.Error(reply.Text)))
		case err != nil:
			return nil, err
		default:
			replies = append(replies, resp.OK)
		}
	}
	return replies, nil
}
