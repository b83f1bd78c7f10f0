//go:build linux

package world

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store/primacy"
)

const ledgerLists = 8

// ledger is the workload of a standby pair. It appends unique numbers to lists in both clusters,
// whatever their phases. If both accept writes, one history is eventually discarded, so checking
// for lost writes also checks that there is only one writer.
type ledger struct {
	*world
	stop func()

	entries    []*ledgerEntry // indexed by their numbers
	losses     []*acceptedLoss
	accepted   map[*cluster]time.Time // when each cluster last acknowledged an entry
	hurryUntil time.Time
}

// ledgerEntry is an attempt to append a number to a list.
type ledgerEntry struct {
	cluster    *cluster
	start, end time.Time
	outcome    testkit.Outcome
	length     int // of the list, according to the reply
}

// acceptedLoss is the period in which a forced promotion may lose a cluster's writes.
type acceptedLoss struct {
	cluster *cluster
	since   time.Time // the time in the prompt
	fenced  time.Time // when the peer first reported the cluster as fenced; zero until then
	ended   bool      // the cluster no longer holds any of these writes
}

func ledgerKey(number int) string { return fmt.Sprint("ledger:", number%ledgerLists) }

func startLedger(w *world) *ledger {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	l := &ledger{world: w, stop: func() { cancel(); running.Wait() }, accepted: map[*cluster]time.Time{}}
	for _, c := range w.clusters {
		running.Go(func() {
			for clock.Sleep(ctx, rand.N(300*time.Millisecond)) {
				l.write(ctx, c)
			}
		})
		running.Go(func() {
			for clock.Sleep(ctx, rand.N(2*time.Second)) {
				l.read(c.servers[rand.N(len(c.servers))])
			}
		})
	}
	return l
}

// hurry raises the rate of writes for a moment.
func (l *ledger) hurry() {
	l.hurryUntil = time.Now().Add(time.Second)
	time.Sleep(300 * time.Millisecond) // until the writers have noticed
}

// write appends entries on one connection until one of them fails.
func (l *ledger) write(ctx context.Context, c *cluster) {
	m := c.master()
	if m == nil {
		return
	}
	conn, err := c.target.Dial(m.Data)
	if err != nil {
		return
	}
	defer conn.Close()
	for pause := time.Duration(0); clock.Sleep(ctx, pause); {
		number, e := len(l.entries), &ledgerEntry{cluster: c, start: time.Now(), outcome: testkit.Unknown}
		l.entries = append(l.entries, e)
		reply, err := conn.Do("RPUSH", ledgerKey(number), strconv.Itoa(number))
		l.Event("ledger", fmt.Sprintf("%s: RPUSH %s %d -> %.60v", m.ID, ledgerKey(number), number, reply))
		if e.end = time.Now(); err != nil {
			if reply.Err() != nil && !strings.HasPrefix(err.Error(), "INDOUBT") {
				e.outcome = testkit.Rejected
			}
			return
		}
		e.outcome, e.length, l.accepted[c] = testkit.Done, int(reply.Int()), e.end
		if pause = rand.N(300 * time.Millisecond); e.end.Before(l.hurryUntil) {
			pause /= 30
		}
	}
}

// read checks that a node serves no reads while it reports that its cluster is fenced or syncing.
func (l *ledger) read(s *server) {
	conn, err := s.cluster.target.Dial(s.Data)
	if err != nil {
		return
	}
	defer conn.Close()
	// A replica that lags may forward the read to a master that is already in a later phase.
	local := func() bool { return !s.cluster.target.Forwarding || s == s.cluster.master() }
	wasLocal := local()
	replies, err := conn.Pipeline([]string{"STANDBY", "STATUS"}, []string{"LLEN", ledgerKey(0)}, []string{"STANDBY", "STATUS"})
	if err != nil || !wasLocal || !local() {
		return
	}
	before, after := parseStandbyStatus(replies[0].Strings()), parseStandbyStatus(replies[2].Strings())
	if before.in(primacy.Fenced, primacy.Syncing) && before["phase"] == after["phase"] && before["epoch"] == after["epoch"] {
		l.Count("check: read from a fenced or syncing cluster")
		if replies[1].Err() == nil {
			l.Violation("standby", fmt.Sprintf("%s served a read in phase %s", s.ID, before["phase"]))
		}
	}
}

// accepts reports whether c has acknowledged a write within the last second.
func (l *ledger) accepts(c *cluster) bool { return time.Since(l.accepted[c]) < time.Second }

// acceptLoss allows the loss of the writes that c acknowledges from since until it is fenced.
func (l *ledger) acceptLoss(c *cluster, since time.Time) {
	if slices.ContainsFunc(l.plan.faults, func(f plannedFault) bool { return slices.Contains(clockFaults, f.fault) }) {
		since = since.Add(-250 * time.Millisecond) // the prompt shows cluster time, with the error that P4 allows
	}
	loss, peer := &acceptedLoss{cluster: c, since: since}, l.pair.peerOf(c)
	l.losses = append(l.losses, loss)
	go func() {
		for ; !loss.ended; time.Sleep(200 * time.Millisecond) {
			if st := peer.standbyStatus(); st.in(primacy.Primary) && st["confirmed"] == "yes" {
				break
			}
		}
		loss.fenced = time.Now()
	}()
}

// mayLose reports whether c may hold writes whose loss the operator has accepted.
func (l *ledger) mayLose(c *cluster) bool {
	return slices.ContainsFunc(l.losses, func(loss *acceptedLoss) bool { return loss.cluster == c && !loss.ended })
}

// endLoss must be called when the clusters have the same history again.
func (l *ledger) endLoss() {
	for _, loss := range l.losses {
		loss.ended = true
	}
}

func (loss *acceptedLoss) covers(e *ledgerEntry) bool {
	return e.cluster == loss.cluster && e.end.After(loss.since) && e.start.Before(loss.fenced)
}

// check stops the workload, and compares the primary's lists with the outcomes of the entries.
func (l *ledger) check(primary *cluster) {
	l.stop()
	positions := map[string]int{}
	for i := range ledgerLists {
		var list testkit.Reply
		l.await("P8", "the final ledger", recoveryLimit, func() (err error) {
			if m := primary.master(); m != nil {
				list, err = m.query("LRANGE", ledgerKey(i), "0", "-1")
				return err
			}
			return errNoMaster
		})
		for j, number := range list.Strings() {
			if positions[number] != 0 {
				l.Violation("standby", fmt.Sprintf("ledger entry %s was applied twice", number))
			}
			positions[number] = j + 1
		}
	}
	for number, e := range l.entries {
		switch position := positions[strconv.Itoa(number)]; {
		case e.outcome == testkit.Rejected && position != 0:
			l.Violation("P5", fmt.Sprintf("ledger entry %d was rejected, but executed", number))
		case e.outcome != testkit.Done || position == e.length:
		case position != 0:
			l.Violation("standby", fmt.Sprintf("ledger entry %d moved from position %d to %d", number, e.length, position))
		case slices.ContainsFunc(l.losses, func(loss *acceptedLoss) bool { return loss.covers(e) }):
			l.Count("path: write lost in a forced promotion")
		default:
			l.Violation("standby", fmt.Sprintf("ledger entry %d, which %s acknowledged at %s, was lost", number, e.cluster.name, clock.FormatMilli(e.end.UnixMilli())))
		}
	}
}
