package main

import (
	"github.com/spf13/cobra"
)

func (p program) importStartCommand() *cobra.Command {
	var from, sentinel, name, cluster string
	var scan bool
	cmd := &cobra.Command{
		Use:   "start",
		Short: "Start replicating from a running Redis server",
		Long: `Migrate from a running Redis or Valkey server without losing sessions. The cluster
must be empty. It first reads all of the source's data and reports anything it cannot
import, then starts replicating. The source keeps serving clients until you run
"holdfast import cutover".
Nodes authenticate to the source with the masteruser and masterauth directives, or
with requirepass if masterauth is not set.

With --from-sentinel, the Sentinels direct applications to the cluster after the
cutover, so they do not need to be reconfigured.

Scan mode repeatedly copies all keys with SCAN, DUMP and PTTL. It is selected
automatically for Redis Cluster, Redis before 7.0, and managed services that reject
PSYNC. Writes are blocked during a final scan at cutover; "holdfast import status"
shows how long that will take.`,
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
	return p.sendToMaster(cmd, func() (request []string, err error) {
		switch {
		case from != "" && sentinel+name+cluster == "":
			request = []string{"IMPORT", "start", from}
		case sentinel != "" && name != "" && from+cluster == "":
			request = []string{"IMPORT", "start", "SENTINEL", sentinel, name}
		case cluster != "" && from+sentinel+name == "":
			return []string{"IMPORT", "start", "CLUSTER", cluster}, nil
		default:
			return nil, usagef("specify one source: --from, --from-sentinel with --name, or --from-cluster")
		}
		return appendIf(request, scan, "BYSCAN"), nil
	})
}

func (p program) importStatusCommand() *cobra.Command {
	return p.sendToMaster(&cobra.Command{
		Use:     "status",
		Short:   "Show the progress of the import",
		Long:    "Show the current phase of the import and how far the cluster is behind the source.",
		Example: "  holdfast import status --server 10.0.0.4:6379",
	}, fixedRequest("IMPORT", "status"))
}

func (p program) importCutoverCommand() *cobra.Command {
	var stopped, acceptLoss bool
	cmd := &cobra.Command{
		Use:   "cutover",
		Short: "Switch writes from the Redis server to the cluster",
		Long: `Switch writes from the source Redis server to the cluster. The source briefly pauses
writes, then starts rejecting them and disconnects its clients.

If the source cannot be made to reject writes, stop all writers and pass --stopped.
This applies to managed services, and to Redis before 7.0 if applications use scripts.
Before using --accept-loss, run "holdfast import status" to see how many seconds of
writes may be lost.`,
		Example: `  holdfast import cutover --server 10.0.0.4:6379
  holdfast import cutover --stopped`,
	}
	cmd.Flags().BoolVar(&stopped, "stopped", false, "confirm that nothing is still writing to the source")
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "cut over even though the source is unreachable")
	return p.sendToMaster(cmd, func() ([]string, error) {
		if stopped && acceptLoss {
			return nil, usagef("--stopped and --accept-loss are mutually exclusive")
		}
		request := appendIf([]string{"IMPORT", "cutover"}, stopped, "STOPPED")
		return appendIf(request, acceptLoss, "ACCEPTLOSS"), nil
	})
}

func (p program) importAbortCommand() *cobra.Command {
	return p.sendToMaster(&cobra.Command{
		Use:   "abort",
		Short: "Cancel the import and empty the cluster",
		Long: `Cancel an import before its cutover. The source keeps running, and the cluster is
emptied. The cluster keeps rejecting writes, because applications may already point
to it. Start another import, or abort again to let the empty cluster accept writes.`,
		Example: "  holdfast import abort --server 10.0.0.4:6379",
	}, fixedRequest("IMPORT", "abort"))
}
