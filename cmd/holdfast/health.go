package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/config"
)

// healthLimit bounds each question.
const healthLimit = 3 * time.Second

// healthcheck asks the node on this machine whether it is healthy.
func (p program) healthcheck(ctx context.Context, args []string) int {
	return p.withConfig(args, func(cfg *config.Config) int {
		if err := check(ctx, cfg, "/healthz"); err != nil {
			fmt.Fprintf(p.stderr, "holdfast: not healthy: %v\n", err)
			return exitFailed
		}
		if err := check(ctx, cfg, "/readyz"); err != nil { // a restart would not help
			fmt.Fprintf(p.stdout, "healthy, but not ready: %v\n", err)
			return exitOK
		}
		fmt.Fprintln(p.stdout, "healthy")
		return exitOK
	})
}

// check returns nil if GET of a path on the metrics port answers 200. It asks again if the node closes
// the connection without an answer: a node with many connections does so.
func check(ctx context.Context, cfg *config.Config, path string) error {
	if cfg.MetricsPort == 0 {
		return errors.New("healthcheck needs the metrics port, but metrics-port is 0")
	}
	ctx, cancel := context.WithTimeout(ctx, healthLimit)
	defer cancel()
	scheme := "http"
	if cfg.MetricsTLS {
		scheme = "https"
	}
	url := scheme + "://" + net.JoinHostPort(cfg.LocalHost(), strconv.Itoa(cfg.MetricsPort)) + path
	for {
		err := ask(ctx, url)
		if !errors.Is(err, errUnanswered) || ctx.Err() != nil {
			return err
		}
	}
}

// errUnanswered says that the connection was closed without an answer.
var errUnanswered = errors.New("no answer")

// ask returns nil if GET url answers 200.
func ask(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	client := http.Client{Transport: &http.Transport{ // uses no proxy
		DisableKeepAlives: true,
		// Certificates seldom name the loopback address, and only the status of the answer counts.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // see above
	}}
	resp, err := client.Do(req)
	if err != nil {
		if op := new(net.OpError); errors.As(err, &op) && op.Op == "dial" {
			return err
		}
		return fmt.Errorf("%w: %w", errUnanswered, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		const enough = 512
		text, _ := io.ReadAll(io.LimitReader(resp.Body, enough))
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return nil
}
