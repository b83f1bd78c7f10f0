package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/session"
)

// revoker implements "holdfast session revoke".
type revoker struct {
	sessionClient
	block time.Duration

	// ended counts the sessions by policy. It has an entry for each policy that has acknowledged a
	// revocation, and misses the sessions of a revocation whose reply was lost.
	ended map[string]int64
}

func (p program) sessionRevokeCommand() *cobra.Command {
	r := &revoker{ended: map[string]int64{}}
	cmd := &cobra.Command{
		Use:   "revoke --owner USER",
		Short: "Log a user out everywhere",
		Long: `End all sessions of a user, on all shards, and discard the user's new logins for the
duration of --block. The command works on any node, waits for a failover to finish, and
is safe to repeat.

The exit code is 0 only if the user certainly has no session left, and no request in
flight can restore one. Otherwise, the output says what to do. A mistyped --owner has
no sessions and also exits with 0, so check the number of sessions ended.`,
		Example: `  holdfast session revoke --owner 42
  holdfast session revoke --owner ann@example.com --policy web --block 24h
  holdfast session revoke --owner 42 --block 0`,
	}
	r.attach(p, cmd, r.revoke)
	cmd.Flags().DurationVar(&r.block, "block", time.Hour, "discard new logins for `DURATION`; 0 lifts a block")
	return cmd
}

func (r *revoker) revoke(ctx context.Context) error {
	if r.block < 0 || r.block > session.MaxSeconds*time.Second || r.block%time.Second != 0 {
		return usagef("--block must be a whole number of seconds, from 0 to ten years")
	}

	started := time.UnixMilli(clock.System{}.WallMilli())
	tasks, err := r.run(ctx, r.revokeAll)
	certain := r.printPolicies(tasks) && err == nil

	switch {
	case len(r.ended) == 0:
	case r.block == 0:
		fmt.Fprintln(r.program.stdout, "Logins are not blocked.")
	default:
		until := started.Add(r.block).UTC().Format(time.RFC3339)
		fmt.Fprintf(r.program.stdout, "Logins are blocked until at least %s. To lift the block, repeat the command with --block 0.\n", until)
	}

	switch {
	case err != nil:
		return fmt.Errorf("THE USER MAY STILL BE LOGGED IN: %w", err)
	case !certain:
		fmt.Fprintln(r.program.stdout, "THE USER MAY STILL BE LOGGED IN, for the reasons above.")
		return exitError(exitFailed)
	case r.totalEnded() == 0:
		fmt.Fprintln(r.program.stdout, "NO SESSION WAS ENDED, because this owner has none.\n"+noSessionsAdvice)
	default:
		policies := slices.Sorted(maps.Keys(r.ended))
		fmt.Fprintf(r.program.stdout, "The user is logged out of: %s\n", strings.Join(policies, ", "))
	}
	return nil
}

func (r *revoker) totalEnded() (total int64) {
	for _, n := range r.ended {
		total += n
	}
	return total
}

// printPolicies prints the outcome for each policy, and reports whether all of them succeeded.
func (r *revoker) printPolicies(tasks []*policyTask) (certain bool) {
	certain = true
	for _, task := range tasks {
		if ended, revoked := r.ended[task.name]; revoked {
			fmt.Fprintf(r.program.stdout, "%s: sessions ended: %d\n", task.name, ended)
		}
		if task.lacksOwner() {
			fmt.Fprintf(r.program.stdout, "%s: NOT CERTAIN: %s; to leave it out, name another policy with --policy\n", task.name, skippedPolicy)
			certain = false
		}
		if err := task.problem(); err != nil {
			fmt.Fprintf(r.program.stdout, "%s: NOT CERTAIN: %v\n", task.name, err)
			certain = false
		}
	}
	return certain
}

// revokeAll ends the owner's sessions under one policy, and returns nil if the logout is certain.
func (r *revoker) revokeAll(ctx context.Context, task *policyTask) error {
	seconds := strconv.FormatInt(int64(r.block/time.Second), 10)
	for {
		result, err := r.do(ctx, "SESSION", "REVOKE", task.name, r.owner, "BLOCK", seconds)
		if err != nil {
			return err
		}

		r.ended[task.name] += result.Field("ended").Int64()
		switch remaining := result.Field("remaining").Int64(); {
		case remaining > 0:
			task.err = pendingf("sessions remaining: %d; repeat this command", remaining)
		case result.Field("certain").Int64() == 1:
			return nil
		default:
			return explainUncertainty(result, task.settings, r.block)
		}
	}
}

// explainUncertainty returns why a revocation that has left no session is not certain. policy is
// empty if the policy's settings are unavailable. They are one shard's, whereas result covers all.
func explainUncertainty(result, policy resp.Value, block time.Duration) error {
	const (
		day     = session.RevocationSeconds * time.Second
		restore = "a request in flight can restore a session once the block ends; repeat this command with --block 24h"
	)
	unreadable := result.Field("unreadable").Int64()
	state := string(policy.Field("state").Bytes())

	switch {
	case unreadable > 0:
		return finalf(`unreadable keys: %d, any of which may be a session of this user; see "holdfast runbook session-owners-not-found"`,
			unreadable)
	case result.Field("certain").Kind() == resp.KindNull:
		return finalf("the cluster is below apply level 2 and cannot confirm a logout; finish upgrading all nodes, and repeat this command")
	case policy.Len() == 0:
	case state != "ready":
		return pendingf("the policy's state is still %s; repeat this command", state)
	case block >= day: // makes up for missing tombstones
	case policy.Field("tombstone").Int64() == 0:
		return finalf("the policy has TOMBSTONE 0, so %s", restore)
	case policy.Field("dropped").Int64() > 0:
		return finalf("tombstones were dropped to save memory, so %s", restore)
	}

	if block >= day {
		return pendingf("the policy is not ready on every shard; repeat this command")
	}
	return pendingf("the policy lacks some tombstones, as after a flush, or is not ready on every shard, so %s", restore)
}
