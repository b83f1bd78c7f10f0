package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	askBound  = 5 * time.Second // for one node
	tryBound  = time.Second     // for each of the others
	watchTime = 2 * time.Second
	newScreen = "\x1b[H\x1b[2J"
)

func (p program) statusCommand() *cobra.Command {
	var s server
	var asJSON, watch bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show cluster health and the recommended action",
		Long: `Show the recommended action, the state of each node, and the most recent masters.
You can query any node, even one that has lost contact with the others.

Exit codes:
  0  the cluster is healthy
  1  the cluster needs attention
  2  there is no master, the master rejects writes, or the server does not respond`,
		Example: `  holdfast status --server 10.0.0.1:6379
  holdfast status --watch
  holdfast status --json --tls --cacert ca.crt --cert tls.crt --key tls.key`,
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print machine-readable JSON")
	cmd.Flags().BoolVar(&watch, "watch", false, "refresh every two seconds until interrupted")
	return s.attach(cmd, func(ctx context.Context) error {
		for {
			text, level := p.look(ctx, &s, asJSON)
			if watch && !asJSON {
				text = newScreen + text
			}
			fmt.Fprint(p.stdout, text)
			if !watch || !clock.Pause(ctx, watchTime) {
				return exitError(level)
			}
		}
	})
}

// look asks the server once and returns what to print.
func (p program) look(ctx context.Context, s *server, asJSON bool) (text string, level status.Level) {
	c, err := p.ask(ctx, s, askBound)
	note := ""
	switch {
	case err != nil:
		c = &status.Cluster{Verdict: status.Verdict{Level: status.NoService, Advice: s.addr + " does not say how the cluster is: " + err.Error()}}
		if _, known := errors.AsType[hinted](err); !known {
			c.Verdict.Advice = strings.TrimSuffix(c.Verdict.Advice, ".") + ". Ask another node: --server HOST:PORT."
		}
	case c.ID != "" && !c.Quorum:
		if other := p.elsewhere(ctx, s, c); other != nil {
			note = c.Seen + ", which you asked, has lost contact with the others.\n"
			c = other
		}
	}
	switch {
	case asJSON:
		line, err := json.Marshal(c)
		if err != nil {
			return err.Error(), status.NoService
		}
		return string(line) + "\n", c.Verdict.Level
	case err != nil:
		return c.Verdict.Advice + "\n", c.Verdict.Level
	}
	return note + c.Text(), c.Verdict.Level
}

// elsewhere asks the nodes that the server has lost. One of them may see a master. It returns nil if
// none does.
func (p program) elsewhere(ctx context.Context, s *server, c *status.Cluster) *status.Cluster {
	for i := range c.Nodes {
		if c.Nodes[i].Answers || c.Nodes[i].Address == "" {
			continue
		}
		other := *s
		other.addr = c.Nodes[i].Address
		if seen, err := p.ask(ctx, &other, tryBound); err == nil && seen.Master != "" && seen.ID == c.ID {
			return seen
		}
	}
	return nil
}

// ask asks one node.
func (p program) ask(ctx context.Context, s *server, bound time.Duration) (*status.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	conn, err := s.dial(ctx, p.environ)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	reply, err := conn.do(ctx, "RAFT", "STATUS", "JSON")
	if refused, ok := errors.AsType[resp.Error](err); ok && strings.HasPrefix(string(refused), "ERR ") {
		return nil, fmt.Errorf("it is no node of Holdfast: %w", refused)
	}
	if err != nil {
		return nil, err
	}
	c := new(status.Cluster)
	return c, json.Unmarshal(reply.Bytes(), c)
}
