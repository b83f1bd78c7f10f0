package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// sendToMaster configures cmd to send one request to the master and print the reply.
func (p program) sendToMaster(cmd *cobra.Command, build func() (request []string, err error)) *cobra.Command {
	var s server
	return s.attach(p, cmd, func(ctx context.Context) error {
		request, err := build()
		if err != nil {
			return err
		}
		return p.printReply(s.doOnMaster(ctx, p.environ, request...))
	})
}

func fixedRequest(request ...string) func() ([]string, error) {
	return func() ([]string, error) { return request, nil }
}

func appendIf(request []string, cond bool, args ...string) []string {
	if cond {
		return append(request, args...)
	}
	return request
}

// printReply prints a string reply as is and an array reply as name-value pairs. If err is not nil,
// it prints nothing and returns the error with the generic ERR prefix removed.
func (p program) printReply(reply resp.Value, err error) error {
	if err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), "ERR "))
	}
	list := reply.Elems()
	if len(list) == 0 {
		fmt.Fprintln(p.stdout, string(reply.Bytes()))
	}
	for i := 0; i+1 < len(list); i += 2 {
		fmt.Fprintf(p.stdout, "%-15s %s\n", string(list[i].Bytes())+":", list[i+1].Bytes())
	}
	return nil
}

// doOnMaster locates the master by querying s and sends the command to it.
func (s *server) doOnMaster(ctx context.Context, environ []string, args ...string) (resp.Value, error) {
	c, err := s.dialMaster(ctx, environ)
	if err != nil {
		return resp.None, err
	}
	defer c.Close()

	reply, err := c.DoSlow(ctx, args...)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf(`%w; the command may still take effect, so check "holdfast status" before you repeat it`, err)
	}
	return reply, err
}

// dialMaster locates the master by querying s and connects to it. If s knows no master, the
// connection is to s. The caller must close the connection.
func (s *server) dialMaster(ctx context.Context, environ []string) (*connection, error) {
	c, err := s.dial(ctx, environ)
	if err != nil {
		return nil, err
	}
	role, err := c.role(ctx)
	if err == nil && (role.master || len(role.others) == 0) {
		return c, nil
	}
	_ = c.Close()
	if err != nil {
		return nil, err
	}
	master := *s
	master.addr = role.others[0]
	if c, err = master.dial(ctx, environ); err != nil {
		return nil, fmt.Errorf("cannot reach the master: %w", err)
	}
	return c, nil
}

// nodeRole is a node's role within its own cluster.
type nodeRole struct {
	master bool
	phase  string   // the cluster's phase if it rejects writes, otherwise ""
	others []string // addresses of a master's replicas, or of a replica's master if that is known
}

// role returns the role of the connected node. The master of a cluster that rejects writes answers
// ROLE as a replica of the cluster's peer, so only INFO can tell it from a real replica.
func (c *connection) role(ctx context.Context) (r nodeRole, err error) {
	reply, err := c.Do(ctx, "ROLE")
	if err != nil {
		return r, err
	}
	if parts := reply.Elems(); len(parts) > 2 && string(parts[0].Bytes()) == "master" {
		for _, replica := range parts[2].Elems() {
			if at := replica.Elems(); len(at) >= 2 {
				r.others = append(r.others, net.JoinHostPort(string(at[0].Bytes()), string(at[1].Bytes())))
			}
		}
		r.master = true
		return r, nil
	}

	info, err := c.Info(ctx, "replication")
	if err != nil {
		return r, err
	}
	r.master, r.phase = info["role"] == "master" || info["holdfast_leader"] == "1", info["holdfast_phase"]
	if !r.master && info["master_host"] != "" {
		r.others = []string{net.JoinHostPort(info["master_host"], info["master_port"])}
	}
	return r, nil
}
