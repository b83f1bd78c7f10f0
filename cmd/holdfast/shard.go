package main

import (
	"context"
	"errors"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sharding/shardctl"
	"github.com/holdfast/holdfast/store/slotmap"
)

func (p program) shardCommand() *cobra.Command {
	return commandGroup(&cobra.Command{
		Use:   "shard",
		Short: "Distribute keys across several clusters",
		Long: `Manage clusters that serve one keyspace as a Redis Cluster. The local node, or the
one that --server names, may belong to any shard. SHARD is a shard's ID, or HOST:PORT of
one of its nodes. Every command can be interrupted and run again.`,
		Example: `  holdfast shard init
  holdfast shard add 10.0.2.1:6379
  holdfast shard rebalance`,
	}, p.withShardTool(&cobra.Command{
		Use:     "init",
		Short:   "Make a cluster the first shard",
		Long:    "Assign all slots to the cluster, which keeps its keys. Its nodes need \"sharded yes\".",
		Example: "  holdfast shard init --server 10.0.1.1:6379",
	}, nil, withoutArgs((*shardctl.Tool).Init)), p.withShardTool(&cobra.Command{
		Use:   "add HOST:PORT",
		Short: "Add an empty cluster as a shard",
		Long: `Link the cluster of the node at HOST:PORT to all shards. It must be empty, and have the
same users, session policies and functions as the existing shards. It serves no slots
until some are moved to it.`,
		Example: "  holdfast shard add 10.0.2.1:6379 --server 10.0.1.1:6379",
	}, cobra.MatchAll(cobra.ExactArgs(1), hostPortArgs), withArg((*shardctl.Tool).Add)), p.withShardTool(&cobra.Command{
		Use:     "rebalance",
		Short:   "Distribute slots evenly across shards",
		Long:    "Migrate slots with their keys in batches, while applications keep running.",
		Example: "  holdfast shard rebalance --server 10.0.1.1:6379",
	}, nil, withoutArgs((*shardctl.Tool).Rebalance)), p.withShardTool(&cobra.Command{
		Use:     "move SLOTS SHARD",
		Short:   "Move slots to a shard",
		Long:    "Migrate the given slots with their keys, while applications keep running.",
		Example: "  holdfast shard move 0-999,5000 10.0.2.1:6379 --server 10.0.1.1:6379",
	}, cobra.ExactArgs(2), moveSlots), p.withShardTool(&cobra.Command{
		Use:     "remove SHARD",
		Short:   "Drain and remove a shard",
		Long:    "Move the shard's slots to the others. It keeps redirecting clients until it is stopped.",
		Example: "  holdfast shard remove 10.0.2.1:6379 --server 10.0.1.1:6379",
	}, cobra.ExactArgs(1), withArg((*shardctl.Tool).Remove)), p.withShardTool(&cobra.Command{
		Use:     "cancel",
		Short:   "Stop a move, rebalance or removal",
		Long:    "Abort the migration in progress. Slots that have already been moved stay where they are.",
		Example: "  holdfast shard cancel --server 10.0.1.1:6379",
	}, nil, withoutArgs((*shardctl.Tool).Cancel)), p.withShardTool(&cobra.Command{
		Use:     "status",
		Short:   "Show the shards and their slots",
		Long:    "Show all shards, migrations and problems. The exit code is 1 if there is a problem.",
		Example: "  holdfast shard status --server 10.0.1.1:6379",
	}, nil, withoutArgs(shardStatus)), p.shardApplyCommand(), p.shardRepairCommand())
}

func (p program) shardApplyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply [flags] COMMAND [ARG ...]",
		Short: "Change users, policies or functions on all shards",
		Long: `Execute ACL SETUSER, ACL DELUSER, SESSION POLICY SET or DEL, FUNCTION LOAD REPLACE,
FUNCTION DELETE or FUNCTION FLUSH on every shard. Flags must precede the command.`,
		Example: "  holdfast shard apply --server 10.0.1.1:6379 ACL DELUSER alice",
	}
	cmd.Flags().SetInterspersed(false) // ACL rules can start with a dash
	return p.withShardTool(cmd, func(_ *cobra.Command, args []string) error { return shardctl.CheckApply(args) }, (*shardctl.Tool).Apply)
}

