package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/node/full"
)

func (p program) checkConfigCommand() *cobra.Command {
	return withDirectives(&cobra.Command{
		Use:   "check-config [FILE]... [--DIRECTIVE VALUE]...",
		Short: "Validate a redis.conf and sentinel.conf without starting a node",
		Long: `Show how Holdfast handles each line of a config file and a sentinel.conf, and
summarize the resulting setup. The exit code is 2 if the node would not start.`,
		Example: "  holdfast check-config /etc/redis/redis.conf /etc/redis/sentinel.conf",
	}, p.checkConfig)
}

func (p program) checkConfig(ctx context.Context, args []string) error {
	cfg, rows, err := p.explainFiles(args)
	table := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintf(table, "%s\t%s\t%s\n", row.Location, row.Name, cmp.Or(row.Status, "honored"))
	}
	_ = table.Flush()
	if err == nil {
		var warnings []string
		warnings, err = full.Check(ctx, cfg)
		cfg.Warnings = append(cfg.Warnings, warnings...)
	}
	if err != nil {
		fmt.Fprintf(p.stderr, "holdfast: a node would not start with this configuration:\n%v\n", err)
		return exitError(exitUsage)
	}
	describe(p.stdout, cfg)
	return nil
}

// explainFiles loads a config file, a sentinel.conf or both, telling them apart by their contents.
func (p program) explainFiles(args []string) (*config.Config, []config.Row, error) {
	files, flags, err := config.Args(args)
	if err != nil {
		return nil, nil, err
	}
	src := p.baseSources()
	sentinel := ""
	for _, path := range files {
		text, err := os.ReadFile(path) //nolint:gosec // the path is supplied by the user
		if err != nil {
			return nil, nil, err
		}
		location := &src.File
		if config.IsSentinelFile(text) {
			location = &sentinel
		}
		if *location != "" {
			return nil, nil, errors.New("expected at most one config file and one sentinel.conf")
		}
		*location = path
	}
	if sentinel != "" {
		src.Flags = []config.Setting{{Name: "sentinel-config", Value: sentinel}}
	}
	src.Flags = append(src.Flags, flags...)
	return config.Explain(src)
}

// describe prints a summary of the node configuration cfg.
func describe(w io.Writer, cfg *config.Config) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\ndata port\t%s\n", formatPorts(cfg.Port, cfg.TLS.Port))
	fmt.Fprintf(table, "Sentinel port\t%s\n", formatPorts(cfg.SentinelPort, cfg.SentinelTLS.Port))
	fmt.Fprintf(table, "Redis Cluster port\t%s\n", formatPorts(cfg.ClusterPorts()))
	if cfg.Ephemeral {
		fmt.Fprintln(table, "storage\tephemeral; nothing is persisted")
	} else {
		fmt.Fprintf(table, "Raft port\t%s; must be reachable from the other nodes\n", formatPorts(cfg.RaftPort, 0))
	}
	fmt.Fprintf(table, "metrics port\t%s\n", formatPorts(cfg.MetricsPort, 0))
	fmt.Fprintf(table, "master name\t%s\n", strings.Join(cfg.MasterNames, ", "))
	if cfg.ReplicaOf != "" {
		fmt.Fprintf(table, "cluster to join\t%s\n", cfg.ReplicaOf)
	}
	_ = table.Flush()
	for _, warning := range cfg.Warnings {
		fmt.Fprintf(w, "\n%s\n", warning)
	}
}

// formatPorts describes a plaintext port and a TLS port. It omits ports that are 0 (disabled).
func formatPorts(plain, secure int) string {
	var list []string
	if plain != 0 {
		list = append(list, strconv.Itoa(plain))
	}
	if secure != 0 {
		list = append(list, strconv.Itoa(secure)+" with TLS")
	}
	if len(list) == 0 {
		return "none"
	}
	return strings.Join(list, ", ")
}
