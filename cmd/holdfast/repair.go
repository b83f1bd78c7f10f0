package main

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/config"
)

func (p program) recoverCommand() *cobra.Command {
	var clusterID string
	cmd := withDirectives(&cobra.Command{
		Use:   "recover [--accept-loss CLUSTER-ID] " + directiveArgs,
		Short: "Form a new cluster from one node after permanent quorum loss",
		Long: `Make a stopped node the only member of a new cluster. Use this only if a majority
of the nodes is permanently lost. Any writes that this node did not receive are lost.

Pass the node's usual config file and directives. Without --accept-loss, the command
changes nothing; it prints where the node's log ends and how to proceed.`,
		Example: `  holdfast recover /etc/holdfast/holdfast.conf --dir /var/lib/holdfast
  holdfast recover /etc/holdfast/holdfast.conf --accept-loss CLUSTER-ID`,
	}, func(_ context.Context, args []string) error { return p.repair(args, p.recover, clusterID) })
	cmd.Flags().StringVar(&clusterID, "accept-loss", "", "accept possible data loss; pass the current `CLUSTER-ID` to confirm")
	return cmd
}

func (p program) rekeyCommand() *cobra.Command {
	var oldKeyFile string
	cmd := withDirectives(&cobra.Command{
		Use:   "rekey [--old-key KEYFILE] " + directiveArgs,
		Short: "Encrypt, re-encrypt or decrypt a stopped node's data",
		Long: `Encrypt the data directory of a stopped node with the key in encryption-key-file,
or decrypt it if that directive is not set.`,
		Example: `  holdfast rekey /etc/holdfast/holdfast.conf
  holdfast rekey /etc/holdfast/holdfast.conf --old-key /etc/holdfast/key.old`,
	}, func(_ context.Context, args []string) error { return p.repair(args, p.rekey, oldKeyFile) })
	cmd.Flags().StringVar(&oldKeyFile, "old-key", "", "decrypt the existing data with the key in `KEYFILE`")
	return cmd
}

// repair runs op on the data directory of a stopped node and prints the report, even if op fails.
func (p program) repair(args []string, op func(*config.Config, *slog.Logger, string) (string, error), value string) error {
	cfg, err := p.loadConfig(args)
	if err != nil {
		return err
	}
	report, err := op(cfg, p.warningLogger(), value)
	fmt.Fprint(p.stdout, report)
	return err
}
