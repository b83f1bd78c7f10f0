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
	// Follow starts replicating from the cluster at the given addresses. If that cluster has taken
	// over from this one and discard is true, this cluster's unreplicated writes may be dropped.
	Follow(ctx context.Context, from []string, discard bool) error
	// Status reports the cluster's standby state. It must be cheap.
	Status() []Pair
	// Promote makes the cluster the primary, even if it is fenced.
	Promote(ctx context.Context, opts PromoteOptions) error
	// Stop stops replicating. The cluster rejects writes until its fence is lifted.
	Stop(ctx context.Context) (warning string, err error)
	// Fence sets or lifts the fence that blocks client writes.
	Fence(ctx context.Context, r FenceRequest) error
}

// PromoteOptions describes the risks that the operator accepts with STANDBY PROMOTE.
type PromoteOptions struct {
	// Since is a cluster time in milliseconds. If the primary is unreachable, writes made after
	// that time may be lost. Zero means that no loss is acceptable.
	Since int64
	Early bool // keys may expire early because of clock skew between the clusters
}

// FenceRequest holds the arguments of STANDBY FENCE and STANDBY UNFENCE.
type FenceRequest struct {
	Addrs   []string // host:port addresses of the new primary; empty to lift the fence
	Cluster string   // ID of the new primary; empty if unknown
	After   *uint64  // expected number of the previous fence; nil skips the check
	Moves   uint64   // number of takeovers; set if the new primary took over from another cluster
	Mark    string   // see store.Fence
	Forked  bool     // the new primary may lack writes that this cluster has
	// Since is the cluster time, in milliseconds, at which the clusters diverged. It is 0 if that
	// time is unknown or they have not diverged.
	Since int64
}

// StreamMark returns the token that identifies the state after operation op of a replication
// history. A standby uses it to resume replication.
func StreamMark(history string, op uint64) string {
	return history + "-" + strconv.FormatUint(op, 10)
}

func (a api) standbySpec() *command.Spec {
	return container("standby", "A container for standby cluster commands.",
		stateSpec("start", -3, "host:port[,host:port ...] [DISCARD]", "Starts replicating from another cluster as its standby.",
			a.withStandby(standbyStart)),
		stateSpec("status", 2, "", "Returns the standby state of this cluster.",
			a.withStandby(func(_ Conn, s Standby, _ [][]byte) resp.Value { return statusReply(s.Status()) })),
		stateSpec("promote", -2, "[SINCE timestamp] [EARLY]", "Promotes this standby cluster to primary.", a.withStandby(promote)),
		stateSpec("stop", 2, "", "Stops replicating from the primary cluster. Writes are rejected until you run STANDBY UNFENCE.",
			a.withStandby(func(c Conn, s Standby, _ [][]byte) resp.Value {
				warning, err := s.Stop(c.Context())
				return warningReply(c, warning, err)
			})),
		stateSpec("fence", -3, "host:port[,host:port ...] [CLUSTER id] [AFTER number] [MOVES number] [MARK mark | FORKED [SINCE timestamp]]",
			"Makes this cluster reject writes because another cluster is the primary.", a.withStandby(fence)),
		stateSpec("unfence", -2, "[AFTER number]", "Undoes STANDBY FENCE so that this cluster accepts writes again.", a.withStandby(fence)),
	)
}

func (a api) withStandby(run func(c Conn, s Standby, args [][]byte) resp.Value) handler {
	return func(c Conn, args [][]byte) resp.Value {
		if a.cfg.Standby == nil {
			return resp.Err(resp.ErrInternal)
		}
		return run(c, a.cfg.Standby, args)
	}
}

func standbyStart(c Conn, s Standby, args [][]byte) resp.Value {
	from, err := parseAddrs(args[2])
	if err != nil {
		return resp.Err(err)
	}
	discard := len(args) == 4 && isKeyword(args[3], "DISCARD")
	if len(args) > 3 && !discard {
		return resp.Err(resp.ErrSyntax)
	}
	return changeReply(c, s.Follow(c.Context(), from, discard))
}

