// Package crashloop handles requests that crash the process every time they are applied. It pauses
// the node before such a request and implements RAFT SKIP. See docs/adr/0053-fatal-requests.md.
package crashloop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/consensus/applyguard"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
)

const (
	// A node retries a fatal request after firstPause, because the crashes may have had another
	// cause. The pause grows to maxPause, which gives an operator time for RAFT SKIP.
	firstPause = 2 * time.Second
	maxPause   = 5 * time.Minute

	skipKind     = "skip"          // connection kind for RAFT SKIP requests
	skipTimeout  = 5 * time.Second // limit for one round of requests
	maxSkipBytes = 4 << 10         // maximum size of a request or response
)

// Handler connects an applyguard.Guard to the state machine and to the other nodes.
type Handler struct {
	*applyguard.Guard // nil until Open

	raft   *raftnode.Node
	lookup func(name string) *command.Spec
	log    *slog.Logger
	stop   func(err error) // stops the node
}

var (
	_ raftfsm.Guard  = (*Handler)(nil)
	_ peernet.Gossip = (*Handler)(nil)
)

// New returns a Handler that must be opened before use. stop is called if the node cannot continue.
func New(lookup func(name string) *command.Spec, log *slog.Logger, stop func(error)) *Handler {
	return &Handler{lookup: lookup, log: log, stop: stop}
}

// Open opens the guard in dir, which must be the given node's locked data directory, or "" if the
// node is ephemeral.
func (h *Handler) Open(node *raftnode.Node, dir string) (err error) {
	h.raft = node
	if h.Guard, err = openGuard(node, dir); err != nil {
		return err
	}
	return node.Handle(skipKind, h.serve)
}

func openGuard(node *raftnode.Node, dir string) (*applyguard.Guard, error) {
	if dir == "" {
		return applyguard.OpenMemory()
	}
	if node.View().Cluster == "" { // the node has no cluster, so any record is from a former one
		if err := applyguard.Remove(dir); err != nil {
			return nil, err
		}
	}
	backoff := applyguard.Backoff{First: firstPause, Max: maxPause}
	if longPause {
		backoff.First = maxPause
	}
	return applyguard.Open(dir, backoff)
}

// Run transfers leadership away while this node is paused, so that it does not block the cluster.
// When ctx is canceled, Run ends the pause, because Raft cannot shut down while the state machine
// is blocked.
func (h *Handler) Run(ctx context.Context) error {
	for clock.Sleep(ctx, time.Second) {
		if r, paused := h.Paused(); paused {
			h.transferLeadership(ctx, r)
		}
	}
	h.Stop()
	return nil
}

// transferLeadership hands leadership to a node that has applied the request, if there is one. A
// paused node can win an election but cannot serve as master.
func (h *Handler) transferLeadership(ctx context.Context, r applyguard.Request) {
	v := h.raft.View()
	for _, id := range v.Voters {
		if p := v.Peer(id); v.Local.RaftLeader && p != nil && p.Contact && p.Applied >= r.Index() {
			limited, cancel := context.WithTimeout(ctx, skipTimeout)
			err := h.raft.Transfer(limited, id)
			cancel()
			if err == nil {
				return
			}
			h.log.Warn("failed to transfer leadership away from this paused node", "to", id, "err", err)
		}
	}
}

// SnapshotTaken syncs the apply marker, because entries in a snapshot can no longer be skipped.
func (h *Handler) SnapshotTaken() {
	if err := h.Sync(); err != nil {
		h.log.Warn("failed to sync the apply marker", "err", err)
	}
}

// Admit pauses if the entry contains a fatal request. It returns the entry's data with any skipped
// requests marked.
func (h *Handler) Admit(l *raft.Log) ([]byte, error) {
	skipped, err := h.Guard.Admit(l.Term, l.Index, func(r applyguard.Request, retryIn time.Duration) bool {
		return h.report(l, r, retryIn)
	})
	if err != nil {
		return nil, err
	}
	data, err := raftfsm.MarkSkipped(h.lookup, l.Data, skipped)
	if err != nil {
		h.stop(fmt.Errorf("log entry %d: %w", l.Index, err))
	}
	return data, err
}

// report logs a request on which this node has crashed twice and reports whether it can be skipped.
func (h *Handler) report(l *raft.Log, r applyguard.Request, retryIn time.Duration) bool {
	at, _ := raftfsm.EntryTime(l.Data) // cannot fail, because the entry has been decoded before
	info, ok := raftfsm.DescribeRequest(h.lookup, l.Data, r.Unit())
	if !ok {
		h.log.Error("node crashed twice on the same internal operation; retrying",
			"index", l.Index, "entry_time", clock.FormatMilli(at))
		return false
	}
	h.log.Error("node crashed twice on the same request and has paused to avoid applying it again; "+
		"see holdfast runbook crash-loop",
		"request", r.String(), "index", l.Index, "cmd", info.Command, "user", info.User,
		"entry_time", clock.FormatMilli(at), "retry_in", retryIn)
	return true
}

// PausedBefore returns the ID of the request before which the node is paused, or "".
func (h *Handler) PausedBefore() string {
	if r, paused := h.Paused(); paused {
		return r.String()
	}
	return ""
}

