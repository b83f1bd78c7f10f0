package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	sessionTimeout = 30 * time.Second // the default of --timeout
	// sessionRequestTimeout exceeds the time that a node waits for a master or for other shards.
	sessionRequestTimeout = 5 * time.Second
	sessionRetryInterval  = 250 * time.Millisecond
)

// sessionClient executes a command about one owner's sessions, once for each session policy.
//
// It prefers the node that the operator has named, which may be the only reachable one, as through
// a port forward. That node usually forwards the command to the master, or to all shards. The
// client moves on to other nodes only if the node refuses or fails.
type sessionClient struct {
	program program
	server  server
	owner   string
	policy  string // "" for all policies
	timeout time.Duration

	nodes    []string         // the addresses to try, starting with the current one
	conn     *connection      // to nodes[0]; nil while disconnected
	failures map[string]error // the last failure at each address
}

// attach adds the flags that select the sessions and the server to cmd, and sets run as its action.
func (c *sessionClient) attach(p program, cmd *cobra.Command, run func(ctx context.Context) error) *cobra.Command {
	c.program = p
	cmd.Flags().StringVar(&c.owner, "owner", "", "the `USER`'s ID or name, exactly as the application stores it")
	cmd.Flags().Var(targetFlag{&c.policy}, "policy", "cover only the session policy `NAME` (default: all)")
	cmd.Flags().DurationVar(&c.timeout, "timeout", sessionTimeout, "keep trying for `DURATION`, as during a failover")

	return c.server.attach(p, cmd, func(ctx context.Context) error {
		switch {
		case c.owner == "":
			return usagef("--owner is required")
		case c.timeout <= 0:
			return usagef("--timeout must be positive")
		}
		return run(ctx)
	})
}

// policyTask tracks the command's progress on one policy.
type policyTask struct {
	name string
	// settings is the policy's entry in SESSION POLICY LIST. It is empty if that is unavailable.
	settings resp.Value
	done     bool
	err      error // why the last attempt failed
}

// finalError is a failure that no retry would change.
type finalError struct{ error }

func finalf(format string, args ...any) error { return finalError{fmt.Errorf(format, args...)} }

// pendingError is a failure of one policy that a retry may resolve.
type pendingError struct{ error }

func pendingf(format string, args ...any) error { return pendingError{fmt.Errorf(format, args...)} }

// isPending reports whether the node works, but the command cannot complete yet.
func isPending(err error) bool {
	_, pending := errors.AsType[pendingError](err)
	return pending || resp.Code(err) == "TRYAGAIN" || resp.Code(err) == "INCOMPLETE"
}

// isFinal reports whether err would recur at any time and on any node.
func isFinal(err error) bool {
	if _, final := errors.AsType[finalError](err); final {
		return true
	}
	if resp.Code(err) == "READONLY" { // only a replica uses the standard message
		return !strings.HasPrefix(err.Error(), string(resp.ErrReadOnly))
	}
	return resp.IsPermanent(err) && !isPending(err) && resp.Code(err) != "MOVED"
}

// policyAction executes the command for one policy. It is called again after a failure, so it must
// be safe to repeat.
type policyAction func(ctx context.Context, task *policyTask) error

// run calls action for each policy until it succeeds, fails permanently or the timeout expires. It
// returns the outcome for each policy that it has found. The error is a failure that is not
// specific to one of them.
func (c *sessionClient) run(ctx context.Context, action policyAction) (tasks []*policyTask, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	defer c.disconnect()

	// A wrong address or password is reported at once.
	c.nodes, c.failures = []string{c.server.addr}, map[string]error{}
	err = c.connect(ctx)
	if err != nil && (resp.Code(err) == "" || isFinal(err)) {
		return nil, err
	}

	for attempt := 0; ; attempt++ {
		tasks, err = c.attempt(ctx, tasks, action)
		switch {
		case isFinal(err):
			return tasks, err
		case err != nil:
			c.switchNode(ctx, err)
		case !slices.ContainsFunc(tasks, func(t *policyTask) bool { return !t.done }):
			return tasks, nil
		}

		if attempt == 2 { // a redirection alone is not worth a message
			fmt.Fprintf(c.program.stderr, "Not finished yet; retrying for up to %v...\n", c.timeout)
		}
		if clock.Sleep(ctx, sessionRetryInterval) && ctx.Err() == nil {
			continue
		}
		if err != nil {
			err = c.explainFailures()
		}
		return tasks, err
	}
}

