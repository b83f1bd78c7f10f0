package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/ops/discover"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

func (p program) sessionCommand() *cobra.Command {
	return commandGroup(&cobra.Command{
		Use:     "session",
		Short:   "List or revoke a user's sessions, or find a session policy",
		Example: "  holdfast session revoke --owner 42\n  holdfast session discover --owner 42",
	}, p.sessionListCommand(), p.sessionRevokeCommand(), p.sessionDiscoverCommand())
}

func (p program) sessionDiscoverCommand() *cobra.Command {
	var s server
	o := discover.Options{Progress: func(keys int) { fmt.Fprintf(p.stderr, "Searched %d keys...\n", keys) }}
	cmd := &cobra.Command{
		Use:   "discover --owner USER",
		Short: "Propose session policies from a test user's sessions",
		Long: `Log in to the application as a test user, and then run this command. It searches the
master's strings and hashes for the user in every known format, and prints the candidate
policies, best first, each with the results of a dry run. It changes nothing, and prints
no values and no complete key names. The exit code is 1 if it finds no owner path.`,
		Example: `  holdfast session discover --owner 42
  holdfast session discover --owner ann@example.com --db 1 --server 10.0.0.1:6379`,
	}
	cmd.Flags().StringVar(&o.Owner, "owner", "", "the test `USER`'s ID or name, exactly as the application stores it")
	cmd.Flags().IntSliceVar(&o.Databases, "db", nil, "search only database `N` (default: all that have keys)")
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "the `PREFIX` of the session keys (default: derived from their names)")
	return s.attach(p, cmd, func(ctx context.Context) error {
		if o.Owner == "" {
			return usagef("--owner is required")
		}
		report, err := p.discoverSessions(ctx, &s, o)
		if err != nil {
			return err
		}
		fmt.Fprint(p.stdout, report.Text())
		if !report.Found() {
			return exitError(exitFailed)
		}
		return nil
	})
}

func (p program) discoverSessions(ctx context.Context, s *server, o discover.Options) (*discover.Report, error) {
	conn, err := s.dialMaster(ctx, p.environ)
	if err != nil {
		return nil, err
	}
	shards, err := newRouter(ctx, &writer{server: *s, environ: p.environ, known: []string{s.addr}, conn: conn})
	if err != nil {
		return nil, err
	}
	defer shards.close()
	var keys discover.Keyspace
	for _, w := range shards.writers {
		keys.Masters = append(keys.Masters, w.conn)
	}
	if shards.sharded() {
		keys.ShardOf = shards.shardOf
	}
	report, err := discover.Run(ctx, keys, o)
	if resp.Code(err) == "MOVED" {
		err = fmt.Errorf("a slot migration or failover interrupted the search; run the command again: %w", err)
	}
	return report, err
}
