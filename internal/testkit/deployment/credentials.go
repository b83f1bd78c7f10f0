package deployment

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Credentials holds what a client needs to authenticate on the data and Sentinel ports.
type Credentials struct {
	Data, Sentinel Login
	TLS            *TLSFiles // nil for plaintext connections
}

// Login is a user name and password. An empty User means the default user, and an empty Password
// means that the client does not send AUTH.
type Login struct{ User, Password string }

// TLSFiles holds the paths of a client's TLS files. If Cert is empty, the client presents no
// certificate.
type TLSFiles struct{ CA, Cert, Key string }

// Environ appends to environ the variables that pass c to the programs in integration/clients.
func (c Credentials) Environ(environ []string) []string {
	environ = append(environ,
		"REDIS_USER="+c.Data.User, "REDIS_PASSWORD="+c.Data.Password,
		"SENTINEL_USER="+c.Sentinel.User, "SENTINEL_PASSWORD="+c.Sentinel.Password)
	if c.TLS != nil {
		environ = append(environ, "TLS_CA="+c.TLS.CA, "TLS_CERT="+c.TLS.Cert, "TLS_KEY="+c.TLS.Key)
	}
	return environ
}

// Dial connects to addr and authenticates.
func (c Credentials) Dial(addr string, as Login) (*testkit.Client, error) {
	client, err := c.connect(addr)
	if err != nil || as.Password == "" {
		return client, err
	}
	auth := []string{"AUTH", as.Password}
	if as.User != "" {
		auth = []string{"AUTH", as.User, as.Password}
	}
	if _, err := client.Do(auth...); err != nil {
		return nil, errors.Join(fmt.Errorf("AUTH on %s: %w", addr, err), client.Close())
	}
	return client, nil
}

const (
	// ConnectTimeout is short, so that an unreachable machine does not stall master discovery.
	ConnectTimeout = time.Second
	// replyTimeout only detects a hang.
	replyTimeout = 10 * time.Second
)

// connect connects to addr, using TLS if it is configured.
func (c Credentials) connect(addr string) (*testkit.Client, error) {
	if c.TLS == nil {
		return testkit.Dial(addr, replyTimeout)
	}
	conn, err := c.TLS.Dial(addr)
	if err != nil {
		return nil, err
	}
	return testkit.NewClient(conn, replyTimeout), nil
}

// Dial opens a TLS connection to addr.
func (f *TLSFiles) Dial(addr string) (*tls.Conn, error) {
	cfg, err := f.config()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), ConnectTimeout)
	defer cancel()
	conn, err := (&tls.Dialer{Config: cfg}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return conn.(*tls.Conn), nil
}

func (f *TLSFiles) config() (*tls.Config, error) {
	text, err := os.ReadFile(f.CA)
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{RootCAs: x509.NewCertPool()}
	if !cfg.RootCAs.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("no certificate in %s", f.CA)
	}
	if f.Cert != "" {
		own, err := tls.LoadX509KeyPair(f.Cert, f.Key)
		if err != nil {
			return nil, err
		}
		cfg.Certificates = []tls.Certificate{own}
	}
	return cfg, nil
}

// Query sends one command on a new connection.
func (c Credentials) Query(addr string, as Login, args ...string) (testkit.Reply, error) {
	client, err := c.Dial(addr, as)
	if err != nil {
		return testkit.Reply{}, err
	}
	defer client.Close()
	r, err := client.Do(args...)
	if err != nil {
		err = fmt.Errorf("%s on %s: %w", strings.Join(args, " "), addr, err)
	}
	return r, err
}