// promote implements STANDBY PROMOTE. SINCE takes a timestamp as reported by STANDBY STATUS.
func promote(c Conn, s Standby, args [][]byte) resp.Value {
	var opts PromoteOptions
	rest := args[2:]
	if len(rest) > 1 && isKeyword(rest[0], "SINCE") && parseTime(rest[1]) != 0 {
		opts.Since, rest = parseTime(rest[1]), rest[2:]
	}
	if len(rest) > 0 && isKeyword(rest[0], "EARLY") {
		opts.Early, rest = true, rest[1:]
	}
	if len(rest) > 0 {
		return resp.Err(resp.ErrSyntax)
	}
	return changeReply(c, s.Promote(c.Context(), opts))
}

// parseTime converts an RFC 3339 timestamp to Unix milliseconds. It returns 0 if the timestamp is
// invalid.
func parseTime(arg []byte) int64 {
	at, err := time.Parse(time.RFC3339, string(arg))
	if err != nil {
		return 0
	}
	return max(0, at.UnixMilli())
}

// fence implements STANDBY FENCE and STANDBY UNFENCE.
func fence(c Conn, s Standby, args [][]byte) resp.Value {
	var r FenceRequest
	rest := args[2:]
	if isKeyword(args[1], "FENCE") {
		var err error
		if r.Addrs, err = parseAddrs(args[2]); err != nil {
			return resp.Err(err)
		}
		rest = args[3:]
	}
	for len(rest) > 0 {
		switch {
		case len(rest) > 1 && isKeyword(rest[0], "AFTER"):
			n, err := strconv.ParseUint(string(rest[1]), 10, 64)
			if err != nil {
				return resp.Err(resp.ErrNotInteger)
			}
			r.After, rest = &n, rest[2:]
		case len(rest) > 1 && isKeyword(rest[0], "MOVES") && len(r.Addrs) > 0:
			n, err := strconv.ParseUint(string(rest[1]), 10, 32)
			if err != nil {
				return resp.Err(resp.ErrNotInteger)
			}
			r.Moves, rest = n, rest[2:]
		case len(rest) > 1 && isKeyword(rest[0], "CLUSTER") && len(r.Addrs) > 0 && isID(rest[1]):
			r.Cluster, rest = string(rest[1]), rest[2:]
		case len(rest) > 1 && isKeyword(rest[0], "MARK") && len(r.Addrs) > 0 && !r.Forked && isID(rest[1]):
			r.Mark, rest = string(rest[1]), rest[2:]
		case isKeyword(rest[0], "FORKED") && len(r.Addrs) > 0 && r.Mark == "":
			r.Forked, rest = true, rest[1:]
		case len(rest) > 1 && isKeyword(rest[0], "SINCE") && r.Forked && parseTime(rest[1]) != 0:
			r.Since, rest = parseTime(rest[1]), rest[2:]
		default:
			return resp.Err(resp.ErrSyntax)
		}
	}
	return changeReply(c, s.Fence(c.Context(), r))
}

// isID reports whether arg is a well-formed cluster ID or stream mark.
func isID(arg []byte) bool {
	const maxLen = 64
	return len(arg) <= maxLen && !strings.ContainsFunc(string(arg), invalidInHost)
}

// MaxNodes is the maximum number of node addresses that one cluster sends to another.
const MaxNodes = 16

// maxAddrListBytes limits the length of an address list. A host name has at most 253 bytes.
const maxAddrListBytes = MaxNodes * (253 + len("[]:65535,"))

func parseAddrs(arg []byte) ([]string, error) {
	if len(arg) > maxAddrListBytes {
		return nil, resp.ErrAddresses
	}
	list := strings.Split(string(arg), ",")
	for _, addr := range list {
		host, port, err := net.SplitHostPort(addr)
		n, portErr := strconv.ParseUint(port, 10, 16)
		if err != nil || portErr != nil || n == 0 || host == "" || strings.ContainsFunc(host, invalidInHost) {
			return nil, resp.ErrAddresses
		}
	}
	return list, nil
}

func invalidInHost(r rune) bool {
	return (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && !strings.ContainsRune(".:-_%", r)
}
