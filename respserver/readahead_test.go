package respserver_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

// commitTime is how long an entry takes after startSlowLog.
const commitTime = 100 * time.Millisecond

// startSlowLog starts a master for use in a synctest bubble, where only commits take any time.
func startSlowLog(t *testing.T) *fullStack {
	t.Helper()
	w := startFullStackOn(t, newMemoryListener(), func(c *respserver.Config, _ *raftfsm.ProposerConfig) {
		c.ReadMode = config.ReadLease
	})
	if err := w.proposer.RaiseLevel(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	w.loop.SetDelay(commitTime)
	return w
}

// sendEach sends commands one by one, each once the server has dealt with the previous one.
// Commands that are separated by semicolons are sent together.
func (p *peer) sendEach(lines ...string) {
	for _, line := range lines {
		p.send(strings.Split(line, "; ")...)
		synctest.Wait()
	}
}

// wantAfter checks the next replies, and the number of commits for which they wait.
func (p *peer) wantAfter(commits int, replies ...string) {
	p.tb.Helper()
	start := time.Now()
	p.wantAll(replies...)
	if got := int(time.Since(start).Round(commitTime) / commitTime); got != commits {
		p.tb.Errorf("%.3q took %d commits, want %d", replies, got, commits)
	}
}

func TestWritesJoinQueuedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startSlowLog(t)
		other, shared := w.dial(t), w.dial(t)
		other.sendEach("SET other 1")
		shared.sendEach("INCR n", "GET n", "ECHO x", "INCR n", "MULTI", "INCR n", "EXEC", "INCR n")

		other.wantAfter(1, "OK")
		shared.wantAfter(1, ":1", "1", "x", ":2", "OK", "QUEUED", "[:3]", ":4")
	})
}

// Writes that arrive behind an entry share the next one with other clients' writes, and the reads
// ahead of them do not wait for it.
func TestBacklogReachesNextEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startSlowLog(t)
		other, shared := w.dial(t), w.dial(t)
		shared.sendEach("INCR n", "GET n", "INCR n", "GET n")
		other.sendEach("SET other 1")

		shared.wantAfter(1, ":1", "1")
		shared.wantAfter(1, ":2", "2")
		other.wantAfter(0, "OK")
	})
}

// A connection that keeps writing does not lose its place in a long queue.
func TestBatchKeepsItsPlaceInLongQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startSlowLog(t)
		w.dial(t).sendEach("SET other 1")
		shared := w.dial(t)
		shared.sendEach("INCR n")
		for range 60 {
			w.dial(t).sendEach(strings.Repeat("INCR n; ", 19) + "INCR n")
		}

		shared.sendEach("INCR n")
		shared.wantAll(":1")
	})
}

func TestBulkLoadFillsEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startSlowLog(t)
		const keys = 4000
		var load []byte
		for i := range keys {
			load = append(load, encode(fmt.Sprint("SET k", i, " ", strings.Repeat("v", 1000)))...)
		}

		p, before := w.dial(t), w.fsm.Stats().Entries
		go p.sendBytes(load)
		for range keys {
			p.wantAll("OK")
		}
		if entries := w.fsm.Stats().Entries - before; entries > 15 {
			t.Errorf("4 MB took %d entries", entries)
		}
	})
}

// P5: commands that were read ahead are not executed if the batch before them fails.
func TestBacklogNeverOvertakesFailedBatch(t *testing.T) {
	for _, outcome := range []command.Outcome{command.Rejected, command.InDoubt} {
		synctest.Test(t, func(t *testing.T) {
			r := startInMemory(t)
			p := r.dial(t)
			r.node.setHold(true)
			p.sendEach("SET a 1", "SET b 1")
			if outcome == command.Rejected {
				r.node.release(outcome) // the batch is resubmitted once
				synctest.Wait()
			}

			r.node.setHold(false)
			r.node.release(outcome)
			if outcome == command.Rejected {
				p.wantAll(noMaster)
			}
			p.wantClosed()
			r.dial(t).want("MGET a b", "[null null]")
		})
	}
}

func TestReadWaitsForPendingRemovalOfItsKey(t *testing.T) {
	for _, c := range []struct {
		removal []string
		commits int
	}{
		{[]string{"DEL x session"}, 1},
		{[]string{"DEL" + strings.Repeat(" x", 5000) + " session"}, 1},
		{[]string{"EXPIRE other 60; EXPIRE session 0"}, 1},
		{[]string{"EXPIREAT other 99999999999; PEXPIREAT session 1"}, 1},
		{[]string{"GETEX session EXAT 1"}, 1},
		{[]string{"RENAME session new"}, 1},
		{[]string{"MULTI; UNLINK session; EXEC"}, 1},
		{[]string{"EVAL redis.call('del',KEYS[1]) 1 session"}, 1},
		{[]string{"SET other 2", "GET session", "DEL session"}, 2}, // still in the backlog
	} {
		synctest.Test(t, func(t *testing.T) {
			w := startSlowLog(t)
			remover, reader := w.dial(t), w.dial(t)
			reader.want("MSET session 1 other 1", "OK")
			go io.Copy(io.Discard, remover.conn) // ends when the test closes it
			remover.sendEach(c.removal...)

			reader.send("GET other")
			reader.wantAfter(0, "1")
			reader.send("EXISTS session")
			reader.wantAfter(c.commits, ":0")
		})
	}
}

func TestReadWaitsForPendingFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startSlowLog(t)
		remover, reader := w.dial(t), w.dial(t)
		for _, flush := range []string{"FLUSHDB", "FLUSHALL"} {
			reader.want("SET session 1", "OK")
			remover.sendEach(flush)
			reader.want("EXISTS session", ":0")
			remover.wantAll("OK")
		}
	})
}

// On a shared connection, most reads lie between the writes of other tasks.
func TestReadBetweenWritesWaitsForPendingRemoval(t *testing.T) {
	for name, remove := range map[string]func(remover, other *peer) (afterRead func()){
		"in a backlog": func(remover, _ *peer) func() {
			remover.sendEach("SET other 1", "DEL session")
			return func() {}
		},
		"in a batch that is extended": func(remover, other *peer) func() {
			other.sendEach("SET other 1")
			remover.sendEach("DEL session")
			return func() { remover.sendEach("SET z 1") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := startSlowLog(t)
				remover, reader := w.dial(t), w.dial(t)
				reader.want("SET session 1", "OK")
				go io.Copy(io.Discard, remover.conn) // ends when the test closes it

				afterRead := remove(remover, w.dial(t))
				reader.sendEach("SET x 1", "EXISTS session", "SET y 1")
				afterRead()
				reader.wantAll("OK", ":0", "OK")
			})
		})
	}
}

// A write never waits for another client's removal, because the log orders the two.
func TestWriteSharesEntryWithPendingRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startSlowLog(t)
		other, remover, writer := w.dial(t), w.dial(t), w.dial(t)
		other.sendEach("SET other 1")
		remover.sendEach("DEL session; FLUSHALL")
		writer.sendEach("SET session 1")

		other.wantAfter(1, "OK")
		writer.wantAfter(1, "OK")
	})
}

// A replica logs a read only if the reply is likely to be small enough to forward.
func TestReplicaLogsOnlyReadsOfSmallKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startSlowLog(t)
		large := strings.Repeat("x", 100_000)
		w.dial(t).want("RPUSH small x", ":1")
		w.dial(t).want("RPUSH large "+large, ":1")
		w.role.Store(&topology.Role{Forward: true, LinkUp: true})

		p := w.dial(t)
		for _, c := range []struct {
			write, key, element string
			logged              uint64
		}{
			{"SET a 1", "small", "x", 3},
			{"SET a 1", "large", large, 2},
			{"RENAME large renamed", "renamed", large, 2},
		} {
			before := w.fsm.Stats().Commands
			p.send(c.write, "LRANGE "+c.key+" 0 -1", "SET b 1")
			p.wantAll("OK", "["+c.element+"]", "OK")
			if logged := w.fsm.Stats().Commands - before; logged != c.logged {
				t.Errorf("%d commands were logged around a read of %q, want %d", logged, c.key, c.logged)
			}
		}
	})
}

// P7: a removal that will not execute soon, or at all, delays nobody.
func TestIneffectiveRemovalDelaysNoRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startSlowLog(t)
		reader, denied, blocked := w.dial(t), w.dial(t), w.dial(t)
		reader.want("ACL SETUSER app on nopass ~app +@all", "OK")
		denied.want("AUTH app x", "OK")
		denied.sendEach("SET app 1", "DEL session")
		blocked.sendEach("SET other 1", "XREAD BLOCK 0 STREAMS s $", "DEL session")

		reader.send("EXISTS session")
		reader.wantAfter(0, ":0")
	})
}

// A skipped renewal needs no commit, unless it has to see an earlier write.
func TestSkippedRenewalBypassesLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startSlowLog(t)
		p, other := w.dial(t), w.dial(t)
		p.want("SESSION POLICY SET web PREFIX sess: IDLENGTH 4 TOMBSTONE 0 TOUCHAFTER 60", "OK")
		p.want("SET sess:aaaa v EX 3600", "OK")

		p.send("GET sess:aaaa", "EXPIRE sess:aaaa 3630", "SET sess:aaaa v EX 3630", "TTL sess:aaaa")
		p.wantAfter(0, "v", ":1", "OK", ":3600")

		p.send("SET sess:aaaa w EX 3600", "SET sess:aaaa v EX 3600", "GET sess:aaaa")
		p.wantAfter(1, "OK", "OK", "v")
		p.sendEach("EXPIRE sess:aaaa 10", "EXPIRE sess:aaaa 3600", "TTL sess:aaaa")
		p.wantAfter(2, ":1", ":1", ":3600")

		other.sendEach("DEL sess:aaaa")
		p.send("PING", "EXPIRE sess:aaaa 3600", "EXISTS sess:aaaa")
		p.wantAll("PONG", ":0", ":0")
	})
}
