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

// server holds the flags for connecting to a running node. Flag names follow redis-cli where
// possible.
type server struct {
	addr, user        string
	tls, insecure     bool
	caCert, cert, key string // file paths
	name              string // TLS server name; "" for the host in addr
}

// connectionHelp is appended to the help text of commands that connect to a node.
const connectionHelp = `

The password is read from REDISCLI_AUTH or, if that is unset, HOLDFAST_REQUIREPASS.`

const (
	defaultServer = "127.0.0.1:6379"
	defaultPort   = "6379"
	maxReplyBytes = 80 << 20 // the largest replies contain log entries
)

// passwordVars are the environment variables that supply the password, in order of precedence.
// Thanks to the second one, commands need no extra setup when run in a node's environment.
var passwordVars = [...]string{"REDISCLI_AUTH", config.EnvName("requirepass")}

func (s *server) addFlags(set *pflag.FlagSet) {
	set.StringVar(&s.addr, "server", defaultServer, "`HOST:PORT` of any node's data port")
	set.StringVar(&s.user, "user", "", "authenticate as the ACL user `NAME`")
	set.BoolVar(&s.tls, "tls", false, "connect with TLS")
	set.StringVar(&s.caCert, "cacert", "", "TLS CA certificate `FILE` (default: system roots)")
	set.StringVar(&s.cert, "cert", "", "TLS client certificate `FILE`")
	set.StringVar(&s.key, "key", "", "TLS client private key `FILE`")
	set.StringVar(&s.name, "sni", "", "TLS server `NAME` (default: the --server host)")
	set.BoolVar(&s.insecure, "insecure", false, "skip TLS certificate verification")
}

// attach adds the connection flags to cmd and sets run as its action. The command takes no
// arguments.
func (s *server) attach(cmd *cobra.Command, run func(ctx context.Context) error) *cobra.Command {
	cmd.Long += connectionHelp
	cmd.Args = noArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return run(cmd.Context()) }
	cmd.Flags().SortFlags = false
	s.addFlags(cmd.Flags())
	return cmd
}

// dial connects and authenticates. The caller must close the connection.
func (s *server) dial(ctx context.Context, environ []string) (*connection, error) {
	addr := s.addr
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(strings.Trim(addr, "[]"), defaultPort)
	}
	var dialer interface {
		DialContext(ctx context.Context, network, addr string) (net.Conn, error)
	} = new(net.Dialer)
	if s.tls {
		secure, err := s.tlsConfig()
		if err != nil {
			return nil, err
		}
		dialer = &tls.Dialer{Config: secure}
	}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, withRemedy(err, s.tls)
	}
	c := &connection{conn, bufio.NewReader(conn), s.tls}
	if err := s.login(ctx, c, environ); err != nil {
		_ = c.Close() // the login error takes precedence
		return nil, err
	}
	return c, nil
}

func (s *server) tlsConfig() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: s.name, InsecureSkipVerify: s.insecure} //nolint:gosec // only with --insecure
	if s.caCert != "" {
		text, err := os.ReadFile(s.caCert)
		if err != nil {
			return nil, err
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("no certificate found in %s", s.caCert)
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

func (s *server) login(ctx context.Context, c *connection, environ []string) error {
	password := ""
	for _, name := range passwordVars {
		password = cmp.Or(password, lookup(environ, name))
	}
	if password == "" && s.user == "" {
		return nil
	}
	_, err := c.do(ctx, "AUTH", cmp.Or(s.user, "default"), password)
	if err != nil && s.user == "" && strings.Contains(err.Error(), "without any password configured") {
		return nil // this server has no password; ours was probably meant for another
	}
	return err
}

// connection is a client connection to a node. It is not safe for concurrent use.
type connection struct {
	net.Conn
	in     *bufio.Reader
	secure bool // whether the connection uses TLS
}

// do sends a command and returns the reply. An error reply is returned as a resp.Error. Canceling
// ctx closes the connection.
func (c *connection) do(ctx context.Context, args ...string) (resp.Value, error) {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	_, err := c.Write(resp.AppendRequest(nil, args...))
	if err != nil {
		return resp.None, cmp.Or(ctx.Err(), err)
	}
	reply, err := resp.ReadReply(c.in, maxReplyBytes)
	switch {
	case err != nil:
		return resp.None, cmp.Or(ctx.Err(), withRemedy(err, c.secure))
	case reply.IsError():
		return resp.None, withRemedy(resp.Error(reply.Bytes()), c.secure)
	}
	return reply, nil
}
