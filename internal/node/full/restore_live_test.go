package full

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
)

// racingClient is a pitr.Client that lets a test act between the log check and the first write.
type racingClient struct {
	m    *member
	race func() // called once
	lose error  // if set, returned once in place of the replies
	drop string // if set, the next batch of this command fails without being executed
}

func (c *racingClient) ReadLog(_ context.Context, from uint64) (pitr.LogPart, error) {
	chunk, err := c.m.monitor.Config().Backups.(backups).ReadLog(from)
	part := pitr.LogPart{Cluster: chunk.Cluster, Last: chunk.Last}
	for i, e := range chunk.Entries {
		part.Entries = append(part.Entries, backup.Entry{Index: from + uint64(i), Term: e.Term, Type: e.Type, Data: e.Data})
	}
	return part, err
}

func (c *racingClient) Send(_ context.Context, commands []raftfsm.KeyCommand) (replies []resp.Value, err error) {
	if c.race != nil {
		c.race()
	}
	if len(commands) > 0 && string(commands[0].Args[0]) == c.drop {
		c.drop = ""
		return nil, io.EOF
	}
	for _, command := range commands {
		var args []string
		for _, arg := range command.Args {
			args = append(args, string(arg))
		}
		reply := resp.OK
		if _, err := c.m.do(args...); err != nil { //nolint:contextcheck // do has its own timeout
			reply = resp.Err(resp.Error(err.Error()))
		}
		replies = append(replies, reply)
	}
	if err, c.race, c.lose = c.lose, nil, nil; err != nil {
		return nil, err
	}
	return replies, nil
}

// liveTarget saves a backup of m and returns a target that restores the current keys into m.
func liveTarget(t *testing.T, m *member, undo string) (pitr.Target, *racingClient) {
	t.Helper()
	client := &racingClient{m: m}
	target := pitr.Target{
		Dir: testkit.MemoryDir(t), At: m.markTime(), Undo: []string{undo},
		Into: &pitr.LiveCluster{Client: client, Now: time.Now(), MaxBytes: 100, Databases: 1},
	}
	m.halt()
	w := backup.Writer{Release: "test", Log: m.logger()}
	var err error
	if w.Store, err = backup.Open(target.Dir); err == nil {
		err = SaveBackup(t.Context(), &m.cfg, m.logger(), &w)
	}
	if err != nil {
		t.Fatal(err)
	}
	m.start()
	waitMaster(t, m)
	return target, client
}

func (m *member) wantKeys(n int64) {
	m.tb.Helper()
	if r, err := m.do("DBSIZE"); err != nil || r.Int() != n {
		m.tb.Errorf("the cluster has %v keys, %v; want %d", r, err, n)
	}
}

// A logout that arrives after the restore has checked the log, but before it writes the key, is not
// undone, even if a failover interrupts the deletion. A key that a client recreates in that window
// is reported as not written.
func TestLiveRestoreRacesWithClients(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.must("MSET", "logout", "in", "login", "old", "stay", "in")
	m.must("SADD", "index", "a")
	target, client := liveTarget(t, m, "FLUSHALL")
	m.must("FLUSHALL")
	client.drop = "DEL"
	client.race = func() {
		m.must("DEL", "logout")
		m.must("SET", "login", "new")
		m.must("SADD", "index", "b")
	}
	report, err := Restore(t.Context(), &m.cfg, m.logger(), target, false)
	if err == nil || !strings.Contains(err.Error(), "1 key could not be written") || !strings.Contains(report, "Restored 1 key ") || !strings.Contains(report, "Withheld 2 keys") {
		t.Errorf("got %v\n%s", err, report)
	}
	if report, err = Restore(t.Context(), &m.cfg, m.logger(), target, false); err != nil {
		t.Errorf("second run: %v\n%s", err, report)
	}
	for cmd, want := range map[string]string{"EXISTS logout": "0", "GET login": "new", "GET stay": "in", "SCARD index": "2"} {
		if r, err := m.do(strings.Fields(cmd)...); err != nil || strings.Trim(r.String(), `:+$"`) != want {
			t.Errorf("%s: got %v, %v, want %s", cmd, r, err, want)
		}
	}
}

// A restore fails if replies are lost or if the cluster cannot hold a key.
func TestLiveRestoreReportsUnwrittenKeys(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.must("MSET", "small", "v", "large", strings.Repeat("v", 200))
	m.must("COPY", "small", "elsewhere", "DB", "1")
	target, client := liveTarget(t, m, "FLUSHALL")
	m.must("FLUSHALL")
	client.lose = io.EOF
	if _, err := Restore(t.Context(), &m.cfg, m.logger(), target, false); !errors.Is(err, io.EOF) {
		t.Errorf("lost replies: got %v", err)
	}
	if _, err := Restore(t.Context(), &m.cfg, m.logger(), target, false); err == nil || !strings.Contains(err.Error(), "2 keys could not be written") {
		t.Errorf("got %v", err)
	}
	m.wantKeys(1)
}

// Evicted keys are withheld unless the operator names evictions as the mistake.
func TestLiveRestoreOfEvictedKeys(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.must("MSET", "a", "v", "b", "v")
	target, _ := liveTarget(t, m, "FLUSHALL")
	m.must("CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", "1")
	testkit.Eventually(t, soon, "the keys are evicted", func() error {
		r, err := m.do("DBSIZE")
		return cmp.Or(err, testkit.Check(r.Int() == 0, "%d keys", r.Int()))
	})
	m.must("CONFIG", "SET", "maxmemory", "0")
	m.must("FLUSHALL")
	for _, want := range []int64{0, 2} {
		if report, err := Restore(t.Context(), &m.cfg, m.logger(), target, false); err != nil {
			t.Fatalf("%v\n%s", err, report)
		}
		m.wantKeys(want)
		target.Undo = append(target.Undo, "EVICTION")
	}
}
