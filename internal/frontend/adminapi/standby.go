package adminapi

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Standby makes the cluster replicate from a primary cluster, usually in another data center, so
// that it can take over if the primary is lost.
type Standby interface {
	// Follow starts replicating from the cluster at the given addresses.
	Follow(ctx context.Context, from []string, o Options) (warning string, err error)
	// Promote makes the cluster the primary.
	Promote(ctx context.Context, o Options) (warning string, err error)
	// Stop stops replicating. The cluster keeps its keys and is fenced.
	Stop(ctx context.Context) error
	// Dissolve forgets the other cluster.
	Dissolve(ctx context.Context) (warning string, err error)
}

// Peer is the cluster's relationship to its peer, whether that is Redis or another cluster.
type Peer interface {
	// Status reports the primacy state and the progress of replication.
	Status(ctx context.Context) []Pair
	// Fence makes the cluster reject reads and writes.
	Fence(ctx context.Context) error
	// Unfence undoes Fence, or releases a fenced cluster that has no peer.
	Unfence(ctx context.Context, o Options) error
	// Exchange processes a message from another cluster, which has logged in as user, and returns
	// the response.
	Exchange(ctx context.Context, user string, message []byte) ([]byte, error)
}

// StreamMark returns the token that identifies the state after operation op of a replication
// history. A standby uses it to resume replication.
func StreamMark(history string, op uint64) string {
	return history + "-" + strconv.FormatUint(op, 10)
}

func (a api) standbySpec() *command.Spec {
	return container("standby", "A container for standby cluster commands.",
		namesServer(durable(stateSpec("start", -3, "host:port[,host:port ...] [DISCARD]", "Starts replicating from another cluster as its standby.",
			a.change(a.standbyStart)))),
		stateSpec("status", 2, "", "Returns the standby state of this cluster.", a.peerStatus).Unaudited(),
		durable(stateSpec("promote", -2, "[SINCE timestamp] [IGNOREPREFLIGHT]", "Promotes this standby cluster to primary.", a.change(a.promote))),
		durable(stateSpec("stop", 2, "", "Stops replicating from the primary cluster, and fences this cluster.",
			a.change(func(ctx context.Context, _ [][]byte) (string, error) { return "", a.cfg.Standby.Stop(ctx) }))),
		durable(stateSpec("dissolve", 2, "", "Forgets the other cluster of the pair.",
			a.change(func(ctx context.Context, _ [][]byte) (string, error) { return a.cfg.Standby.Dissolve(ctx) }))),
		durable(stateSpec("fence", 2, "", "Makes this cluster reject reads and writes.",
			a.change(func(ctx context.Context, _ [][]byte) (string, error) { return "", a.cfg.Peer.Fence(ctx) }))),
		durable(stateSpec("unfence", -2, "[ACCEPTLOSS]", "Undoes STANDBY FENCE, or releases a fenced cluster that has no peer.",
			a.withOptions("ACCEPTLOSS", func(ctx context.Context, o Options) (string, error) { return "", a.cfg.Peer.Unfence(ctx, o) }))),
		durable(stateSpec("exchange", 3, "message", "Exchanges epochs and roles between the clusters of a pair. For internal use.", a.exchange)).Unaudited(),
	)
}

func (a api) peerStatus(c Conn, _ [][]byte) resp.Value {
	if a.cfg.Peer == nil {
		return resp.Err(resp.ErrInternal)
	}
	return statusReply(a.cfg.Peer.Status(c.Context()))
}

func (a api) exchange(c Conn, args [][]byte) resp.Value {
	sender, ok := c.(interface{ User() string })
	if a.cfg.Peer == nil || !ok {
		return resp.Err(resp.ErrInternal)
	}
	response, err := a.cfg.Peer.Exchange(c.Context(), sender.User(), args[2])
	if err != nil {
		return changeReply(c, err)
	}
	return resp.BulkString(string(response))
}

func (a api) standbyStart(ctx context.Context, args [][]byte) (string, error) {
	from := strings.SplitN(string(args[0]), ",", MaxNodes+1)
	for i, addr := range from {
		if i == MaxNodes || !ValidAddr(addr) {
			return "", resp.ErrAddresses
		}
	}
	var o Options
	if err := o.parse(args[1:], "DISCARD"); err != nil {
		return "", err
	}
	return a.cfg.Standby.Follow(ctx, from, o)
}

// promote implements STANDBY PROMOTE. SINCE takes a timestamp as reported by STANDBY STATUS.
func (a api) promote(ctx context.Context, args [][]byte) (string, error) {
	var o Options
	if len(args) > 1 && command.IsKeyword(args[0], "SINCE") {
		at, err := time.Parse(time.RFC3339, string(args[1]))
		if err != nil {
			return "", resp.ErrSyntax
		}
		o.AcceptLoss, o.Since, args = true, at.UnixMilli(), args[2:]
	}
	if err := o.parse(args, "IGNOREPREFLIGHT"); err != nil {
		return "", err
	}
	return a.cfg.Standby.Promote(ctx, o)
}

// MaxNodes is the maximum number of addresses that are recorded for a peer.
const MaxNodes = 16

// ValidAddr reports whether addr is a well-formed host:port address.
func ValidAddr(addr string) bool {
	const maxHost = 253
	host, port, err := net.SplitHostPort(addr)
	n, portErr := strconv.ParseUint(port, 10, 16)
	return err == nil && portErr == nil && n != 0 && len(port) <= len("65535") &&
		host != "" && len(host) <= maxHost && !strings.ContainsFunc(host, invalidInHost)
}

func invalidInHost(r rune) bool {
	return (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && !strings.ContainsRune(".:-_%", r)
}
