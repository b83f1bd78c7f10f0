package respserver

import (
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// standbySpec is STANDBY: commands about a second cluster that can take over, usually in another data
// centre.
func standbySpec() *command.Spec {
	list := &command.Spec{
		Name: "standby", Arity: -2, Group: "server", Since: "1.0.0", Complexity: dependsOnSubcommand,
		Summary: "Holds the commands about a second cluster that can take over.", Newer: true,
		Sub: []*command.Spec{
			stateSpec("start", -3, "host:port[,host:port ...] [DISCARD]", "Has this cluster follow another one.",
				withStandby(func(c *client, s Standby, args [][]byte) resp.Value {
					from, err := addresses(args[2])
					if err != nil {
						return resp.Err(err)
					}
					discard := len(args) == 4 && word(args[3], "DISCARD")
					if len(args) > 3 && !discard {
						return resp.Err(resp.ErrSyntax)
					}
					return outcome(c.life.ctx, c, s.Follow(c.life.ctx, from, discard))
				})),
			stateSpec("status", 2, "", "Returns which part this cluster has.",
				withStandby(func(_ *client, s Standby, _ [][]byte) resp.Value {
					return pairs(s.Status())
				})),
			stateSpec("promote", -2, "[SINCE instant] [EARLY]", "Has this cluster take over from the one that it follows.", withStandby(promote)),
			stateSpec("stop", 2, "", "Ends that this cluster follows another one. It refuses writes until STANDBY UNFENCE.",
				withStandby(func(c *client, s Standby, _ [][]byte) resp.Value {
					remark, err := s.Stop(c.life.ctx)
					return remarked(c, remark, err)
				})),
			stateSpec("fence", -3, "host:port[,host:port ...] [CLUSTER id] [AFTER number] [MOVES number] [MARK mark | FORKED [SINCE instant]]",
				"Has this cluster refuse writes, because the sessions are in another one.", withStandby(fence)),
			stateSpec("unfence", -2, "[AFTER number]", "Has this cluster take writes again.", withStandby(fence)),
		},
	}
	help := command.HelpSpec(list, "1.0.0")
	help.Newer = true
	list.Sub = append(list.Sub, help)
	return list
}

func withStandby(run func(c *client, s Standby, args [][]byte) resp.Value) body {
	return func(conn command.Conn, args [][]byte) resp.Value {
		c := conn.(*client)
		if c.srv.cfg.Standby == nil {
			return resp.Err(resp.ErrInternal)
		}
		return run(c, c.srv.cfg.Standby, args)
	}
}

// promote is STANDBY PROMOTE. The instant is one that STANDBY STATUS shows.
func promote(c *client, s Standby, args [][]byte) resp.Value {
	var say Promotion
	rest := args[2:]
	if len(rest) > 1 && word(rest[0], "SINCE") && instantIn(rest[1]) != 0 {
		say.Since, rest = instantIn(rest[1]), rest[2:]
	}
	if len(rest) > 0 && word(rest[0], "EARLY") {
		say.Early, rest = true, rest[1:]
	}
	if len(rest) > 0 {
		return resp.Err(resp.ErrSyntax)
	}
	return outcome(c.life.ctx, c, s.Promote(c.life.ctx, say))
}

// instantIn is an instant in ms since 1970, or 0 if the text is none.
func instantIn(text []byte) int64 {
	at, err := time.Parse(time.RFC3339, string(text))
	if err != nil {
		return 0
	}
	return max(0, at.UnixMilli())
}

// fence is STANDBY FENCE and STANDBY UNFENCE.
func fence(c *client, s Standby, args [][]byte) resp.Value {
	var o FenceOrder
	rest := args[2:]
	if word(args[1], "FENCE") {
		var err error
		if o.Where, err = addresses(args[2]); err != nil {
			return resp.Err(err)
		}
		rest = args[3:]
	}
	for len(rest) > 0 {
		switch {
		case len(rest) > 1 && word(rest[0], "AFTER"):
			n, err := strconv.ParseUint(string(rest[1]), 10, 64)
			if err != nil {
				return resp.Err(resp.ErrNotInteger)
			}
			o.After, rest = &n, rest[2:]
		case len(rest) > 1 && word(rest[0], "MOVES") && len(o.Where) > 0:
			n, err := strconv.ParseUint(string(rest[1]), 10, 32)
			if err != nil {
				return resp.Err(resp.ErrNotInteger)
			}
			o.Moves, rest = n, rest[2:]
		case len(rest) > 1 && word(rest[0], "CLUSTER") && len(o.Where) > 0 && isID(rest[1]):
			o.Cluster, rest = string(rest[1]), rest[2:]
		case len(rest) > 1 && word(rest[0], "MARK") && len(o.Where) > 0 && !o.Forked && isID(rest[1]):
			o.Mark, rest = string(rest[1]), rest[2:]
		case word(rest[0], "FORKED") && len(o.Where) > 0 && o.Mark == "":
			o.Forked, rest = true, rest[1:]
		case len(rest) > 1 && word(rest[0], "SINCE") && o.Forked && instantIn(rest[1]) != 0:
			o.Since, rest = instantIn(rest[1]), rest[2:]
		default:
			return resp.Err(resp.ErrSyntax)
		}
	}
	return outcome(c.life.ctx, c, s.Fence(c.life.ctx, o))
}

// isID reports whether a text can be the id of a cluster, or a mark.
func isID(text []byte) bool {
	const most = 64 // bytes
	return len(text) <= most && !strings.ContainsFunc(string(text), noAddress)
}

// MaxNodes is how many of its nodes a cluster names to another one.
const MaxNodes = 16

// maxAddresses bounds a list of addresses, in bytes. No name of a host is longer than 253.
const maxAddresses = MaxNodes * (253 + len("[]:65535,"))

// addresses reads host:port[,host:port …].
func addresses(arg []byte) ([]string, error) {
	if len(arg) > maxAddresses {
		return nil, resp.ErrAddresses
	}
	list := strings.Split(string(arg), ",")
	for _, addr := range list {
		host, port, err := net.SplitHostPort(addr)
		n, bad := strconv.ParseUint(port, 10, 16)
		if err != nil || bad != nil || n == 0 || host == "" || strings.ContainsFunc(host, noAddress) {
			return nil, resp.ErrAddresses
		}
	}
	return list, nil
}

// noAddress reports whether a character is in no host name and no IP address.
func noAddress(r rune) bool {
	return (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && !strings.ContainsRune(".:-_%", r)
}
