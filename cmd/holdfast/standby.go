package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

func (p program) standbyCommand() *cobra.Command {
	return commandGroup(&cobra.Command{
		Use:   "standby",
		Short: "Set up, monitor or promote a standby cluster",
		Long: `Replicate a primary cluster to a standby cluster, usually in another data center,
and fail over to the standby. Point --server at the standby, except with "fence"
and "unfence", where it selects the cluster to fence or unfence.`,
		Example: `  holdfast standby start --from 10.0.0.1:6379 --server 10.1.0.1:6379
  holdfast standby promote --server 10.1.0.1:6379`,
	}, p.standbyStartCommand(), p.sendToMaster(&cobra.Command{
		Use:     "status",
		Short:   "Show the replication state and lag",
		Long:    "Show which cluster the standby replicates from and how far it is behind.",
		Example: "  holdfast standby status --server 10.1.0.1:6379",
	}, fixedRequest("STANDBY", "STATUS")), p.standbyPromoteCommand(), p.sendToMaster(&cobra.Command{
		Use:   "stop",
		Short: "Stop replicating from the primary",
		Long: `Stop replication. The standby keeps its keys and rejects writes until you run
"holdfast standby unfence".`,
		Example: "  holdfast standby stop --server 10.1.0.1:6379",
	}, fixedRequest("STANDBY", "STOP")), p.standbyFenceCommand(), p.sendToMaster(&cobra.Command{
		Use:     "unfence",
		Short:   "Allow a fenced cluster to accept writes again",
		Long:    "Allow a fenced cluster or a stopped standby to accept writes as an independent cluster.",
		Example: "  holdfast standby unfence --server 10.0.0.1:6379",
	}, fixedRequest("STANDBY", "UNFENCE")))
}

func (p program) standbyStartCommand() *cobra.Command {
	var from string
	var discard bool
	cmd := &cobra.Command{
		Use:   "start --from HOST:PORT,...",
		Short: "Start replicating from a primary cluster",
		Long: `Copy all keys from the primary cluster, then replicate its writes. The standby is
read-only until it is promoted. Users and settings are not replicated. Nodes
authenticate to the primary with the masteruser and masterauth directives, or with
requirepass if masterauth is not set.

--discard is required if this cluster may have keys that the primary lacks. That can
happen if this cluster used to be the primary and its standby was promoted while it
was unreachable, or if it previously replicated from a different cluster.`,
		Example: "  holdfast standby start --from 10.0.0.1:6379,10.0.0.2:6379 --server 10.1.0.1:6379",
	}
	cmd.Flags().StringVar(&from, "from", "", "the primary's data or Sentinel addresses, as `HOST:PORT,...`")
	cmd.Flags().BoolVar(&discard, "discard", false, "discard this cluster's keys even if the primary lacks them")
	return p.sendToMaster(cmd, func() ([]string, error) {
		if from == "" {
			return nil, usagef("--from is required")
		}
		return appendIf([]string{"STANDBY", "START", from}, discard, "DISCARD"), nil
	})
}

func (p program) standbyFenceCommand() *cobra.Command {
	var to, cluster, since string
	cmd := &cobra.Command{
		Use:   "fence --to HOST:PORT,...",
		Short: "Stop a cluster from accepting writes after a failover",
		Long: `Make a cluster reject writes because another cluster (the active one) has taken over.
A promoted standby fences the old primary automatically as soon as it can reach it.
The fenced cluster's error replies direct clients to the --to addresses.

Pass both --cluster and --since so that the fenced cluster can be promoted if the
active cluster is lost.`,
		Example: "  holdfast standby fence --server 10.0.0.1:6379 --to 10.1.0.1:6379,10.1.0.2:6379",
	}
	set := cmd.Flags()
	set.StringVar(&to, "to", "", "addresses of the active cluster's nodes (data port), as `HOST:PORT,...`")
	set.StringVar(&cluster, "cluster", "", "the active cluster's `ID`, as shown by \"standby status\"")
	set.StringVar(&since, "since", "", "`TIME` after which this cluster may be missing the active cluster's writes")
	return p.sendToMaster(cmd, func() ([]string, error) {
		if to == "" {
			return nil, usagef("--to is required")
		}
		request := appendIf([]string{"STANDBY", "FENCE", to}, cluster != "", "CLUSTER", cluster)
		return appendIf(append(request, "FORKED"), since != "", "SINCE", since), nil
	})
}

