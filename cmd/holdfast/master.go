package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// sendToMaster configures cmd to send one request to the master and print the reply.
func (p program) sendToMaster(cmd *cobra.Command, build func() (request []string, err error)) *cobra.Command {
	var s server
	return s.attach(cmd, func(ctx context.Context) error {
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
		fmt.Fprintf(p.stdout, "%-13s %s\n", string(list[i].Bytes())+":", list[i+1].Bytes())
	}
	return nil
}

// doOnMaster locates the master by querying s and sends the command to it.
func (s *server) doOnMaster(ctx context.Context, environ []string, args ...string) (resp.Value, error) {
	c, err := s.dial(ctx, environ)
	if err != nil {
		return resp.None, err
	}
	defer func() { _ = c.Close() }()
	role, err := c.do(ctx, "ROLE")
	if err != nil {
		return resp.None, err
	}
	if r := role.Elems(); len(r) > 2 && string(r[0].Bytes()) == "slave" && len(r[1].Bytes()) > 0 {
		master := *s
		master.addr = net.JoinHostPort(string(r[1].Bytes()), fmt.Sprint(r[2].Int64()))
		other, err := master.dial(ctx, environ)
		if err != nil {
			return resp.None, fmt.Errorf("cannot reach the master: %w", err)
		}
		_ = c.Close()
		c = other
	}
	return c.do(ctx, args...)
}
