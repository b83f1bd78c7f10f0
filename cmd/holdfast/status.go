package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const statusUsage = `Usage:
  holdfast status [--server HOST:PORT] [--json] [--watch]

Says what to do about the cluster, in one sentence, and shows its nodes and the last masters. Any
node can be asked, also one that has lost the others.

  --json               print what programs can read
  --watch              print it again every two seconds, until you stop it

Exit codes: 0 all is well; 1 something is to be done; 2 there is no master, it refuses writes, or the
server does not answer.

`

const (
	askBound  = 5 * time.Second // for one node
	tryBound  = time.Second     // for each of the others
	watchTime = 2 * time.Second
	newScreen = "\x1b[H\x1b[2J"
)

// status says how a cluster is.
func (p program) status(ctx context.Context, args []string) int {
	var s server
	var asJSON, watch bool
	set := pflag.NewFlagSet("holdfast status", pflag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.BoolVar(&asJSON, "json", false, "")
	set.BoolVar(&watch, "watch", false, "")
	s.flags(set)
	err := set.Parse(args)
	if errors.Is(err, pflag.ErrHelp) {
		fmt.Fprint(p.stdout, statusUsage, serverUsage)
		return exitOK
	}
	if err == nil && set.NArg() > 0 {
		err = errors.New("there are only flags")
	}
	if err != nil {
		fmt.Fprintf(p.stderr, "holdfast: status: %v\nTry \"holdfast status --help\".\n", err)
		return exitUsage
	}
	for {
		text, level := p.look(ctx, &s, asJSON)
		if watch && !asJSON {
			text = newScreen + text
		}
		fmt.Fprint(p.stdout, text)
		if !watch || !clock.Pause(ctx, watchTime) {
			return int(level)
		}
	}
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
