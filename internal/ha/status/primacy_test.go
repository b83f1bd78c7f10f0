package status_test

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

const now = 1_000_000 // cluster time in ms

// situation holds the inputs from which the primacy verdicts are derived.
type situation struct {
	state    primacy.State
	progress store.Import
	problem  string
}

func newSituation(phase primacy.Phase, kind primacy.Kind) situation {
	return situation{
		state:    primacy.State{Phase: phase, Confirmed: true, Reason: "of a test", Peer: primacy.Peer{Kind: kind, Addr: "p:1"}},
		progress: store.Import{CompleteUntil: now - 1200},
	}
}

func (s *situation) judge(change func(c *status.Cluster)) status.Verdict {
	c := cluster(3, change)
	c.Primacy = status.DescribePrimacy(&s.state, &s.progress, s.problem, now)
	return c.Judge()
}

func unconfirmed(s *situation)  { s.state.Confirmed = false }
func holdsEpoch(s *situation)   { s.state.HoldsEpoch = true }
func unreplicated(s *situation) { s.state.Unreplicated = true }
func limited(s *situation)      { s.state.Peer.Limits = primacy.NoFence | primacy.NoRollback }
func resyncing(s *situation)    { s.progress.Copying = true }
func incomplete(s *situation)   { s.progress.CompleteUntil = 0 }
func behind(s *situation)       { s.progress.CompleteUntil = now - 42_000 }
func halted(s *situation)       { s.progress.Halted = "the source restarted" }
func findings(s *situation)     { s.progress.Findings = "user app is missing.\nmaxmemory is too low.\n" }
func denied(s *situation)       { s.problem = "authentication failed" }
func resuming(s *situation)     { s.state.Resuming = true }
func created(s *situation)      { s.state.Reason = primacy.ReasonCreated }
func nothing(*situation)        {}

// allSituations returns every combination of phase, peer and flags.
func allSituations() (all []situation) {
	for phase := range primacy.Fenced + 1 {
		for kind := range primacy.RedisCluster + 1 {
			all = append(all, newSituation(phase, kind))
		}
	}
	for _, change := range []func(*situation){unconfirmed, holdsEpoch, unreplicated, limited, resyncing, incomplete, behind, halted, findings, denied} {
		for _, s := range all {
			change(&s)
			all = append(all, s)
		}
	}
	return all
}

// isSound reports whether this cluster is the only one that accepts writes, or is a current standby
// that could be promoted.
func (s *situation) isSound() bool {
	p := &s.progress
	current := !p.Copying && p.CompleteUntil == now-1200 && p.Halted == "" && p.Findings == ""
	sound := map[primacy.Phase]bool{primacy.Standalone: true, primacy.Primary: s.state.Confirmed, primacy.Following: current}
	return sound[s.state.Phase] && s.problem == ""
}

// Status is healthy exactly if clients can write or the standby is current. Every other verdict
// names a command and a runbook section.
func TestHealthyOnlyIfWritableOrCurrent(t *testing.T) {
	runbook, err := os.ReadFile("../../../docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	sections := map[string]bool{
		"standby-problems":   strings.Contains(string(runbook), "# Standby problems\n"),
		"migration-problems": strings.Contains(string(runbook), "# Migration problems\n"),
	}
	for _, s := range allSituations() {
		got := s.judge(func(*status.Cluster) {})
		switch healthy := got.Level == status.Healthy; {
		case healthy != s.isSound(), strings.HasPrefix(got.Advice, "Healthy") != (healthy && s.state.Writable()):
			t.Fatalf("%+v: got %+v, want healthy = %v", s, got, s.isSound())
		case !healthy && (!sections[got.Runbook] || !strings.Contains(got.Advice, `"holdfast `)):
			t.Fatalf("%+v: %+v lacks a command or a runbook section", s, got)
		}
	}
}