type promoteOptions struct {
	server
	early   bool
	maxLoss int64 // seconds of writes that may be lost; negative to prompt the operator
}

func (o *promoteOptions) request(args ...string) []string {
	return appendIf(append([]string{"STANDBY", "PROMOTE"}, args...), o.early, "EARLY")
}

func (p program) standbyPromoteCommand() *cobra.Command {
	var o promoteOptions
	cmd := &cobra.Command{
		Use:   "promote",
		Short: "Fail over to the standby",
		Long: `Stop writes on the primary (fence it) and promote the standby without data loss. If the
primary is unreachable, show how many seconds of writes may be lost and prompt for
confirmation. This command can also promote a fenced cluster if the active cluster is lost.

If the standby's clocks are ahead of the primary's, sessions would expire early, so
the promotion is refused unless you pass --early.`,
		Example: `  holdfast standby promote --server 10.1.0.1:6379
  holdfast standby promote --server 10.1.0.1:6379 --accept-loss 30`,
	}
	cmd.Flags().Int64Var(&o.maxLoss, "accept-loss", -1, "accept losing up to `SECONDS` of writes; -1 prompts")
	cmd.Flags().BoolVar(&o.early, "early", false, "promote even if sessions would expire early")
	return o.attach(cmd, func(ctx context.Context) error {
		reply, err := o.doOnMaster(ctx, p.environ, o.request()...)
		if replyErr, ok := errors.AsType[resp.Error](err); ok && strings.HasPrefix(string(replyErr), noSource) {
			reply, err = p.forcePromote(ctx, &o, replyErr)
		}
		return p.printReply(reply, err)
	})
}

// noSource is the prefix of the error returned when a promotion could lose writes.
const noSource = "NOSOURCE "

// forcePromote promotes the standby even though the primary is unreachable, provided that the
// operator accepts the potential data loss.
func (p program) forcePromote(ctx context.Context, o *promoteOptions, replyErr resp.Error) (resp.Value, error) {
	reply, err := o.doOnMaster(ctx, p.environ, "STANDBY", "STATUS")
	if err != nil {
		return resp.None, err
	}
	at := map[string]string{}
	for list := reply.Elems(); len(list) > 1; list = list[2:] {
		at[string(list[0].Bytes())] = string(list[1].Bytes())
	}
	since := at["complete-until"]
	missing, err := strconv.ParseInt(at["seconds-behind"], 10, 64)
	if _, bad := time.Parse(time.RFC3339, since); bad != nil || err != nil {
		return resp.None, replyErr
	}
	reason, _, _ := strings.Cut(strings.TrimPrefix(string(replyErr), noSource), " Everything ")
	if o.maxLoss < 0 {
		fmt.Fprintf(p.stdout, `Cannot fence the primary cluster: %s

This cluster has every write that the primary acknowledged up to %s.
UP TO %d SECONDS OF WRITES MAY BE MISSING: any that the primary accepted after that time.

If the primary is still running, it keeps accepting writes until this cluster can reach and fence it.
If you can reach the primary now, stop its nodes or fence it first:
  holdfast standby fence --server %s --to %s --cluster %s --since %s

Type "yes" to promote this cluster anyway: `, reason, since, missing, cmp.Or(at["follows"], strings.Fields(at["sessions-at"] + " HOST:PORT")[0]), at["this-cluster"], at["cluster"], cmp.Or(at["fence-since"], since))
		if line, _ := bufio.NewReader(p.stdin).ReadString('\n'); strings.TrimSpace(line) != "yes" {
			return resp.None, errors.New("promotion canceled; nothing was changed")
		}
	} else if missing > o.maxLoss {
		return resp.None, fmt.Errorf("standby not promoted: %d seconds of writes may be missing, more than --accept-loss allows. %s", missing, reason)
	}
	return o.doOnMaster(ctx, p.environ, o.request("SINCE", since)...)
}
