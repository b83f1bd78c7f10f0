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
	statusTimeout     = 5 * time.Second // for querying the node named by --server
	peerStatusTimeout = time.Second     // for querying each of that node's peers
	watchInterval     = 2 * time.Second
	clearScreen       = "\x1b[H\x1b[2J"
)

func (p program) statusCommand() *cobra.Command {
	var s server
	var asJSON, watch bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show cluster health and any recommended action",
		Long: `Show the state of each node, recent master changes, and any recommended action.
You can query any node, even one that has lost contact with the others.

Exit codes:
  0  the cluster is healthy
  1  the cluster needs attention
  2  there is no master, the master rejects writes, a sharded deployment does not serve
     all slots, or the server does not respond`,
		Example: `  holdfast status
  holdfast status --server 10.0.0.1:6379
  holdfast status --watch
  holdfast status --server 10.0.0.1 --json --tls --cacert ca.crt --cert tls.crt --key tls.key`,
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print machine-readable JSON")
	cmd.Flags().BoolVar(&watch, "watch", false, "refresh every two seconds until interrupted")
	return s.attach(p, cmd, func(ctx context.Context) error {
		for {
			text, level := p.pollStatus(ctx, &s, asJSON)
			if watch && !asJSON {
				text = clearScreen + text
			}
			fmt.Fprint(p.stdout, text)
			if !watch || !clock.Sleep(ctx, watchInterval) {
				return exitError(level)
			}
		}
	})
}

// pollStatus queries the server once and returns the text to print.
func (p program) pollStatus(ctx context.Context, s *server, asJSON bool) (text string, level status.Level) {
	c, err := p.fetchStatus(ctx, s, statusTimeout)
	note := ""
	switch {
	case err != nil:
		c = &status.Cluster{Verdict: status.Verdict{Level: status.NoService, Advice: "Cannot get the cluster status from " + s.addr + ": " + err.Error()}}
		if _, known := errors.AsType[remedyError](err); !known {
			c.Verdict.Advice = strings.TrimSuffix(c.Verdict.Advice, ".") + ". Try another node with " + s.otherNodeFlags() + "."
		}
	case c.ID != "" && !c.Quorum:
		if other := p.statusFromPeers(ctx, s, c); other != nil {
			note = c.ReportedBy + " has lost contact with the other nodes; showing another node's view.\n"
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

// statusFromPeers queries the nodes that s cannot reach. It returns the status from the first one
// that reports a master, or nil if none does.
func (p program) statusFromPeers(ctx context.Context, s *server, c *status.Cluster) *status.Cluster {
	for i := range c.Nodes {
		if c.Nodes[i].Responding || c.Nodes[i].Address == "" {
			continue
		}
		other := *s
		other.addr = c.Nodes[i].Address
		if seen, err := p.fetchStatus(ctx, &other, peerStatusTimeout); err == nil && seen.Master != "" && seen.ID == c.ID {
			return seen
		}
	}
	return nil
}

func (p program) fetchStatus(ctx context.Context, s *server, timeout time.Duration) (*status.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := s.dial(ctx, p.environ)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	reply, err := conn.Do(ctx, "RAFT", "STATUS", "JSON")
	if replyErr, ok := errors.AsType[resp.Error](err); ok && strings.HasPrefix(string(replyErr), "ERR ") {
		return nil, fmt.Errorf("not a Holdfast node: %w", replyErr)
	}
	if err != nil {
		return nil, err
	}
	c := new(status.Cluster)
	return c, json.Unmarshal(reply.Bytes(), c)
}