// No primacy state hides another reason for which writes fail.
func TestNotHealthyIfWritesFail(t *testing.T) {
	refuses := func(what string) func(*status.Cluster) {
		return func(c *status.Cluster) { c.Nodes[2].Health.Refuses = what }
	}
	for name, fault := range map[string]func(*status.Cluster){
		"maxmemory": refuses(status.RefusesKeys), "memory-limit": refuses(status.RefusesMemory),
		"disk low": refuses(status.RefusesData), "disk full": refuses(status.RefusesWrites),
		"client pause": refuses(status.RefusesPaused),
		"no quorum":    func(c *status.Cluster) { c.Quorum, c.Master = false, ""; markDown(c, 1000, 2, 3) },
		"election":     func(c *status.Cluster) { c.Master = "" },
		"stalled":      func(c *status.Cluster) { c.Nodes[2].Health.Blocked = true },
	} {
		for _, phase := range []primacy.Phase{primacy.Standalone, primacy.Primary, primacy.Following} {
			s := newSituation(phase, primacy.Holdfast)
			if got := s.judge(fault); got.Level != status.NoService {
				t.Errorf("%s while %v: got %+v, want no service", name, phase, got)
			}
		}
	}
}

func TestPrimacyAdviceNamesTheNextCommand(t *testing.T) {
	const none, pair, redis = primacy.None, primacy.Holdfast, primacy.Redis
	for _, c := range []struct {
		phase  primacy.Phase
		kind   primacy.Kind
		change func(*situation)
		level  status.Level
		want   string
	}{
		{primacy.Syncing, redis, nothing, status.Degraded, `copying the dataset from Redis at p:1 and cannot take over yet`},
		{primacy.Syncing, pair, halted, status.Degraded, `"holdfast standby start" with --discard to copy the data again.`},
		{primacy.Following, pair, nothing, status.Healthy, `the cluster at p:1 and is 1 s behind. Run "holdfast standby promote"`},
		{primacy.Following, redis, nothing, status.Healthy, `Run "holdfast import cutover"`},
		{primacy.Following, pair, denied, status.Degraded, `authentication failed. Run "holdfast standby status"`},
		{primacy.Following, pair, behind, status.Degraded, `is 42 s behind the cluster at p:1`},
		{primacy.Following, redis, halted, status.Degraded, `or run "holdfast import cutover --accept-loss" to keep`},
		{primacy.Following, redis, findings, status.Degraded, `cutover: user app is missing. maxmemory is too low. Correct`},
		{primacy.Promoting, pair, denied, status.NoService, `Authentication failed. Run "holdfast standby status"`},
		{primacy.Primary, pair, unconfirmed, status.Degraded, `may still accept writes. Make it reachable from this cluster, or run "holdfast standby fence"`},
		{primacy.Primary, pair, denied, status.Degraded, `run "holdfast standby dissolve"`},
		{primacy.Primary, pair, resuming, status.NoService, `serves no clients until the cluster at p:1 confirms`},
		{primacy.Primary, redis, unconfirmed, status.Degraded, `permanently lost, run "holdfast import finish"`},
		{primacy.Primary, redis, nothing, status.Healthy, `"holdfast import finish" to complete the migration, or "holdfast import rollback"`},
		{primacy.Primary, redis, limited, status.Healthy, `away from Redis. Run "holdfast import finish" to complete the migration.`},
		{primacy.Releasing, redis, nothing, status.NoService, `Run "holdfast import rollback"`},
		{primacy.Fenced, pair, nothing, status.NoService, `because of a test. Point applications at the cluster at p:1, and run "holdfast standby start --from p:1" `},
		{primacy.Fenced, pair, unreplicated, status.NoService, `"holdfast standby start --from p:1 --discard"`},
		{primacy.Fenced, pair, holdsEpoch, status.NoService, `Run "holdfast standby unfence" `},
		{primacy.Fenced, redis, unconfirmed, status.NoService, `still unfencing Redis at p:1`},
		{primacy.Fenced, none, nothing, status.NoService, `run "holdfast standby unfence --accept-loss"`},
		{primacy.Fenced, none, created, status.NoService, `has no data yet. Run "holdfast standby start --from HOST:PORT" `},
		{primacy.Fenced, none, unreplicated, status.NoService, `This cluster may hold writes that exist nowhere else`},
	} {
		s := newSituation(c.phase, c.kind)
		c.change(&s)
		if got := s.judge(func(*status.Cluster) {}); got.Level != c.level || !strings.Contains(got.Advice, c.want) {
			t.Errorf("%v: got %d %q, want %d %q", c.phase, got.Level, got.Advice, c.level, c.want)
		}
	}
}
