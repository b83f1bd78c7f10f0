package sentinelapi

import (
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// InfoSection is the section "Sentinel" of INFO on the Sentinel port, including its heading. Lines
// end with CR and LF. The cluster has no scripts, no simulated failures and no TILT mode.
func InfoSection(v View) string {
	var b strings.Builder
	b.WriteString("# Sentinel\r\n" +
		"sentinel_masters:" + strconv.Itoa(len(v.Names)) + "\r\n" +
		"sentinel_tilt:0\r\n" +
		"sentinel_tilt_since_seconds:-1\r\n" +
		"sentinel_running_scripts:0\r\n" +
		"sentinel_scripts_queue_length:0\r\n" +
		"sentinel_simulate_failure_flags:0\r\n")
	s := v.Summary()
	for i, name := range v.Names {
		b.WriteString("master" + strconv.Itoa(i) + ":name=" + name + ",status=" + s.Status + ",address=" + s.Address +
			",slaves=" + strconv.Itoa(s.Replicas) + ",sentinels=" + strconv.Itoa(s.Sentinels) + "\r\n")
	}
	return b.String()
}

// Summary has the figures about the master that monitoring wants.
type Summary struct {
	Address string
	Status  string // ok, sdown or odown
	// Replicas and Sentinels are all of them, and those with Usable the ones that are not down.
	Replicas, UsableReplicas, Sentinels, UsableSentinels int
	// Failover is nil if a failover is possible, and what SENTINEL CKQUORUM answers otherwise.
	Failover error
}

// Summary returns the figures of the view.
func (v *View) Summary() Summary {
	s := Summary{
		Address: v.address().String(), Status: v.status(),
		Sentinels: len(v.Nodes), UsableSentinels: v.usable(), Failover: v.checkQuorum(),
	}
	for _, n := range v.replicas() {
		s.Replicas++
		if !n.Down {
			s.UsableReplicas++
		}
	}
	return s
}

// checkQuorum returns nil if there are enough usable nodes for a failover.
func (v *View) checkQuorum() error {
	usable := v.usable()
	quorum, majority := usable >= v.Quorum, usable > len(v.Nodes)/2
	if !quorum || !majority {
		return resp.NoQuorum(usable, quorum, majority)
	}
	return nil
}
