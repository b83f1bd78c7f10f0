package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	// A change is attempted several times, because a failover or autopilot can interfere with it.
	scaleAttempts = 8
	scalePause    = time.Second
	scaleTimeout  = time.Minute // for one attempt
)

// scaling is a request to change the size of a cluster.
type scaling struct {
	voters int
	remove []string // node IDs, which need not be members
}

func (p program) scaleCommand() *cobra.Command {
	var (
		s           server
		want        scaling
		ifReachable bool
	)
	cmd := &cobra.Command{
		Use:   "scale VOTERS",
		Short: "Set the expected number of voters and remove surplus nodes",
		Long: `Set expected-voters to VOTERS, and then remove the nodes listed in --remove, ignoring any
that are not members. Nodes are removed only if at least VOTERS voters remain and all of
them are healthy. New nodes join automatically. It is safe to interrupt and rerun the command.`,
		Example: `  holdfast scale 5
  holdfast scale 3 --remove n4,n5`,
	}
	cmd.Flags().StringSliceVar(&want.remove, "remove", nil, "remove the nodes with these `IDS`")
	cmd.Flags().BoolVar(&ifReachable, "if-reachable", false, "succeed without a change if the server cannot be queried")
	s.attach(p, cmd, func(ctx context.Context) error {
		c, err := p.fetchStatus(ctx, &s, statusTimeout)
		if err != nil && ifReachable {
			fmt.Fprintf(p.stdout, "Nothing was changed, because %s cannot be queried: %v\n", s.addr, err)
			return nil
		}
		if err != nil {
			return err
		}
		return p.scale(ctx, &s, want, c.Settings.ExpectedVoters)
	})
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if len(args) == 1 {
			want.voters, _ = strconv.Atoi(args[0])
		}
		if want.voters < 1 {
			return usagef("expected one argument, a positive number of voters")
		}
		return nil
	}
	return cmd
}

// scale changes the size of a cluster that expects the given number of voters. If it fails, it
// restores that number, because autopilot would otherwise remove whichever voters fail next.
func (p program) scale(ctx context.Context, s *server, want scaling, expected int) error {
	err := p.tryScale(ctx, s, want)
	for attempt := 1; err != nil && attempt < scaleAttempts && clock.Sleep(ctx, scalePause); attempt++ {
		err = p.tryScale(ctx, s, want)
	}
	if err == nil {
		fmt.Fprintf(p.stdout, "The cluster expects %d voters.\n", want.voters)
	} else if undo := p.tryScale(ctx, s, scaling{voters: expected}); undo != nil {
		return fmt.Errorf("%w; expected-voters may have changed from %d", err, expected)
	}
	return err
}

// tryScale makes the changes that are still missing. If there are none, it needs no master.
func (p program) tryScale(ctx context.Context, s *server, want scaling) error {
	ctx, cancel := context.WithTimeout(ctx, scaleTimeout)
	defer cancel()
	c, err := p.fetchStatus(ctx, s, statusTimeout)
	if err != nil {
		return err
	}
	surplus, err := want.surplus(c)
	if err != nil {
		return err
	}
	if c.Settings.ExpectedVoters != want.voters {
		if _, err := s.doOnMaster(ctx, p.environ, "CONFIG", "SET", "expected-voters", strconv.Itoa(want.voters)); err != nil {
			return fmt.Errorf("set expected-voters: %w", err)
		}
	}
	for _, id := range surplus {
		if _, err := s.doOnMaster(ctx, p.environ, "RAFT", "REMOVE", id); err != nil {
			return fmt.Errorf("remove %s: %w", id, err)
		}
		fmt.Fprintf(p.stdout, "Removed %s.\n", id)
	}
	return nil
}

// surplus returns the members to remove, or an error if the cluster cannot spare them. A majority
// of healthy voters would not be enough, because once expected-voters has been lowered, autopilot
// would remove a dead voter that is meant to stay.
func (want scaling) surplus(c *status.Cluster) (ids []string, err error) {
	var voters int
	var last []string // the node that was queried, which is needed to find the master
	for i := range c.Nodes {
		switch n := &c.Nodes[i]; {
		case slices.Contains(want.remove, n.ID) && n.ID == c.ReportedBy:
			last = append(last, n.ID)
		case slices.Contains(want.remove, n.ID):
			ids = append(ids, n.ID)
		case (n.Votes || !n.ReadReplica) && n.Responding && n.Ready && !n.Unchecked:
			voters++ // a spare takes the seat of a removed voter
		case n.Votes:
			err = fmt.Errorf("refusing to remove nodes while %s is not healthy; repair that node first", n.ID)
		}
	}
	switch ids = append(ids, last...); {
	case c.ID == "":
		return nil, errors.New(c.ReportedBy + " is not a member of a cluster")
	case len(ids) == 0:
		return nil, nil
	case err == nil && voters < want.voters:
		err = fmt.Errorf("refusing to remove nodes, because only %d of %d voters would remain", voters, want.voters)
	}
	return ids, err
}
