package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

func (p program) standbyCommand() *cobra.Command {
	return commandGroup(&cobra.Command{
		Use:   "standby",
		Short: "Set up, monitor or promote a standby cluster",
		Long: `Replicate a primary cluster to a standby cluster, usually in another data center,
and fail over to the standby. Each command acts on the local node's cluster, or on the
cluster that --server names.`,
		Example: `  holdfast standby start --from 10.0.0.1:6379 --server 10.1.0.1:6379
  holdfast standby promote --server 10.1.0.1:6379`,
	}, p.standbyStartCommand(), p.sendToMaster(&cobra.Command{
		Use:     "status",
		Short:   "Show the replication state and lag",
		Long:    "Show the cluster's phase, its peer, the replication lag, preflight findings and the next step.",
		Example: "  holdfast standby status --server 10.1.0.1:6379",
	}, fixedRequest("STANDBY", "STATUS")), p.standbyPromoteCommand(), p.sendToMaster(&cobra.Command{
		Use:   "stop",
		Short: "Stop replicating from the primary",
		Long: `Stop replication. The standby keeps its keys and its peer, and is fenced. It can be
started again, or promoted if the primary is lost.`,
		Example: "  holdfast standby stop --server 10.1.0.1:6379",
	}, fixedRequest("STANDBY", "STOP")), p.sendToMaster(&cobra.Command{
		Use:   "dissolve",
		Short: "Forget the other cluster of the pair",
		Long: `Forget the other cluster, for example because it is lost. A primary keeps accepting
writes and can be paired with a new standby. A fenced cluster stays fenced.`,
		Example: "  holdfast standby dissolve --server 10.0.0.1:6379",
	}, fixedRequest("STANDBY", "DISSOLVE")), p.sendToMaster(&cobra.Command{
		Use:   "fence",
		Short: "Stop a cluster from serving clients",
		Long: `Make a cluster reject reads and writes. Use it on the old primary before a forced
promotion, if you can reach the old primary but the standby cannot.`,
		Example: "  holdfast standby fence --server 10.0.0.1:6379",
	}, fixedRequest("STANDBY", "FENCE")), p.standbyUnfenceCommand())
}

func (p program) standbyStartCommand() *cobra.Command {
	var from string
	var discard bool
	cmd := &cobra.Command{
		Use:   "start --from HOST:PORT,...",
		Short: "Start replicating from a primary cluster",
		Long: `Copy all keys from the primary cluster, then replicate its writes. The standby is
read-only until it is promoted. Users, session policies and settings are not
replicated. Nodes authenticate to the primary with the masteruser and masterauth
directives, or with requirepass if masterauth is not set.

--discard is required if this cluster may have keys that the primary lacks. That can
happen if this cluster used to be the primary and its standby was promoted while it
was unreachable, or if one of the two clusters was restored from a backup.`,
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

func (p program) standbyUnfenceCommand() *cobra.Command {
	var acceptLoss bool
	cmd := &cobra.Command{
		Use:   "unfence",
		Short: "Let a fenced cluster serve clients again",
		Long: `Undo "holdfast standby fence", or release a fenced cluster that has no peer, such as one
that was restored from a backup. Releasing a cluster requires --accept-loss, because
another cluster or Redis may have newer data. If the cluster still has a peer that is
lost, use "holdfast standby promote" instead.`,
		Example: "  holdfast standby unfence --accept-loss --server 10.0.0.1:6379",
	}
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "serve this cluster's data even though it may be stale")
	return p.sendToMaster(cmd, func() ([]string, error) {
		return appendIf([]string{"STANDBY", "UNFENCE"}, acceptLoss, "ACCEPTLOSS"), nil
	})
}

type promoteOptions struct {
	server
	ignorePreflight bool
	maxLoss         int64 // seconds of writes that may be lost; negative to prompt the operator
}

func (o *promoteOptions) request(args ...string) []string {
	return appendIf(append([]string{"STANDBY", "PROMOTE"}, args...), o.ignorePreflight, "IGNOREPREFLIGHT")
}

func (p program) standbyPromoteCommand() *cobra.Command {
	var o promoteOptions
	cmd := &cobra.Command{
		Use:   "promote",
		Short: "Fail over to the standby",
		Long: `Stop writes on the primary (fence it) and promote the standby without data loss. If the
primary is unreachable, show how many seconds of writes may be lost and prompt for
confirmation. This command can also promote a fenced cluster if the active cluster is lost.

The promotion is refused while the preflight check reports problems, such as missing
users or clock skew. If the primary is unreachable, the last recorded result applies.`,
		Example: `  holdfast standby promote --server 10.1.0.1:6379
  holdfast standby promote --server 10.1.0.1:6379 --accept-loss 30`,
	}
	cmd.Flags().Int64Var(&o.maxLoss, "accept-loss", -1, "accept losing up to `SECONDS` of writes; -1 prompts")
	cmd.Flags().BoolVar(&o.ignorePreflight, "ignore-preflight", false, ignorePreflightUsage)
	return o.attach(p, cmd, func(ctx context.Context) error {
		reply, err := o.doOnMaster(ctx, p.environ, o.request()...)
		if replyErr, ok := errors.AsType[resp.Error](err); ok && strings.HasPrefix(string(replyErr), noSource) {
			reply, err = p.forcePromote(ctx, &o, replyErr)
		}
		if err = p.printReply(reply, err); err == nil && p.needsShardRepair(ctx, &o.server) {
			fmt.Fprint(p.stdout, pitr.ShardNotice)
		}
		return err
	})
}

// needsShardRepair reports whether s is known to belong to a suspended shard.
func (p program) needsShardRepair(ctx context.Context, s *server) bool {
	conn, err := s.dial(ctx, p.environ)
	if err != nil {
		return false
	}
	defer conn.Close()
	m, err := conn.slotMap(ctx)
	return err == nil && m.Joined() && m.Suspended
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
	reason, _, _ := strings.Cut(strings.TrimPrefix(string(replyErr), noSource), ", and writes made ")
	if o.maxLoss < 0 {
		fmt.Fprintf(p.stdout, `Cannot promote without risking data loss: %s.

This cluster has every write that the primary acknowledged up to %s.
UP TO %d SECONDS OF WRITES MAY BE MISSING: any that the primary accepted after that time.

If the primary is still running, it keeps accepting writes until this cluster can reach and fence it.
If you can reach the primary now, stop its nodes or fence it first:
  holdfast standby fence --server %s

Type "yes" to promote this cluster anyway: `, reason, since, missing, at["peer"])
		if line, _ := bufio.NewReader(p.stdin).ReadString('\n'); strings.TrimSpace(line) != "yes" {
			return resp.None, errors.New("promotion canceled; nothing was changed")
		}
	} else if missing > o.maxLoss {
		return resp.None, fmt.Errorf("standby not promoted: %d seconds of writes may be missing, more than --accept-loss allows: %s", missing, reason)
	}
	return o.doOnMaster(ctx, p.environ, o.request("SINCE", since)...)
}
