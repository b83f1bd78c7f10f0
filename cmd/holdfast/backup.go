package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/node/full"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// snapshotInterval is how often "backup save" includes a full snapshot.
const snapshotInterval = 24 * time.Hour

// backupCall holds the arguments of a "holdfast backup" subcommand.
type backupCall struct {
	prog  program
	store backup.Store
	// cfg specifies where a stopped node's files are. If cfg.Dir is empty, a running node is used
	// instead.
	cfg        *config.Config
	server     server
	recipients []string
	identity   string
	retention  time.Duration
}

func (p program) backupCommand() *cobra.Command {
	c := &backupCall{prog: p, cfg: config.Default()}
	list := c.subcommand(c.list, &cobra.Command{
		Use:     "list LOCATION",
		Short:   "List backups and the gaps between them",
		Example: "  holdfast backup list https://s3.eu-central-1.amazonaws.com/BUCKET/PREFIX",
	})
	verify := c.subcommand(c.verify, &cobra.Command{
		Use:   "verify LOCATION",
		Short: "Check that all backups can be restored",
		Long: `Read all backups, restore each snapshot in memory and replay the log after it, then
print the latest restore point. The exit code is 1 if a file is corrupt or missing.

For encrypted backups, only the checksums are verified unless --identity is given.
The identity must then decrypt the newest backup; it need not decrypt older ones.`,
		Example: "  holdfast backup verify /backups --identity key.txt",
	})
	verify.Flags().StringVar(&c.identity, "identity", "", "age identity `FILE` for encrypted backups")
	prune := c.subcommand(c.prune, &cobra.Command{
		Use:     "prune LOCATION --keep DURATION",
		Short:   "Delete backup files that are outside the retention period",
		Example: "  holdfast backup prune /backups --keep 168h",
	})
	prune.Flags().DurationVar(&c.retention, "keep", 0, "keep the files needed to restore to any time in the last `DURATION`")
	return commandGroup(&cobra.Command{
		Use:   "backup",
		Short: "List, verify, prune or save backups",
		Long: `Manage backups. LOCATION is a directory or an S3-compatible bucket, as in the
backup-to directive. If backup-to is set, the master saves backups automatically.
Use "holdfast restore --from LOCATION" to restore to any point in time covered by the backups.`,
		Example: `  holdfast backup list /backups
  holdfast backup prune /backups --keep 168h`,
	}, list, verify, prune, c.saveCommand())
}

func (c *backupCall) saveCommand() *cobra.Command {
	cmd := c.subcommand(c.save, &cobra.Command{
		Use:   "save LOCATION",
		Short: "Create or update a backup from a running or stopped node",
		Long: `Copy any data that is not yet backed up to LOCATION. Data is read from a running node
or, with --from, from a stopped node's data directory or a copy of it. Run this on a
separate machine to keep backups that no node can modify.` + connectionHelp,
		Example: `  holdfast backup save /backups --server 10.0.0.2:6379 --recipient age1...
  holdfast backup save /backups --from /var/lib/holdfast`,
	})
	set := cmd.Flags()
	set.SortFlags = false
	set.StringVar(&c.cfg.Dir, "from", "", "read the data directory `DIR` instead of using --server")
	set.StringVar(&c.cfg.EncryptionKeyFile, "encryption-key-file", "", "decrypt the data directory with the key in `FILE`")
	set.StringArrayVar(&c.recipients, "recipient", nil, "encrypt to this age public `KEY` (repeatable)")
	c.server.addFlags(set)
	return cmd
}

// subcommand configures cmd to open the backup location and then call run.
func (c *backupCall) subcommand(run func(ctx context.Context) error, cmd *cobra.Command) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(args) != 1 {
			return usagef("expected one argument: the backup location")
		}
		if c.store, err = backup.Open(args[0]); err != nil {
			return usageError{err}
		}
		return run(cmd.Context())
	}
	return cmd
}

