package importer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/primacy"
)

// report records the outcome of a round for Problem, and logs each new problem once.
func (m *Importer) report(c *contact) {
	s, err := m.state(), c.err
	switch {
	case s.Phase == primacy.Primary && c.redis != nil && s.Confirmed && c.reach == primacy.Unreachable:
		err = c.redis.misdirected() // the operator is expected to shut down Redis
	case s.Phase == primacy.Primary && c.redis != nil && c.redis.source.Holder == primacy.HeldByOther && !s.Confirmed:
		err = errors.New("another cluster has also taken over from Redis, but not in a later epoch; stop the cluster whose data is stale")
	case s.Phase == primacy.Primary && c.redis != nil && err == nil:
		err = c.redis.misdirected()
	case s.Phase == primacy.Primary && c.redis == nil:
		err = m.standbyProblem(err)
	}
	if err == nil {
		m.problem.Store(nil)
		return
	}
	text := oneLine(err)
	if last := m.problem.Swap(&text); last == nil {
		m.cfg.Logger.Warn("problem with the peer", "peer", s.Peer.Addr, "err", text)
	}
}

// standbyProblem returns why a primary lacks a working standby. A failed poll does not matter if
// the standby can reach the primary.
func (m *Importer) standbyProblem(pollErr error) error {
	switch in := m.exchanger.recent(); {
	case in == nil:
		return pollErr
	case in.Peer != m.cfg.Cluster.ID():
		return errors.New("the other cluster has left the pair; run \"holdfast standby start\" there, or \"holdfast standby dissolve\" here")
	case !in.Replicating:
		return errors.New("the other cluster is not replicating; run \"holdfast standby start\" there, or \"holdfast standby dissolve\" here")
	}
	return nil
}

// Problem returns what is currently wrong with the connection to the peer, or "". Only the master
// reports problems.
func (m *Importer) Problem() string {
	s := m.state()
	if !m.cfg.Log.IsMaster() || s.Peer.Kind == primacy.None {
		return ""
	}
	if text := m.problem.Load(); text != nil {
		return *text
	}
	if s.Phase == primacy.Primary && s.Peer.Kind == primacy.Holdfast && m.exchanger.recent() == nil {
		return "the master has not heard from the other cluster yet" // it may not have polled yet
	}
	if err := m.replicator.Problem(); err != nil && s.Replicating() && m.progress().Halted == "" {
		return oneLine(err)
	}
	return ""
}

// oneLine returns the text of an error, which may join several, as a line of bounded length.
func oneLine(err error) string {
	const maxBytes = 1 << 10
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	return text[:min(len(text), maxBytes)]
}

// Status implements IMPORT STATUS and STANDBY STATUS.
func (m *Importer) Status(context.Context) (list []adminapi.Pair) {
	add := func(name, value string) {
		if value != "" {
			list = append(list, adminapi.Pair{Name: name, Value: value})
		}
	}
	s, p := m.state(), m.progress()
	add("phase", s.Phase.String())
	add("reason", s.Reason)
	add("cluster", m.cfg.Cluster.ID())
	add("epoch", strconv.FormatUint(s.Epoch, 10))
	if s.Peer.Kind != primacy.None {
		add("peer", s.Peer.Addr)
		add("confirmed", map[bool]string{true: "yes", false: "no"}[s.Confirmed])
	}
	if s.Resuming {
		add("resuming", "yes")
	}
	if s.Peer.Limits != 0 {
		add("limits", "The source "+describeLimits(s.Peer.Limits)+".")
	}
	if s.Replicating() {
		add("keys-copied", strconv.FormatInt(p.Keys, 10))
		if s.Phase == primacy.Following && !s.Peer.Kind.Streams() && m.cfg.Log.IsMaster() && m.Problem() == "" {
			add("final-scan", m.replicator.PassDuration().String()) // how long a cutover would block writes
		}
		add("preflight", strings.ReplaceAll(p.Findings, "\n", " "))
	}
	if complete := p.CompleteUntil; complete != 0 && !s.Writable() {
		add("complete-until", clock.FormatMilli(complete))
		add("seconds-behind", strconv.FormatInt(m.secondsSince(complete), 10))
	}
	add("halted", p.Halted)
	add("problem", m.Problem())
	add("next", m.nextStep())
	return list
}

// secondsSince returns an upper bound on the seconds that have passed since a cluster time.
func (m *Importer) secondsSince(ms int64) int64 {
	const second = 1000
	passed := max(0, m.cfg.Log.Now()-ms)
	passed += passed / 9 // cluster time runs up to a tenth slower while it is slewed
	return (passed + second - 1) / second
}

// describeLoss returns a clause that says what a forced promotion may lose.
func (m *Importer) describeLoss() string {
	p := m.progress()
	if p.CompleteUntil == 0 {
		return fmt.Sprintf("this cluster has an incomplete copy of %d keys", p.Keys)
	}
	text := fmt.Sprintf("writes made in the last %d s may be missing here", m.secondsSince(p.CompleteUntil))
	if p.Copying || !m.state().Peer.Kind.Streams() {
		text += " (a full copy may have been interrupted, so some keys may be newer than others)"
	}
	return text
}

// nextStep tells the operator how to proceed from the current state.
func (m *Importer) nextStep() string {
	return status.DescribePrimacy(m.state(), m.progress(), "", m.cfg.Log.Now()).NextStep()
}

// explain adds a remedy to an error of the state machine.
func (m *Importer) explain(err error) error {
	s := m.state()
	switch {
	case errors.Is(err, primacy.ErrUnreplicated):
		return fmt.Errorf(`%w. Save them with "holdfast backup save LOCATION" if you need them, and repeat the command with --discard (DISCARD)`, err)
	case errors.Is(err, primacy.ErrPaired):
		return fmt.Errorf("%w. Its peer is at %s. %s", err, s.Peer.Addr, m.nextStep())
	case errors.Is(err, primacy.ErrPeerPaired):
		return fmt.Errorf(`%w. Run "holdfast standby dissolve" or "holdfast import finish" on the source first`, err)
	case errors.Is(err, primacy.ErrPhase):
		return fmt.Errorf("%w (%s). %s", err, s.Phase, m.nextStep())
	case errors.Is(err, primacy.ErrPeerActive), errors.Is(err, primacy.ErrUnconfirmed):
		return fmt.Errorf("%w. %s", err, m.nextStep())
	}
	return err
}
