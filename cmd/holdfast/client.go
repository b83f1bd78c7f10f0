package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// server is the running node that a subcommand speaks to. The flags are those of redis-cli, as far
// as it has them.
type server struct {
	addr, user           string
	tls, insecure        bool
	authority, cert, key string // files
	name                 string // in the certificate, "" for the host of addr
}

// connectionHelp ends the help text of commands that connect to a node.
const connectionHelp = `

The password is read from REDISCLI_AUTH or, if that is unset, HOLDFAST_REQUIREPASS.`

const (
	defaultServer = "127.0.0.1:6379"
	defaultPort   = "6379"
	maxAnswer     = 80 << 20 // bytes of a reply; the largest are entries of the log
)

// passwords are the environment variables that may have the password, the first one first. A node
// that is set up by its environment has the second one, so that commands work beside it as they are.
var passwords = [...]string{"REDISCLI_AUTH", config.EnvName("requirepass")}

// flags adds the flags of a server to a subcommand.
func (s *server) flags(set *pflag.FlagSet) {
	set.StringVar(&s.addr, "server", defaultServer, "data port of any node, as `HOST:PORT`")
	set.StringVar(&s.user, "user", "", "authenticate as the ACL user `NAME`")
	set.BoolVar(&s.tls, "tls", false, "connect with TLS")
	set.StringVar(&s.authority, "cacert", "", "TLS CA certificate `FILE` (default: system roots)")
	set.StringVar(&s.cert, "cert", "", "TLS client certificate `FILE`")
	set.StringVar(&s.key, "key", "", "TLS client private key `FILE`")
	set.StringVar(&s.name, "sni", "", "TLS server `NAME` (default: the --server host)")
	set.BoolVar(&s.insecure, "insecure", false, "skip TLS certificate verification")
}

// attach completes cmd as a command that takes no arguments and connects to s.
func (s *server) attach(cmd *cobra.Command, run func(ctx context.Context) error) *cobra.Command {
	cmd.Long += connectionHelp
	cmd.Args = noArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return run(cmd.Context()) }
	cmd.Flags().SortFlags = false
	s.flags(cmd.Flags())
	return cmd
}

// dial connects to the server and logs in, with the password in environ if there is one. The caller
// closes the connection.
func (s *server) dial(ctx context.Context, environ []string) (*connection, error) {
	addr := s.addr
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(strings.Trim(addr, "[]"), defaultPort)
	}
	var dialer interface {
		DialContext(ctx context.Context, network, addr string) (net.Conn, error)
	} = new(net.Dialer)
	if s.tls {
		secure, err := s.secure()
		if err != nil {
			return nil, err
		}
		dialer = &tls.Dialer{Config: secure}
	}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, hint(err, s.tls)
	}
	c := &connection{conn, bufio.NewReader(conn), s.tls}
	if err := s.login(ctx, c, environ); err != nil {
		_ = c.Close() // nothing else was sent
		return nil, err
	}
	return c, nil
}

// secure is how to use TLS.
func (s *server) secure() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: s.name, InsecureSkipVerify: s.insecure} //nolint:gosec // only if asked for
	if s.authority != "" {
		text, err := os.ReadFile(s.authority)
		if err != nil {
			return nil, err
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("there is no certificate in %s", s.authority)
		}
	}
	if s.cert != "" || s.key != "" {
		pair, err := tls.LoadX509KeyPair(s.cert, s.key)
		if err != nil {
			return nil, err
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// login logs in if there is a password or a user.
func (s *server) login(ctx context.Context, c *connection, environ []string) error {
	password := ""
	for _, name := range passwords {
		for _, entry := range environ {
			if value, ok := strings.CutPrefix(entry, name+"="); ok {
				password = cmp.Or(password, value)
			}
		}
	}
	if password == "" && s.user == "" {
		return nil
	}
	_, err := c.do(ctx, "AUTH", cmp.Or(s.user, "default"), password)
	if err != nil && s.user == "" && strings.Contains(err.Error(), "without any password configured") {
		return nil // the variable is there for another server
	}
	return err
}

// connection is a connection to a server. It is for one goroutine at a time.
type connection struct {
	net.Conn
	in     *bufio.Reader
	secure bool // it uses TLS
}

// do sends a command and returns the reply. An error reply is returned as an error of type
// resp.Error. When ctx ends, the connection is closed.
func (c *connection) do(ctx context.Context, args ...string) (resp.Value, error) {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	_, err := c.Write(resp.AppendRequest(nil, args...))
	if err != nil {
		return resp.None, cmp.Or(ctx.Err(), err)
	}
	reply, err := resp.ReadReply(c.in, maxAnswer)
	switch {
	case err != nil:
		return resp.None, cmp.Or(ctx.Err(), hint(err, c.secure))
	case reply.IsError():
		return resp.None, hint(resp.Error(reply.Bytes()), c.secure)
	}
	return reply, nil
}
