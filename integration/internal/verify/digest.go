package verify

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
)

// digestDatabase keeps the random commands away from the keys of other workloads.
const digestDatabase = "9"

// digestWorkload checks P6 by running random commands on all data types.
type digestWorkload struct{}

func (digestWorkload) Run(ctx context.Context, e *Env) {
	d := dice.New(uint64(e.IntN(1 << 30)))
	master := &link{dial: e.Client(0).connect}
	defer master.close()
	for e.Pause(ctx) {
		command := digestCommand(d)
		r := master.send([]string{"SELECT", digestDatabase}, command)[1]
		e.Event(e.Name, fmt.Sprintf("%.40q -> %c", command, max(r.Type, ' ')))
		if r.Outcome == testkit.Done {
			e.Count("digest: commands executed")
		}
	}
}

// digestCommand returns a random command that affects only the selected database.
func digestCommand(d dice.Dice) []string {
	if d.IntN(100) == 0 {
		name, value := "large"+strconv.Itoa(d.IntN(2)), strconv.FormatUint(d.Uint64()|1<<63, 16)
		value = strings.Repeat(value, (10+d.IntN(91))<<10/len(value))
		if d.IntN(2) == 0 {
			return []string{"HSET", "large", name, value}
		}
		return []string{"SET", name, value}
	}
	crossesDatabases := func(arg string) bool {
		return slices.Contains([]string{"SELECT", "SWAPDB", "FLUSHDB", "MOVE", "DB"}, strings.ToUpper(arg))
	}
	for {
		if command := d.Command(); !slices.ContainsFunc(command, crossesDatabases) {
			return command
		}
	}
}

func (digestWorkload) Check(e *Env) { CompareDigests(e) }

// CompareDigests waits until all nodes have applied the same log index and have the same digest,
// and reports a violation of P6 if they never do. The cluster must be healthy and nearly idle.
func CompareDigests(e *Env) {
	if e.settle("P6", func() error { return compareNodeStates(e) }) {
		e.Count("digest: comparisons")
	}
}

func compareNodeStates(e *Env) error {
	var states []nodeDigest
	for _, n := range e.Nodes() {
		l := e.linkTo(n.Data)
		r := l.send([]string{"INFO", "raft"}, []string{"RAFT", "DIGEST"})
		l.close()
		info := testkit.ParseInfo(string(r[0].Text))
		if info["raft_digest"] == "" {
			return fmt.Errorf("cannot read the digest of %s: %v", n.ID, r[0].Reply)
		}
		verdict := string(r[1].Map()["verdict"].Text)
		states = append(states, nodeDigest{n.ID, info["raft_applied_index"], info["raft_digest"], verdict})
	}
	return checkDigests(states)
}

// nodeDigest is a node's current digest and its verdict on the last checkpoint.
type nodeDigest struct{ node, index, digest, verdict string }

func (d nodeDigest) String() string {
	return fmt.Sprintf("%s has %s at index %s;", d.node, d.digest, d.index)
}

// checkDigests returns an error unless the nodes are known to be identical.
func checkDigests(states []nodeDigest) error {
	for _, s := range states {
		switch {
		case s.verdict == "differ":
			return fmt.Errorf("%s found a digest mismatch at its last checkpoint", s.node)
		case s.index != states[0].index:
			return fmt.Errorf("the nodes have not reached the same log index: %v", states)
		case s.digest != states[0].digest:
			return fmt.Errorf("the digests differ: %v", states)
		}
	}
	return nil
}
