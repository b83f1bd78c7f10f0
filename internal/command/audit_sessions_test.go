package command_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/costly"
)

// P7: a session write is charged for reading its owner, even from a compression bomb or a cycle.
func TestCostAuditOfSessionValues(t *testing.T) {
	testkit.SkipIfRace(t)
	const work = 4 << 20
	a := &audit{memory: newPolicyMemory(t)}
	a.setScriptLimits(100, 0)
	a.Auditor = testkit.NewAuditor(!testing.Short(), func() (testkit.Cost, int64) {
		cost, work, _ := a.measure(auditReference, 1)
		return cost, work
	})
	for _, s := range costly.Sessions(work) {
		a.do(t, "SESSION", "POLICY", "SET", s.Name, "PREFIX", s.Name+":", "OWNER", s.Path, "TOMBSTONE", "1")
		cost, charged, covered := a.Check(func() (testkit.Cost, int64) {
			cost, charged, _ := a.measure([]string{"SET", s.Name + ":1", s.Value}, 1)
			cost.TimeOnly = 0 // the reader's memory is charged as work, but is not the store's
			return cost, charged
		})
		if !covered || charged < work {
			t.Errorf("%s: allocated %d bytes in %v, and was charged %d", s.Name, cost.Bytes, cost.CPU, charged)
		}
	}
}