func (p program) shardRepairCommand() *cobra.Command {
	var o shardctl.RepairOptions
	cmd := &cobra.Command{
		Use:   "repair [HOST:PORT ...]",
		Short: "Reassign slots after a restore, promotion or loss",
		Long: `Assign every slot to the shard that has its most recent keys. A shard that was restored,
recovered or promoted serves no slots until this command has run. Name one node of each
shard whose addresses have changed. Every shard must be available or declared lost.`,
		Example: `  holdfast shard repair --server 10.0.1.1:6379
  holdfast shard repair 10.1.2.1:6379 10.1.3.1:6379 --shards 3 --server 10.1.1.1:6379`,
	}
	cmd.Flags().StringSliceVar(&o.Lost, "lost", nil, "forget the shards with these `IDS`, whose nodes must stay stopped")
	cmd.Flags().IntVar(&o.Shards, "shards", 0, "expect `N` shards; required if all were restored or promoted")
	cmd.Flags().BoolVar(&o.AcceptLoss, "accept-loss", false, "also serve the slots whose keys are missing or stale")
	return p.withShardTool(cmd, hostPortArgs, func(t *shardctl.Tool, ctx context.Context, args []string) error {
		o.Addrs = args
		return t.Repair(ctx, o)
	})
}

func hostPortArgs(_ *cobra.Command, args []string) error {
	for _, arg := range args {
		if _, _, err := net.SplitHostPort(arg); err != nil {
			return errors.New("addresses must have the form HOST:PORT")
		}
	}
	return nil
}

// shardAction has the form of a method of shardctl.Tool.
type shardAction = func(*shardctl.Tool, context.Context, []string) error

func withoutArgs(run func(*shardctl.Tool, context.Context) error) shardAction {
	return func(t *shardctl.Tool, ctx context.Context, _ []string) error { return run(t, ctx) }
}

func withArg(run func(*shardctl.Tool, context.Context, string) error) shardAction {
	return func(t *shardctl.Tool, ctx context.Context, args []string) error { return run(t, ctx, args[0]) }
}

var moveSlots shardAction = func(t *shardctl.Tool, ctx context.Context, args []string) error {
	var slots slotmap.Set
	if err := slots.UnmarshalText([]byte(args[0])); err != nil {
		return usageError{err}
	}
	return t.Move(ctx, slots, args[1])
}

var shardStatus = func(t *shardctl.Tool, ctx context.Context) error {
	healthy, err := t.Status(ctx)
	if err == nil && !healthy {
		return exitError(exitFailed)
	}
	return err
}

// withShardTool sets run as the action of cmd. checkArgs is nil if the command takes no arguments.
func (p program) withShardTool(cmd *cobra.Command, checkArgs cobra.PositionalArgs, run shardAction) *cobra.Command {
	var s server
	s.attach(p, cmd, func(ctx context.Context) error {
		t := &shardctl.Tool{Server: s.addr, TLS: s.tls, Out: p.stdout, Dial: func(ctx context.Context, addr string) (shardctl.Conn, error) {
			node := s
			node.addr = addr
			return node.dial(ctx, p.environ)
		}}
		defer t.Close()
		switch err := run(t, ctx, cmd.Flags().Args()); {
		case err != nil && ctx.Err() != nil:
			return errors.New("interrupted; run the command again to continue")
		case respclient.IsReply(err):
			return errors.New(strings.NewReplacer("ERR ", "", "TRYAGAIN ", "").Replace(err.Error()))
		default:
			return err
		}
	})
	if checkArgs != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if err := checkArgs(cmd, args); err != nil {
				return usageError{err}
			}
			return nil
		}
	}
	return cmd
}