// attempt tries each unfinished task once, and returns tasks with any new ones added. It stops at
// an error that concerns the node rather than a policy.
func (c *sessionClient) attempt(ctx context.Context, tasks []*policyTask, action policyAction) ([]*policyTask, error) {
	if err := c.connect(ctx); err != nil {
		return tasks, err
	}
	tasks, err := c.updateTasks(ctx, tasks)
	if err != nil {
		return tasks, err
	}

	for _, task := range tasks {
		if task.done {
			continue
		}
		err := action(ctx, task)
		if err != nil && !isFinal(err) && !isPending(err) {
			return tasks, err
		}
		task.err, task.done = err, !isPending(err)
	}
	return tasks, c.checkShardsAgree(ctx)
}

// checkShardsAgree returns an error if the command must cover all policies, but another shard may
// have one that this shard lacks.
func (c *sessionClient) checkShardsAgree(ctx context.Context) error {
	if c.policy != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sessionRequestTimeout)
	defer cancel()

	info, err := c.conn.shardInfo(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("cannot compare the shards' session policies, so name one with --policy: %w", err)
	case info != nil && info.Status.PoliciesDiffer:
		return finalf(`the shards have different session policies; see "holdfast runbook shards-differ", and then repeat this command`)
	}
	return nil
}

// updateTasks adds a task for each selected policy that has none, and refreshes the settings.
func (c *sessionClient) updateTasks(ctx context.Context, tasks []*policyTask) ([]*policyTask, error) {
	reply, err := c.do(ctx, "SESSION", "POLICY", "LIST")
	switch {
	case err == nil:
	case !isFinal(err) || resp.Code(err) == "NOAUTH":
		return tasks, err
	case c.policy == "":
		return tasks, finalf("cannot list the session policies, so name one with --policy: %w", err)
	case len(tasks) == 0: // an application's user may revoke sessions, but not list policies
		return []*policyTask{{name: c.policy}}, nil
	default:
		return tasks, nil
	}

	var names []string
	for _, settings := range reply.Elems() {
		name := string(settings.Field("name").Bytes())
		names = append(names, name)
		if c.policy != "" && c.policy != name {
			continue
		}

		i := slices.IndexFunc(tasks, func(t *policyTask) bool { return t.name == name })
		if i < 0 {
			i, tasks = len(tasks), append(tasks, &policyTask{name: name})
		}
		tasks[i].settings = settings
		tasks[i].done = tasks[i].done || tasks[i].lacksOwner()
	}
	return tasks, c.checkSelection(tasks, names)
}

// lacksOwner reports whether the policy is known to have no OWNER, in which case it is skipped.
func (t *policyTask) lacksOwner() bool {
	return t.settings.Len() > 0 && t.settings.Field("owner").Len() == 0
}

// checkSelection returns an error unless one of the selected policies can find an owner's sessions.
// names lists all of the cluster's policies.
func (c *sessionClient) checkSelection(tasks []*policyTask, names []string) error {
	const remedy = `run "holdfast session discover" to find a policy, set it, and repeat this command`
	switch {
	case len(names) == 0:
		return finalf("the cluster has no session policy, so it cannot tell whose sessions it holds; %s", remedy)
	case len(tasks) == 0:
		return finalf("--policy does not match any session policy; the cluster has: %s", strings.Join(names, ", "))
	case !slices.ContainsFunc(tasks, func(t *policyTask) bool { return !t.lacksOwner() }):
		return finalf("a session policy without an OWNER cannot tell whose sessions it holds; %s", remedy)
	}
	return nil
}