func (c *backupCall) list(ctx context.Context) error {
	catalog, err := backup.List(ctx, c.store)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(c.prog.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "FROM\tTO\tSNAPSHOTS\tMB\tCLUSTER")
	for i := range catalog.Backups {
		b := &catalog.Backups[i]
		fmt.Fprintf(table, "%s\t%s\t%d\t%.1f\t%s\n", formatSeconds(b.From), formatSeconds(b.To), b.Snapshots(), float64(b.Bytes)/1e6, b.Cluster)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	c.printGaps(&catalog)
	return nil
}

// printGaps prints the periods that cannot be restored and the snapshots that lack a part.
func (c *backupCall) printGaps(catalog *backup.Catalog) {
	out := c.prog.stdout
	for _, gap := range backup.Gaps(catalog.Backups) {
		fmt.Fprintf(out, "%s to %s: no backup of cluster %s\n", formatSeconds(gap.From), formatSeconds(gap.To), gap.Cluster)
	}
	for _, hole := range catalog.Holes {
		if hole.From == 0 {
			fmt.Fprintf(out, "MISSING FILES: cluster %s has no complete snapshot\n", hole.Cluster)
			continue
		}
		fmt.Fprintf(out, "MISSING FILES: the backup chain of cluster %s ends at %s, but was saved until %s\n",
			hole.Cluster, clock.FormatMilli(hole.From), clock.FormatMilli(hole.To))
	}
	for _, name := range catalog.Incomplete {
		fmt.Fprintf(out, "MISSING FILES: snapshot %s is incomplete\n", name)
	}
}

// formatSeconds formats a cluster time, given in Unix ms, as a value for the --at flag.
func formatSeconds(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func (c *backupCall) verify(ctx context.Context) error {
	keys, err := backup.Identities(c.identity)
	if err != nil {
		return err
	}
	catalog, err := backup.List(ctx, c.store)
	if err != nil {
		return err
	}
	var problems []error
	if len(catalog.Holes)+len(catalog.Incomplete) > 0 {
		problems = append(problems, errors.New("backup files are missing"))
	} else if len(catalog.Backups) == 0 {
		return errors.New("no backups found")
	}
	c.printGaps(&catalog)
	newest := map[string]int64{} // by cluster ID
	for i := range catalog.Backups {
		b := &catalog.Backups[i]
		superseded := slices.ContainsFunc(catalog.Backups, func(later backup.Backup) bool {
			return datadir.BaseID(later.Cluster) == datadir.BaseID(b.Cluster) && later.To > b.To
		})
		end, result, err := c.verifyOne(ctx, b, keys, superseded)
		if err != nil {
			problems, result = append(problems, err), "FAILED"
		}
		fmt.Fprintf(c.prog.stdout, "%s to %s: %s\n", formatSeconds(b.From), formatSeconds(b.To), result)
		newest[b.Cluster] = max(newest[b.Cluster], end)
	}
	for _, cluster := range slices.Sorted(maps.Keys(newest)) {
		instant := "none"
		if newest[cluster] != 0 {
			instant = clock.FormatMilli(newest[cluster])
		}
		fmt.Fprintf(c.prog.stdout, "latest restore point for cluster %s: %s\n", cluster, instant)
	}
	return errors.Join(problems...)
}

// verifyOne verifies a backup and returns its latest restore point, or 0 if it has none. A
// superseded backup may be encrypted to earlier recipients, which is not an error.
func (c *backupCall) verifyOne(
	ctx context.Context, b *backup.Backup, keys backup.Keys, superseded bool,
) (newest int64, result string, err error) {
	err = full.VerifyBackup(ctx, b, c.store, keys, c.prog.warningLogger())
	switch {
	case err == nil:
		return b.To, "intact, restored in memory", nil
	case errors.Is(err, backup.ErrEncrypted):
		newest, err = b.Check(ctx, c.store)
		return newest, "checksums match; pass --identity to decrypt the backup and test a restore", err
	case errors.Is(err, backup.ErrWrongKey) && superseded:
		_, err = b.Check(ctx, c.store)
		return 0, "checksums match; encrypted to other recipients, so this identity cannot restore it", err
	case errors.Is(err, backup.ErrCorrupt):
		if newest, corrupt := b.Check(ctx, c.store); corrupt != nil {
			return newest, "", corrupt
		}
	}
	return 0, "", err
}

func (c *backupCall) prune(ctx context.Context) error {
	if c.retention <= 0 {
		return usagef("--keep requires a duration such as 168h")
	}
	removed, err := backup.PruneAll(ctx, c.store, c.retention)
	fmt.Fprintf(c.prog.stdout, "removed %d files\n", removed)
	return err
}

func (c *backupCall) save(ctx context.Context) error {
	to, err := backup.Recipients(strings.Join(c.recipients, " "))
	if err != nil {
		return fmt.Errorf("--recipient: %w", err)
	}
	logger := c.prog.warningLogger()
	w := &backup.Writer{Store: c.store, Release: c.prog.version, Every: snapshotInterval, To: to, Log: logger}
	if c.cfg.Dir != "" {
		if err = full.SaveBackup(ctx, c.cfg, logger, w); err == nil {
			fmt.Fprint(c.prog.stdout, offlineBackupNote)
		}
	} else {
		err = c.saveRunning(ctx, w)
	}
	if err != nil {
		return err
	}
	return c.list(ctx)
}

const offlineBackupNote = `This backup comes from a single node's files and is stored separately from the cluster's backups,
because it may include writes that were never acknowledged if the node lost contact with the cluster before stopping.
`

func (c *backupCall) saveRunning(ctx context.Context, w *backup.Writer) error {
	if err := c.server.configure(c.prog); err != nil {
		return err
	}
	conn, err := c.server.dial(ctx, c.prog.environ)
	if err != nil {
		return err
	}
	defer conn.Close()
	from, err := openLog(ctx, conn)
	if err != nil {
		return err
	}
	w.Cluster = from.cluster
	_, err = w.Save(ctx, from)
	return err
}
