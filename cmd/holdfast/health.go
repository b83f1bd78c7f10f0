package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/config"
)

// healthTimeout applies to each endpoint separately.
const healthTimeout = 3 * time.Second

func (p program) healthcheckCommand() *cobra.Command {
	var file string
	var needReady bool
	cmd := withDirectives(&cobra.Command{
		Use:   "healthcheck " + directiveArgs,
		Short: "Check whether the local node is healthy",
		Long: `Query /healthz on the local node's metrics port, which is taken from the node's
config file (by default ` + installDir + "/" + configFileName + `), environment and directives.
The exit code is 1 if the node is unhealthy. A node that is running but not ready
counts as healthy, because a restart would not help.

With --ready, the exit code is also 1 if /readyz fails. Use this in rolling restarts:
a node may be stopped whenever all the others are ready.`,
		Example: `  holdfast healthcheck
  holdfast healthcheck --ready
  holdfast healthcheck /etc/holdfast/holdfast.conf`,
	}, func(ctx context.Context, args []string) error { return p.healthcheck(ctx, file, needReady, args) })
	cmd.Flags().StringVar(&file, "config", "", "the node's config `FILE`")
	cmd.Flags().BoolVar(&needReady, "ready", false, "fail unless the node is ready")
	return cmd
}

func (p program) healthcheck(ctx context.Context, file string, needReady bool, args []string) error {
	named, flags, err := parseDirectiveArgs(args)
	if err != nil {
		return err
	}
	local, err := p.loadLocalNode(cmp.Or(file, named), flags)
	if err != nil {
		return err
	}
	cfg := local.cfg
	if err := checkEndpoint(ctx, cfg, "/healthz"); err != nil {
		return fmt.Errorf("not healthy: %w", local.explain(err))
	}

	switch err := checkEndpoint(ctx, cfg, "/readyz"); {
	case err == nil:
		fmt.Fprintln(p.stdout, "healthy")
	case needReady:
		return fmt.Errorf("not ready: %w", err)
	default:
		fmt.Fprintf(p.stdout, "healthy, but not ready: %v\n", err)
	}
	return nil
}

// checkEndpoint returns nil if a GET request for path on the metrics port succeeds with status 200.
// It retries if the connection is closed without a response, which happens when the port has too
// many connections.
func checkEndpoint(ctx context.Context, cfg *config.Config, path string) error {
	if cfg.MetricsPort == 0 {
		return errors.New("healthcheck needs the metrics port, which is disabled (metrics-port is 0)")
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	scheme := "http"
	if cfg.MetricsTLS {
		scheme = "https"
	}
	url := scheme + "://" + net.JoinHostPort(cfg.LocalHost(), strconv.Itoa(cfg.MetricsPort)) + path
	for {
		err := httpGet(ctx, url)
		if !errors.Is(err, errNoResponse) || ctx.Err() != nil {
			return err
		}
	}
}

var errNoResponse = errors.New("no response")

func httpGet(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	client := http.Client{Transport: &http.Transport{ // bypasses any proxy
		DisableKeepAlives: true,
		// Certificates rarely cover the loopback address, and only the status code matters.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // see above
	}}
	resp, err := client.Do(req)
	if err != nil {
		if op := new(net.OpError); errors.As(err, &op) && op.Op == "dial" {
			return err
		}
		return fmt.Errorf("%w: %w", errNoResponse, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		const limit = 512
		text, _ := io.ReadAll(io.LimitReader(resp.Body, limit))
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return nil
}
