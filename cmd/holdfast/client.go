package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/security/certs"
)

// server holds the flags for connecting to a running node. Flag names follow redis-cli where
// possible.
type server struct {
	addr, user        string
	tls, insecure     bool
	caCert, cert, key string // file paths
	name              string // TLS server name; "" for the host in addr
	configFile        string

	// These fields are set by configure.
	node      localNode
	password  string
	nodeCerts *certs.Reloader // nil unless the connection uses the local node's TLS files
}

// connectionHelp is appended to the help text of commands that connect to a node.
const connectionHelp = `

Without --server, the address, TLS files and login come from the local node's
configuration: --config (or ` + installDir + "/" + configFileName + `) and HOLDFAST_* variables.
With --server, a config file is read only if --config names it. Flags take precedence,
as does a password in REDISCLI_AUTH. HOLDFAST_REQUIREPASS is the fallback password.`

const (
	defaultPort   = "6379"
	dialTimeout   = 5 * time.Second  // includes the TLS handshake
	replyTimeout  = 30 * time.Second // how long a node may stay silent while a reply is due
	maxReplyBytes = 80 << 20         // the largest replies contain log entries
)

func (s *server) addFlags(set *pflag.FlagSet) {
	set.Var(targetFlag{&s.addr}, "server", "`HOST:PORT` of any node's data port (default: the local node)")
	set.Var(targetFlag{&s.configFile}, "config", "read the connection settings from a node's config `FILE`")
	set.StringVar(&s.user, "user", "", "authenticate as the ACL user `NAME`")
	set.BoolVar(&s.tls, "tls", false, "connect with TLS")
	set.StringVar(&s.caCert, "cacert", "", "TLS CA certificate `FILE` (default: system roots)")
	set.StringVar(&s.cert, "cert", "", "TLS client certificate `FILE`")
	set.StringVar(&s.key, "key", "", "TLS client private key `FILE`")
	set.StringVar(&s.name, "sni", "", "TLS server `NAME` (default: the --server host)")
	set.BoolVar(&s.insecure, "insecure", false, "skip TLS certificate verification")
}

// targetFlag is a string flag that selects the node to act on. It rejects an empty value, because
// an unset shell variable would otherwise redirect the command to the local node.
type targetFlag struct{ value *string }

func (f targetFlag) String() string { return *f.value }
func (targetFlag) Type() string     { return "string" }

func (f targetFlag) Set(value string) error {
	if value == "" {
		return errors.New("must not be empty")
	}
	*f.value = value
	return nil
}

// attach adds the connection flags to cmd and sets run as its action. The command takes no
// arguments.
func (s *server) attach(p program, cmd *cobra.Command, run func(ctx context.Context) error) *cobra.Command {
	cmd.Long += connectionHelp
	cmd.Args = noArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := s.configure(p); err != nil {
			return err
		}
		return run(cmd.Context())
	}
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

	target := respclient.Server{Addr: addr, Dial: new(net.Dialer).DialContext, ConnectTimeout: dialTimeout, Timeout: replyTimeout}
	if s.tls {
		host, _, _ := net.SplitHostPort(addr) // an invalid address fails below
		secure, err := s.tlsConfig(host)
		if err != nil {
			return nil, err
		}
		target.Dial = (&tls.Dialer{Config: secure}).DialContext
	}

	client, err := target.Connect(ctx)
	if err != nil {
		return nil, s.node.explain(withRemedy(err, s.tls))
	}
	client.SetMaxReply(maxReplyBytes)

	c := &connection{client, s.tls, s.node}
	if err := s.login(ctx, c, environ); err != nil {
		_ = c.Close() // the login error takes precedence
		return nil, err
	}
	return c, nil
}

func (s *server) tlsConfig(host string) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: s.name, InsecureSkipVerify: s.insecure} //nolint:gosec // only with --insecure
	if s.nodeCerts != nil {
		c = s.nodeTLSConfig(host)
	}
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
		c.Certificates, c.GetClientCertificate = []tls.Certificate{pair}, nil
	}
	return c, nil
}

func (s *server) login(ctx context.Context, c *connection, environ []string) error {
	password := cmp.Or(lookup(environ, "REDISCLI_AUTH"), s.password, lookup(environ, config.EnvName("requirepass")))
	if password == "" && s.user == "" {
		return nil
	}
	_, err := c.Do(ctx, "AUTH", cmp.Or(s.user, "default"), password)
	if err != nil && s.user == "" && strings.Contains(err.Error(), "without any password configured") {
		return nil // this server has no password; ours was probably meant for another
	}
	return err
}

// connection is a client connection to a node whose errors include advice for the operator. It is
// not safe for concurrent use.
type connection struct {
	*respclient.Client
	secure bool // whether the connection uses TLS
	node   localNode
}

// Do calls respclient.Client.Do.
func (c *connection) Do(ctx context.Context, args ...string) (resp.Value, error) {
	reply, err := c.Client.Do(ctx, args...)
	return reply, c.withRemedy(err)
}

// DoSlow calls respclient.Client.DoSlow.
func (c *connection) DoSlow(ctx context.Context, args ...string) (resp.Value, error) {
	reply, err := c.Client.DoSlow(ctx, args...)
	return reply, c.withRemedy(err)
}

// Pipeline sends the commands and returns their replies, including error replies. Canceling ctx
// closes the connection.
func (c *connection) Pipeline(ctx context.Context, commands ...[]string) ([]resp.Value, error) {
	replies := make([]resp.Value, len(commands))
	err := c.Client.Pipeline(ctx, commands, func(i int, reply resp.Value) error {
		replies[i] = reply
		return nil
	})
	if err != nil {
		return nil, c.withRemedy(err)
	}
	return replies, nil
}

// withRemedy adds advice to errors that are caused by the connection settings.
func (c *connection) withRemedy(err error) error {
	if err == nil {
		return nil
	}

	err = withRemedy(err, c.secure)
	if _, known := errors.AsType[remedyError](err); known {
		return c.node.explain(err)
	}
	return err
}