func (c *sessionClient) do(ctx context.Context, args ...string) (resp.Value, error) {
	ctx, cancel := context.WithTimeout(ctx, sessionRequestTimeout)
	defer cancel()
	return c.conn.Do(ctx, args...)
}

// connect connects to the current node unless it is connected already, and learns of other nodes.
func (c *sessionClient) connect(ctx context.Context) error {
	if c.conn != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	node := c.server
	node.addr = c.nodes[0]
	conn, err := node.dial(ctx, c.program.environ)
	if err != nil {
		return err
	}

	role, err := conn.role(ctx)
	switch {
	case resp.Code(err) == "NOPERM": // the node can serve the user nevertheless
		err = nil
	case role.phase != "" && role.phase != "resuming":
		err = finalf(`this cluster is not the primary (its phase is %s), so run the command on the primary; `+
			`"holdfast status" shows its address`, role.phase)
	}
	if err != nil {
		_ = conn.Close() // the first error takes precedence
		return err
	}

	c.conn = conn
	for _, addr := range role.others {
		c.addNode(addr)
	}
	return nil
}

func (c *sessionClient) addNode(addr string) {
	if !slices.Contains(c.nodes, addr) {
		c.nodes = append(c.nodes, addr)
	}
}

func (c *sessionClient) disconnect() {
	if c.conn != nil {
		_ = c.conn.Close() // no reply is outstanding
		c.conn = nil
	}
}

// switchNode makes the next node the current one, after the current one has failed with err.
func (c *sessionClient) switchNode(ctx context.Context, err error) {
	c.disconnect()

	// The node's previous failure is more informative than the timeout.
	current := c.nodes[0]
	if ctx.Err() == nil || c.failures[current] == nil {
		c.failures[current] = err
	}

	if resp.Code(err) == "MOVED" {
		words := strings.Fields(err.Error())
		c.addNode(words[len(words)-1])
	}
	c.nodes = append(c.nodes[1:], current)
}

// explainFailures returns the error for a timeout during which no node completed the command.
func (c *sessionClient) explainFailures() error {
	var text strings.Builder
	remedy := `Run "holdfast status", or name another node with --server.`
	for _, addr := range c.nodes {
		err := c.failures[addr]
		if err == nil {
			continue
		}
		fmt.Fprintf(&text, "  %s: %v\n", addr, err)
		if code := resp.Code(err); code == "READONLY" || code == "MOVED" {
			remedy = "A replica refused to forward the command, and its master is not reachable from here. " +
				`Run the command on a node's host, or in a pod with "kubectl exec".`
		}
	}
	return fmt.Errorf("no node completed the command within %v:\n%s%s", c.timeout, &text, remedy)
}

// problem returns why the task did not succeed, or nil if it did or was skipped.
func (t *policyTask) problem() error {
	switch code := resp.Code(t.err); {
	case t.err == nil && !t.done:
		return errors.New("not finished")
	case code == "NOPERM":
		return fmt.Errorf("%w; the ACL user needs +session|list, +session|revoke and access to all keys with the policy's prefix", t.err)
	case code == "TRYAGAIN":
		return fmt.Errorf("%w; repeat this command, and free some memory if the cluster is full", t.err)
	case code == "INCOMPLETE":
		return fmt.Errorf(`%w; run "holdfast shard status"`, t.err)
	}
	return t.err
}

const skippedPolicy = "skipped, because the policy has no OWNER and cannot tell whose sessions it holds"

const noSessionsAdvice = `If you expected one, check that --owner is the ID or name exactly as the application stores it.
"holdfast session discover --owner USER" shows whether any key contains that text.`
