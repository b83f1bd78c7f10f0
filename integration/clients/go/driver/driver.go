// Package driver implements the workload that the test drivers in every language share, so that
// tests can compare client libraries. A driver increments a counter every 100 ms, or every BEAT_MS
// ms, and reports each result while the test kills nodes and triggers failovers.
//
// The package is independent of any client library. It reads settings from the environment and
// requests from standard input, one per line. Each line of standard output is an event:
//
//	ready N          found the master, incremented the counter and read back N
//	ack N            an increment was acknowledged with N
//	fail TEXT        an increment failed or its outcome is unknown
//	read N           response to "read": the value on the master
//	replica N        response to "replica": the value on a replica, or "none" if unsupported
//	read fail TEXT   the request failed and may be retried; likewise for "replica"
//	done             response to "quit" or to EOF on standard input
package driver

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	// defaultInterval is the minimum time between increments. BEAT_MS overrides it.
	defaultInterval = 100 * time.Millisecond
	// timeout applies to each command.
	timeout = 5 * time.Second
	// replicaReads is the number of reads per "replica" request. Several are needed because some
	// libraries pick a different node for each read.
	replicaReads = 20
)

// Settings holds the server addresses and credentials.
type Settings struct {
	Sentinels  []string // Sentinel addresses, which may be down; node addresses in cluster mode
	MasterName string
	Data       Login       // for the data ports
	Sentinel   Login       // for the Sentinel ports
	TLS        *tls.Config // nil without TLS
	Key        string      // counter key
}

// Login is a user name and password. An empty User means the default user.
type Login struct{ User, Password string }

func loadSettings() (Settings, error) {
	secure, err := loadTLSConfig()
	return Settings{
		Sentinels:  strings.Split(os.Getenv("SENTINELS"), ","),
		MasterName: os.Getenv("MASTER_NAME"),
		Data:       Login{os.Getenv("REDIS_USER"), os.Getenv("REDIS_PASSWORD")},
		Sentinel:   Login{os.Getenv("SENTINEL_USER"), os.Getenv("SENTINEL_PASSWORD")},
		TLS:        secure,
		Key:        os.Getenv("COUNTER_KEY"),
	}, err
}

// loadTLSConfig loads the CA certificate and the optional client key pair named in the environment.
func loadTLSConfig() (*tls.Config, error) {
	ca, cert, key := os.Getenv("TLS_CA"), os.Getenv("TLS_CERT"), os.Getenv("TLS_KEY")
	if ca == "" {
		return nil, nil //nolint:nilnil // nil means TLS is disabled
	}
	text, err := os.ReadFile(ca) //nolint:gosec // path comes from the test
	if err != nil {
		return nil, err
	}
	c := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	c.RootCAs.AppendCertsFromPEM(text)
	if cert == "" {
		return c, nil
	}
	own, err := tls.LoadX509KeyPair(cert, key)
	c.Certificates = []tls.Certificate{own}
	return c, err
}

// Client adapts a client library to the driver.
type Client struct {
	Increment func(ctx context.Context) (int64, error)
	Read      func(ctx context.Context) (int64, error)
	// ReadReplica is nil if the library cannot read from replicas.
	ReadReplica func(ctx context.Context) (int64, error)
}

// Run connects, runs the workload until it receives "quit", and returns the exit code.
func Run(connect func(s Settings) (Client, error)) int {
	s, err := loadSettings()
	if err == nil {
		var c Client
		if c, err = connect(s); err == nil {
			err = c.run(os.Stdin, os.Stdout)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func (c Client) run(in io.Reader, out io.Writer) error {
	if _, err := withTimeout(c.Increment); err != nil {
		return err
	}
	n, err := withTimeout(c.Read)
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "ready", n)
	requests := lines(in)
	interval := defaultInterval
	if ms, err := strconv.Atoi(os.Getenv("BEAT_MS")); err == nil {
		interval = time.Duration(ms) * time.Millisecond
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			report(out, "ack", "fail", c.Increment)
		case request, open := <-requests:
			if !open || request == "quit" {
				fmt.Fprintln(out, "done")
				return nil
			}
			c.handle(out, request)
		}
	}
}

// handle executes one request from standard input.
func (c Client) handle(out io.Writer, request string) {
	switch {
	case request == "read":
		report(out, request, request+" fail", c.Read)
	case c.ReadReplica == nil:
		fmt.Fprintln(out, "replica none")
	default:
		for range replicaReads - 1 {
			_, _ = withTimeout(c.ReadReplica)
		}
		report(out, request, request+" fail", c.ReadReplica)
	}
}

// report calls f and prints its result, prefixed with event on success or with failed on error.
func report(out io.Writer, event, failed string, f func(context.Context) (int64, error)) {
	n, err := withTimeout(f)
	if err != nil {
		fmt.Fprintln(out, failed, strings.ReplaceAll(err.Error(), "\n", " "))
		return
	}
	fmt.Fprintln(out, event, n)
}

func withTimeout(f func(context.Context) (int64, error)) (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return f(ctx)
}

// lines returns a channel that yields the lines read from in.
func lines(in io.Reader) <-chan string {
	list := make(chan string)
	go func() {
		defer close(list)
		for scanner := bufio.NewScanner(in); scanner.Scan(); {
			list <- strings.TrimSpace(scanner.Text())
		}
	}()
	return list
}
