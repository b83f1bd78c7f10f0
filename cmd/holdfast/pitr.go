package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ops/pitr"
)

// pitrOptions holds the flags that export and restore share.
type pitrOptions struct {
	target        pitr.Target
	timeFlag      string // "at" for restore, "until" for export
	at, deadlines string
}

func (o *pitrOptions) flags(timeFlag string) *pflag.FlagSet {
	o.timeFlag = timeFlag
	set := newFlagSet()
	set.StringVar(&o.at, timeFlag, "", "target `TIME` on the cluster clock, such as 2026-12-17T20:14:03Z")
	set.StringArrayVar(&o.target.Match, "match", nil, "select only keys matching the glob `PATTERN` (repeatable)")
	set.StringArrayVar(&o.target.Removed, "keep-removed", nil,
		"omit keys deleted after TIME by `COMMAND[:USER]`, such\nas DEL:app (repeatable); \"none\" omits no keys")
	set.StringVar(&o.deadlines, "deadlines", "keep",
		"`MODE` for expire times: 'keep' leaves them unchanged,\n'shift' adds the time elapsed since TIME")
	set.StringVar(&o.target.Identity, "identity", "", "age identity `FILE` for encrypted backups")
	set.StringVar(&o.target.Cluster, "cluster", "", "use the cluster with this `ID` if the source has several")
	return set
}

func (o *pitrOptions) addIgnoreLater(set *pflag.FlagSet) {
	set.BoolVar(&o.target.IgnoreLater, "ignore-later", false,
		"skip the log after TIME if replaying it crashes;\nlater deletions are then not reported")
}

// validate checks the flags and stores their parsed values in o.target.
func (o *pitrOptions) validate() (err error) {
	if o.target.At, err = time.Parse(time.RFC3339, o.at); err != nil {
		return usagef("--%s needs a time such as 2026-12-17T20:14:03Z", o.timeFlag)
	}
	if o.target.Shift = o.deadlines == "shift"; !o.target.Shift && o.deadlines != "keep" && o.deadlines != "" {
		return usagef("--deadlines must be 'keep' or 'shift'")
	}
	return nil
}

// newFlagSet returns a flag set that contains the flags of sets, in order.
func newFlagSet(sets ...*pflag.FlagSet) *pflag.FlagSet {
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	all.SortFlags = false
	for _, set := range sets {
		all.AddFlagSet(set)
	}
	return all
}

func (p program) exportCommand() *cobra.Command {
	var o pitrOptions
	cmd := withDirectives(&cobra.Command{
		Use:   "export --until TIME [flags] " + directiveArgs,
		Short: "Export a point-in-time copy of the keys as Redis commands",
		Long: `Write the keys that existed at TIME to stdout as commands for "redis-cli --pipe".
A report of the commands that deleted keys after TIME goes to stderr.

The --dir directive names the source: a stopped node's data directory, a copy of it,
or a backup location. The source is not modified. If the data directory is
encrypted, also set --encryption-key-file.`,
		Example: `  holdfast export --dir /var/lib/holdfast --until 2026-12-17T20:14:03Z > keys.resp
  redis-cli --pipe < keys.resp`,
	}, func(ctx context.Context, args []string) error {
		if err := o.validate(); err != nil {
			return err
		}
		cfg, err := p.loadConfig(args)
		if err != nil {
			return err
		}
		preferOOMKill()
		o.target.Dir = cfg.Dir
		_, report, err := p.export(ctx, cfg, p.warningLogger(), o.target, p.stdout)
		fmt.Fprint(p.stderr, report)
		return err
	})
	cmd.Flags().SortFlags = false
	cmd.Flags().AddFlagSet(o.flags("until"))
	o.addIgnoreLater(cmd.Flags())
	return cmd
}

type restoreOptions struct {
	pitrOptions
	server                  server
	keyFile                 string
	withSystem, withPresent bool
}