// Local returns the skip decisions that this node gossips to its peers.
func (h *Handler) Local() []byte { return h.Decisions() }

// Merge stores another node's skip decisions. It stops this node if the node has already applied
// one of the skipped requests.
func (h *Handler) Merge(remote []byte) (changed bool, err error) {
	for _, r := range applyguard.ParseDecisions(remote) {
		added, err := h.decide(r)
		if errors.Is(err, applyguard.ErrApplied) {
			h.stop(fmt.Errorf("%w, which the cluster has skipped: "+
				"empty this node's data directory and restart it", err))
		}
		if err != nil {
			return changed, err
		}
		changed = changed || added
	}
	return changed, nil
}

func (h *Handler) decide(r applyguard.Request) (added bool, err error) {
	if added, err = h.Skip(r); added {
		h.log.Warn("request will be skipped on all nodes", "request", r.String())
	}
	return added, err
}

// skipRequest asks a node to agree to skip a request. See applyguard.Guard.Prepare.
type skipRequest struct {
	Request applyguard.Request
	Pin     bool
}

type skipResponse struct {
	Applied bool   // the node has applied the request
	Refusal string // why the node disagrees; "" if it agrees
}

// SkipRequest implements RAFT SKIP. Every member must agree, except those that the operator has
// declared down. The first round changes nothing, so a refusal leaves no node pinned.
func (h *Handler) SkipRequest(ctx context.Context, id string, down []string) error {
	r, err := applyguard.ParseRequest(id)
	if err != nil {
		return err
	}
	v := h.raft.View()
	if err := checkDown(&v, down); err != nil {
		return err
	}
	if err := h.round(ctx, &v, skipRequest{r, false}, down); err != nil {
		return fmt.Errorf("request not skipped: %w", err)
	}
	if err = h.round(ctx, &v, skipRequest{r, true}, down); err == nil {
		_, err = h.decide(r)
	}
	if err != nil {
		return fmt.Errorf("nodes will stay paused until RAFT SKIP succeeds: %w", err)
	}
	// The handshake of each new connection carries the decision.
	if err := h.round(ctx, &v, skipRequest{r, false}, down); err != nil {
		h.log.Warn("some nodes will learn of the skipped request when they reconnect", "err", err)
	}
	return nil
}

// checkDown verifies that the nodes declared down are members other than this node and that the
// remaining voters form a quorum.
func checkDown(v *raftnode.View, down []string) error {
	for _, id := range down {
		member := slices.ContainsFunc(v.Members, func(m roster.Member) bool { return m.ID == id })
		if !member || id == v.Self {
			return fmt.Errorf("WITHOUT requires the IDs of other members, but %.64q is not another member", id)
		}
	}
	remaining := slices.DeleteFunc(slices.Clone(v.Voters), func(id string) bool { return slices.Contains(down, id) })
	if len(remaining) <= len(v.Voters)/2 {
		return errors.New("request not skipped: a majority of the voters must agree, but WITHOUT excludes too many")
	}
	return nil
}

// round sends q to all members in parallel. Members that are declared down need not respond, but
// the round still fails if one of them reports that it has applied the request.
func (h *Handler) round(
	ctx context.Context, v *raftnode.View, q skipRequest, down []string,
) error {
	ctx, cancel := context.WithTimeout(ctx, skipTimeout)
	defer cancel()
	responses := make([]skipResponse, len(v.Members))
	var wg sync.WaitGroup
	for i, m := range v.Members {
		wg.Go(func() {
			if m.ID == v.Self {
				responses[i] = h.respond(q)
			} else if h.call(ctx, m.ID, q, &responses[i]) != nil {
				responses[i].Refusal = "is not responding: start that node or add WITHOUT " + m.ID
			}
		})
	}
	wg.Wait()
	var refusals []string
	for i, m := range v.Members {
		switch a := responses[i]; {
		case a.Applied:
			return fmt.Errorf("%s has already applied the request, so it cannot be skipped: see holdfast runbook crash-loop", m.ID)
		case a.Refusal != "" && !slices.Contains(down, m.ID):
			refusals = append(refusals, m.ID+" "+a.Refusal)
		}
	}
	if len(refusals) > 0 {
		return errors.New(strings.Join(refusals, "; "))
	}
	return nil
}

func (h *Handler) call(ctx context.Context, id string, q skipRequest, a *skipResponse) error {
	conn, err := h.raft.Dial(ctx, id, skipKind)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := json.NewEncoder(conn).Encode(q); err != nil {
		return err
	}
	return json.NewDecoder(io.LimitReader(conn, maxSkipBytes)).Decode(a)
}

func (h *Handler) serve(conn net.Conn, _ string) {
	defer time.AfterFunc(skipTimeout, func() { _ = conn.Close() }).Stop()
	var q skipRequest
	if json.NewDecoder(io.LimitReader(conn, maxSkipBytes)).Decode(&q) == nil {
		// If this fails, the peer reports the missing response.
		_ = json.NewEncoder(conn).Encode(h.respond(q))
	}
}

func (h *Handler) respond(q skipRequest) skipResponse {
	err := h.Prepare(q.Request, q.Pin)
	if err == nil {
		return skipResponse{}
	}
	return skipResponse{Applied: errors.Is(err, applyguard.ErrApplied), Refusal: err.Error()}
}
