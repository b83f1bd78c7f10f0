package main

import (
	"github.com/spf13/cobra"
)

func (p program) importStartCommand() *cobra.Command {
	var from, sentinel, name, cluster string
	var scan, acceptLimits, discard bool
	cmd := &cobra.Command{
		Use:   "start",
		Short: "Start replicating from a running Redis server",
		Long: `Migrate from a running Redis or Valkey server without losing sessions. The cluster
must be empty or fenced. It reads all of the source's data, reports anything it cannot
import, runs the preflight check, and then starts replicating. The source keeps serving
clients until you run "holdfast import cutover".
Nodes authenticate to the source with the masteruser and masterauth directives, or
with requirepass if masterauth is not set.

With --from-sentinel, the Sentinels direct applications to the cluster after the
cutover, so they do not need to be reconfigured.

Scan mode repeatedly copies all keys with SCAN, DUMP and PTTL. It is selected
automatically for Redis Cluster, Redis before 7.0, and managed services that reject
PSYNC. Writes are blocked during a final scan at cutover; "holdfast import status"
shows how long that will take. These sources lack some safeguards, such as rollback;
the command lists them and requires --accept-limits.`,
		Example: `  holdfast import start --from 10.0.0.1:6379 --server 10.0.0.4:6379
  holdfast import start --from-sentinel 10.0.0.1:26379 --name mymaster
  holdfast import start --from-cluster 10.0.0.1:7000`,
	}
	set := cmd.Flags()
	set.StringVar(&from, "from", "", "`HOST:PORT` of the Redis master")
	set.StringVar(&sentinel, "from-sentinel", "", "`HOST:PORT` of a Sentinel that monitors the master")
	set.StringVar(&name, "name", "", "master `NAME` for --from-sentinel")
	set.StringVar(&cluster, "from-cluster", "", "`HOST:PORT` of any Redis Cluster node")
	set.BoolVar(&scan, "by-scan", false, "copy keys with SCAN instead of using replication")
	set.BoolVar(&acceptLimits, "accept-limits", false, "import from a source that lacks fencing, epochs or rollback")
	set.BoolVar(&discard, "discard", false, "replace this cluster's keys even if the source may lack them")
	return p.sendToMaster(cmd, func() (request []string, err error) {
		switch {
		case from != "" && sentinel+name+cluster == "":
			request = []string{"IMPORT", "start", from}
		case sentinel != "" && name != "" && from+cluster == "":
			request = []string{"IMPORT", "start", "SENTINEL", sentinel, name}
		case cluster != "" && from+sentinel+name == "":
			request = []string{"IMPORT", "start", "CLUSTER", cluster}
		default:
			return nil, usagef("specify one source: --from, --from-sentinel with --name, or --from-cluster")
		}
		request = appendIf(appendIf(request, scan, "BYSCAN"), acceptLimits, "ACCEPTLIMITS")
		return appendIf(request, discard, "DISCARD"), nil
	})
}

func (p program) importStatusCommand() *cobra.Command {
	return p.sendToMaster(&cobra.Command{
		Use:     "status",
		Short:   "Show the progress of the import",
		Long:    "Show the phase of the import, the replication lag, preflight findings and the next step.",
		Example: "  holdfast import status --server 10.0.0.4:6379",
	}, fixedRequest("IMPORT", "status"))
}

const ignorePreflightUsage = "proceed even if the preflight check found problems"

func (p program) importCutoverCommand() *cobra.Command {
	var stopped, acceptLoss, ignorePreflight bool
	cmd := &cobra.Command{
		Use:   "cutover",
		Short: "Switch writes from the Redis server to the cluster",
		Long: `Switch writes from the source Redis server to the cluster. The source briefly pauses
writes, then starts rejecting them and disconnects its clients. The cutover is refused
while the preflight check reports problems; "holdfast import status" lists them.

If the source cannot be made to reject writes, stop all writers and pass --stopped.
This applies to managed services, and to Redis before 7.0 if applications use scripts.
Before using --accept-loss, run "holdfast import status" to see how many seconds of
writes may be lost.`,
		Example: `  holdfast import cutover --server 10.0.0.4:6379
  holdfast import cutover --stopped`,
	}
	set := cmd.Flags()
	set.BoolVar(&stopped, "stopped", false, "confirm that nothing is still writing to the source")
	set.BoolVar(&acceptLoss, "accept-loss", false, "cut over even if the source is unreachable or replication halted")
	set.BoolVar(&ignorePreflight, "ignore-preflight", false, ignorePreflightUsage)
	return p.sendToMaster(cmd, func() ([]string, error) {
		request := appendIf(appendIf([]string{"IMPORT", "cutover"}, stopped, "STOPPED"), acceptLoss, "ACCEPTLOSS")
		return appendIf(request, ignorePreflight, "IGNOREPREFLIGHT"), nil
	})
}

func (p program) importAbortCommand() *cobra.Command {
	var discard bool
	cmd := &cobra.Command{
		Use:   "abort",
		Short: "Cancel the import and empty the cluster",
		Long: `Cancel an import before its cutover. The source keeps running, and the cluster is
emptied. The cluster stays fenced, because applications may already point to it. Start
another import, or run "holdfast standby unfence --accept-loss" to use the empty cluster.`,
		Example: "  holdfast import abort --server 10.0.0.4:6379",
	}
	cmd.Flags().BoolVar(&discard, "discard", false, "abort even if Redis is unreachable or replication has halted")
	return p.sendToMaster(cmd, func() ([]string, error) {
		return appendIf([]string{"IMPORT", "abort"}, discard, "DISCARD"), nil
	})
}

func (p program) importFinishCommand() *cobra.Command {
	return p.sendToMaster(&cobra.Command{
		Use:   "finish",
		Short: "End all contact with the old Redis servers and Sentinels",
		Long: `Complete a migration after its cutover. The cluster stops contacting the old Redis
servers, which stay fenced, and no longer notifies the old Sentinels of failovers. Run
this command only after all applications use the cluster's own addresses.`,
		Example: "  holdfast import finish --server 10.0.0.4:6379",
	}, fixedRequest("IMPORT", "finish"))
}

func (p program) importRollbackCommand() *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use:   "rollback",
		Short: "Switch writes back to Redis",
		Long: `Return to Redis without losing writes. The old Redis master copies the cluster's data
while the cluster keeps serving. The cluster is then fenced, Redis catches up, all Redis
servers are unfenced, and the Sentinels are pointed back at Redis. If the command is
interrupted, run it again.

If the cluster has no import, or it was finished, first make a Redis 7.0 or later server
a replica of the cluster, and name that server with --to.`,
		Example: `  holdfast import rollback --server 10.0.0.4:6379
  holdfast import rollback --to 10.0.0.1:6379 --server 10.0.0.4:6379`,
	}
	cmd.Flags().StringVar(&to, "to", "", "`HOST:PORT` of a Redis server that replicates from the cluster")
	return p.sendToMaster(cmd, func() ([]string, error) {
		return appendIf([]string{"IMPORT", "rollback"}, to != "", to), nil
	})
}
