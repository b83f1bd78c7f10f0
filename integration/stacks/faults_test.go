package stacks_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	stallTime = time.Second
	// These faults outlast the 30 seconds after which Redis Sentinel starts a failover.
	partitionTime = 35 * time.Second
	maxDowntime   = 45 * time.Second
)

// fault is an event that the stacks must recover from.
type fault struct {
	name string
	// inject returns when the fault has ended.
	inject func(t *testing.T, tr *trial)
	// allows lists the symptoms that any stack may show.
	allows []symptom
}

// If a connection breaks, a library either reports an error or resends the command.
var brokenConnection = []symptom{failed, repeated}

var (
	noFault        = &fault{"no fault", func(*testing.T, *trial) {}, nil}
	failover       = &fault{"planned failover", handOver, nil}
	crash          = &fault{"kill -9", killMaster, brokenConnection}
	stall          = &fault{"stall", stallMaster, brokenConnection}
	partition      = &fault{"partition", isolateWithMaster, brokenConnection}
	rollingRestart = &fault{"rolling restart", restartInTurn, brokenConnection}
	fullRestart    = &fault{"full restart", restartAll, []symptom{failed, repeated, loggedOut}}
	cutover        = &fault{"cutover", importStep("cutover"), brokenConnection}
	rollback       = &fault{"rollback", importStep("rollback"), brokenConnection}

	clusterFaults = []*fault{noFault, failover, crash, stall, partition, rollingRestart, fullRestart}
)

func handOver(t *testing.T, tr *trial) {
	t.Helper()
	tr.Failover(t)
	tr.WaitHealthy(t)
}

// killMaster leaves the master's machine down until all stacks work without it, or for maxDowntime.
func killMaster(t *testing.T, tr *trial) {
	t.Helper()
	master := tr.machines[tr.WaitHealthy(t)]
	master.Kill()

	for _, r := range tr.waitServed(t, maxDowntime) {
		r.current.symptoms[waited] = true
	}

	master.Start()
	tr.WaitHealthy(t)
}

func stallMaster(t *testing.T, tr *trial) {
	t.Helper()
	master := tr.machines[tr.WaitHealthy(t)]
	for _, p := range master.Processes {
		p.Stop()
	}

	testkit.Pause(t.Context(), stallTime)

	for _, p := range master.Processes {
		p.Cont()
	}
	tr.WaitHealthy(t)
}

// isolateWithMaster cuts the applications and the master off from the system's other hosts.
func isolateWithMaster(t *testing.T, tr *trial) {
	t.Helper()
	master := tr.firstHost + tr.WaitHealthy(t)
	paths := tr.network.Isolate(master)
	for host := tr.firstHost; host < tr.firstHost+hostsPerSystem; host++ {
		if host != master {
			paths = append(paths, testkit.BothWays(testkit.Outside, host)...)
		}
	}

	tr.network.drop(t, tr.system, paths)
	testkit.Pause(t.Context(), partitionTime)
	tr.network.drop(t, tr.system, nil)
	tr.WaitHealthy(t)
}

// restartInTurn restarts one machine at a time, the master last.
func restartInTurn(t *testing.T, tr *trial) {
	t.Helper()
	master := tr.WaitHealthy(t)
	for i := range machines {
		m := tr.machines[(master+1+i)%machines]
		shutDown(m)
		m.Start()
		tr.WaitHealthy(t)
	}
}

func restartAll(t *testing.T, tr *trial) {
	t.Helper()
	shutDown(tr.machines...)
	for _, m := range tr.machines {
		m.Start()
	}
	tr.WaitHealthy(t)
}

// shutDown stops the machines' processes gracefully, all at the same time.
func shutDown(list ...*deployment.Machine) {
	var processes []*testkit.Process
	for _, m := range list {
		processes = append(processes, m.Processes...)
	}

	for _, p := range processes {
		p.Signal(syscall.SIGTERM)
	}
	for _, p := range processes {
		p.WaitExit(harness.Timeout)
	}
}

func importStep(command string) func(*testing.T, *trial) {
	return func(t *testing.T, _ *trial) {
		t.Helper()
		runImport(t, command)
	}
}
