package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/node"
	"github.com/holdfast/holdfast/internal/ops/backup"
)

const backupUsage = `Usage:
  holdfast backup list PLACE
  holdfast backup verify PLACE [--identity FILE]
  holdfast backup prune PLACE --keep TIME
  holdfast backup save PLACE [--server HOST:PORT …] [--recipient KEY]
  holdfast backup save PLACE --from DIR [--encryption-key-file FILE] [--recipient KEY]

PLACE is a folder, or a bucket of an S3-compatible store, as in backup-to. The master saves backups by
itself if backup-to is set. "holdfast restore --from PLACE" restores any second of them.

list shows which time each backup covers, and of which time there is none. verify reads all of them, and
restores each state in memory. prune removes what is not needed to restore the last TIME, such as 168h.
save adds what a running node has and the backup lacks, or a stopped one, or a copy of its data directory.
So a machine of its own can save backups that no node can change.

  --identity FILE   the age key of encrypted backups; without it verify only compares checksums
  --recipient KEY   encrypt for this age key; may be repeated

A running node is reached with:
`

// stateEvery is how much time lies between two whole states that save adds.
const stateEvery = 24 * time.Hour

// backupCall are the arguments of "holdfast backup".
type backupCall struct {
	program
	place      backup.Store
	cfg        *config.Config // of a stopped node; without Dir a running one is asked
	server     server
	recipients []string
	identity   string
	keep       time.Duration
}

// backupVerbs are what the first argument can be.
var backupVerbs = map[string]func(c *backupCall, ctx context.Context) error{
	"list": (*backupCall).list, "verify": (*backupCall).verify, "prune": (*backupCall).prune, "save": (*backupCall).save,
}

// backups carries out "holdfast backup".
func (p program) backups(ctx context.Context, args []string) int {
	c := backupCall{program: p, cfg: config.Default()}
	set := pflag.NewFlagSet("holdfast backup", pflag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.StringVar(&c.cfg.Dir, "from", "", "")
	set.StringVar(&c.cfg.EncryptionKeyFile, "encryption-key-file", "", "")
	set.StringArrayVar(&c.recipients, "recipient", nil, "")
	set.StringVar(&c.identity, "identity", "", "")
	set.DurationVar(&c.keep, "keep", 0, "")
	c.server.flags(set)
	err := set.Parse(args)
	if errors.Is(err, pflag.ErrHelp) || set.Arg(0) == "help" {
		fmt.Fprint(p.stdout, backupUsage, serverUsage)
		return exitOK
	}
	do := backupVerbs[set.Arg(0)]
	switch {
	case err != nil:
	case do == nil || set.NArg() != 2:
		err = errors.New("list, verify, prune or save is needed, and the place of the backups")
	case set.Arg(0) == "prune" && c.keep <= 0:
		err = errors.New("--keep needs a time such as 168h")
	default:
		c.place, err = backup.Open(set.Arg(1))
	}
	if err != nil {
		return p.wrongPast("backup", err.Error())
	}
	if err := do(&c, ctx); err != nil {
		fmt.Fprintf(p.stderr, "holdfast: backup: %v\n", err)
		return exitFailed
	}
	return exitOK
}

func (c *backupCall) list(ctx context.Context) error {
	all, err := backup.List(ctx, c.place)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "FROM\tTO\tSTATES\tMB\tCLUSTER")
	for i := range all {
		b := &all[i]
		fmt.Fprintf(table, "%s\t%s\t%d\t%.1f\t%s\n", second(b.From), second(b.To), b.States(), float64(b.Bytes)/1e6, b.Cluster)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	c.gaps(all)
	return nil
}

// gaps says of which times there is no backup.
func (c *backupCall) gaps(all []backup.Backup) {
	for _, gap := range backup.Gaps(all) {
		fmt.Fprintf(c.stdout, "%s to %s: there is no backup of %s\n", second(gap.From), second(gap.To), gap.Cluster)
	}
}

// second is cluster time, ms, as --at takes it.
func second(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func (c *backupCall) verify(ctx context.Context) error {
	keys, err := backup.Identities(c.identity)
	if err != nil {
		return err
	}
	all, err := backup.List(ctx, c.place)
	if err == nil && len(all) == 0 {
		err = errors.New("there are no backups")
	}
	if err != nil {
		return err
	}
	logger := c.warnings()
	c.gaps(all)
	for i := range all {
		b, done := &all[i], "intact, and restored in memory"
		err := node.VerifyBackup(ctx, b, c.place, keys, logger)
		if errors.Is(err, backup.ErrEncrypted) {
			done = "the checksums match; it is encrypted, so --identity is needed to restore it in memory"
			err = b.Check(ctx, c.place)
		}
		if err != nil {
			return err
		}
		fmt.Fprintf(c.stdout, "%s to %s: %s\n", second(b.From), second(b.To), done)
	}
	return nil
}

func (c *backupCall) prune(ctx context.Context) error {
	removed, err := backup.PruneAll(ctx, c.place, c.keep)
	fmt.Fprintf(c.stdout, "%d files were removed\n", removed)
	return err
}

func (c *backupCall) save(ctx context.Context) error {
	to, err := backup.Recipients(strings.Join(c.recipients, " "))
	if err != nil {
		return fmt.Errorf("--recipient: %w", err)
	}
	logger := c.warnings()
	w := &backup.Writer{Store: c.place, Release: c.version, Every: stateEvery, To: to, Log: logger}
	if c.cfg.Dir != "" {
		if err = node.SaveBackup(ctx, c.cfg, logger, w); err == nil {
			fmt.Fprint(c.stdout, filesOfOne)
		}
	} else {
		err = c.saveRunning(ctx, w)
	}
	if err != nil {
		return err
	}
	return c.list(ctx)
}

// filesOfOne is what to know about a backup that was made of the files of a node.
const filesOfOne = `Saved are the files of one node. If it had lost the others before it was stopped, its last entries are
writes that the cluster has never acknowledged. So they are kept apart from what the cluster saves itself.
`

// saveRunning saves the log of a running node.
func (c *backupCall) saveRunning(ctx context.Context, w *backup.Writer) error {
	conn, err := c.server.dial(ctx, c.environ)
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
