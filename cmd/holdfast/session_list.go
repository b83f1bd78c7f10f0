package main

import (
	"context"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/session"
)

// lister implements "holdfast session list".
type lister struct {
	sessionClient
	sessions map[string][]resp.Value // by policy
}

func (p program) sessionListCommand() *cobra.Command {
	l := &lister{sessions: map[string][]resp.Value{}}
	return l.attach(p, &cobra.Command{
		Use:   "list --owner USER",
		Short: "List a user's sessions",
		Long: `List the oldest 1,000 sessions of a user under each policy, on all shards. An ID is a
digest of the session's key, and cannot be used to log in. The command works on any node,
and waits for a failover to finish. The exit code is 1 if a policy could not be searched.`,
		Example: `  holdfast session list --owner 42
  holdfast session list --owner ann@example.com --policy web`,
	}, l.list)
}

func (l *lister) list(ctx context.Context) error {
	tasks, err := l.run(ctx, func(ctx context.Context, task *policyTask) error {
		reply, err := l.do(ctx, "SESSION", "LIST", task.name, l.owner)
		l.sessions[task.name] = reply.Elems()
		return err
	})
	if err != nil {
		return err
	}

	found := l.printSessions(tasks)
	if !l.printNotes(tasks) {
		return exitError(exitFailed)
	}
	if !found {
		fmt.Fprintln(l.program.stderr, "This owner has no session.\n"+noSessionsAdvice)
	}
	return nil
}

// printSessions prints a table of the sessions, unless there are none.
func (l *lister) printSessions(tasks []*policyTask) (found bool) {
	table := tabwriter.NewWriter(l.program.stdout, 0, 0, 2, ' ', 0)
	for _, task := range tasks {
		for _, s := range l.sessions[task.name] {
			if !found {
				fmt.Fprintln(table, "POLICY\tID\tSINCE\tEXPIRES")
			}
			found = true

			since, expires := sessionTime(s.Field("since").Int64()), sessionTime(s.Field("expire-time").Int64())
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", task.name, s.Field("id").Bytes(), since, expires)
		}
	}
	_ = table.Flush() // as for all other output
	return found
}

// sessionTime formats a time in Unix milliseconds, which is negative for a key without a TTL.
func sessionTime(milli int64) string {
	if milli < 0 {
		return "never"
	}
	return time.UnixMilli(milli).UTC().Format(time.RFC3339)
}

// printNotes says what the table may lack, and reports whether every policy was searched.
func (l *lister) printNotes(tasks []*policyTask) (searched bool) {
	searched = true
	for _, task := range tasks {
		note := func(text any) { fmt.Fprintf(l.program.stderr, "%s: %v\n", task.name, text) }
		if err := task.problem(); err != nil {
			note(err)
			searched = false
		}
		if task.lacksOwner() {
			note(skippedPolicy)
			searched = false
		}
		if len(l.sessions[task.name]) == session.MaxBatch {
			note("only the oldest 1,000 sessions are listed")
		}
		if task.settings.Field("unreadable").Int64() > 0 {
			note(`some keys are unreadable, and may be sessions of this user; see "holdfast runbook session-owners-not-found"`)
		}
	}
	return searched
}
