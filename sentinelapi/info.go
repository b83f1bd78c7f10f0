package sentinelapi

import (
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// InfoSection returns the Sentinel section of INFO, including its heading, with CRLF line endings.
// The script, failure simulation and TILT fields are constant.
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

// Summary holds the master's statistics for monitoring.
type Summary struct {
	Address string
	Status  string // ok, sdown or odown
	// The Usable counts exclude nodes that are down.
	Replicas, UsableReplicas, Sentinels, UsableSentinels int
	// Failover is nil if a failover is possible, and the SENTINEL CKQUORUM error otherwise.
	Failover error
}

// Summary returns the master's statistics for monitoring.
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