const restoreHelp = `Restore keys as of TIME from a stopped node's data directory, a copy of it, or a
backup location. The source is not modified.

With --server, keys deleted after TIME are written back to a running cluster.
Otherwise, a data directory for a new cluster is created at --dir; this mode also
accepts the new node's config file and directives.

Both modes report the commands that deleted keys after TIME. Those deletions may be
logouts, so nothing is written until --keep-removed specifies which keys stay deleted.

Use --with-present if the source is a copy that predates the data loss. Sessions
that ended after the copy was made are then restored too.`

func (p program) restoreCommand() *cobra.Command {
	var o restoreOptions
	common, offline, online := newFlagSet(), newFlagSet(), newFlagSet()
	common.StringVar(&o.target.Dir, "from", "", "read from `SOURCE`, a data directory or backup location")
	common.AddFlagSet(o.flags("at"))
	o.addIgnoreLater(offline)
	offline.Lookup("ignore-later").Usage += " (--dir only)"
	offline.BoolVar(&o.withSystem, "with-system", false, "also roll back users, settings and scripts (--dir only)")
	online.BoolVar(&o.withPresent, "with-present", false, "also restore keys never deleted in SOURCE (--server only)")
	online.StringVar(&o.keyFile, "encryption-key-file", "", "decrypt the data directory with the key in `FILE`")
	o.server.addFlags(online)
	online.Lookup("server").DefValue = "" // --server selects the mode, so do not show a default
	cmd := withDirectives(&cobra.Command{
		Use:   "restore --from SOURCE --at TIME (--server HOST:PORT | --dir NEW) [flags]",
		Short: "Restore keys to their state at a point in time",
		Long:  restoreHelp + connectionHelp,
		Example: `  holdfast restore --from /backups --at 2026-12-17T20:14:03Z --server 10.0.0.2:6379 \
      --keep-removed DEL:app
  holdfast restore /etc/holdfast/holdfast.conf --from /var/lib/holdfast \
      --at 2026-12-17T20:14:03Z --keep-removed none --dir /var/lib/holdfast-new`,
	}, nil)
	cmd.Flags().SortFlags = false
	cmd.Flags().AddFlagSet(newFlagSet(common, offline, online))
	// Each mode parses only its own flags, because --user and --encryption-key-file are ordinary
	// flags in --server mode but directives in --dir mode.
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		flags, run := offline, p.restoreOffline
		if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg+"=", "--server=") }) {
			flags, run = online, p.restoreOnline
		}
		rest, err := parseOwnFlags(newFlagSet(common, flags), args)
		if err = cmp.Or(err, o.validate()); err != nil {
			return err
		}
		preferOOMKill()
		report, err := run(cmd.Context(), &o, rest)
		fmt.Fprint(p.stdout, report)
		return err
	}
	return cmd
}

var errMissingFrom = errors.New("--from must name a stopped node's data directory or a backup location")

// restoreOffline creates the data directory of a new cluster.
func (p program) restoreOffline(ctx context.Context, o *restoreOptions, args []string) (report string, err error) {
	cfg, err := p.loadConfig(args)
	if err != nil {
		return "", err
	}
	if o.target.Dir == "" {
		return "", errMissingFrom
	}
	return p.restore(ctx, cfg, p.warningLogger(), o.target, o.withSystem)
}

// restoreOnline writes keys to a running cluster over client connections.
func (p program) restoreOnline(ctx context.Context, o *restoreOptions, args []string) (report string, err error) {
	if len(args) > 0 {
		return "", usagef("unknown flag or argument; --server cannot be combined with config files, directives, --with-system or --ignore-later")
	}
	if o.target.Dir == "" {
		return "", usageError{errMissingFrom}
	}
	cfg := config.Default()
	cfg.EncryptionKeyFile = o.keyFile
	o.target.Into = &pitr.LiveCluster{All: o.withPresent}
	return p.restoreKeys(ctx, &o.server, cfg, o.target)
}
