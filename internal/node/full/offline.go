package full

import (
	"cmp"
	"context"
	"io"
	"log/slog"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/node"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/ops/pitr"
)

// Rekey re-encrypts a stopped node's files with the key in encryption-key-file, or decrypts them if
// that directive is unset. oldKeyFile is the path of the current key, or "" if the files are
// unencrypted. Rekey returns a report for the operator.
func Rekey(cfg *config.Config, log *slog.Logger, oldKeyFile string) (report string, err error) {
	if cfg.Ephemeral {
		return "", node.ErrEphemeral
	}
	report, err = datadir.Rekey(&datadir.Options{Dir: cfg.Dir, LogDriver: logstore.Driver{}, EncryptionKeyFile: cfg.EncryptionKeyFile, Logger: log}, oldKeyFile)
	if err != nil {
		return "", err
	}
	return report + "\n", nil
}

// Recover turns a stopped node into a single-node cluster. See [pitr.Recover].
func Recover(cfg *config.Config, log *slog.Logger, accept string) (report string, err error) {
	c, err := node.DirOptions(cfg, logstore.Driver{}, log)
	if err != nil {
		return "", err
	}
	if report, err = pitr.Recover(c, accept); err == nil && cfg.Sharded {
		report += "\n" + pitr.ShardNotice
	}
	return report, err
}

// Export writes Redis commands that recreate the keys as of the target time. See
// [pitr.Offline.Export].
func Export(
	ctx context.Context, cfg *config.Config, log *slog.Logger, t pitr.Target, to io.Writer,
) (keys int64, report string, err error) {
	o, err := offline(cfg, log)
	if err != nil {
		return 0, "", err
	}
	return o.Export(ctx, t, to)
}

// Restore writes the state as of the target time to a new data directory, specified by cfg, or to
// the running cluster t.Into. See [pitr.Offline.Restore] and [pitr.Offline.RestoreLive].
func Restore(
	ctx context.Context, cfg *config.Config, log *slog.Logger, t pitr.Target, withSystem bool,
) (report string, err error) {
	o, err := offline(cfg, log)
	if err != nil {
		return "", err
	}
	if t.Into != nil {
		return o.RestoreLive(ctx, t)
	}
	own := *cfg
	// Generating an ID would write to the new directory.
	if own.NodeID == "" && len(own.Peers) == 0 {
		own.NodeID = cmp.Or(datadir.StoredID(t.Dir), node.DefaultID)
	}
	c, err := node.DirOptions(&own, logstore.Driver{}, log)
	if err != nil {
		return "", err
	}
	if report, err = o.Restore(ctx, c, t, withSystem); err == nil && cfg.Sharded {
		report += "\n" + pitr.ShardNotice
	}
	return report, err
}

// SaveBackup backs up the files of a stopped node. See [pitr.Offline.SaveBackup].
func SaveBackup(ctx context.Context, cfg *config.Config, log *slog.Logger, w *backup.Writer) error {
	o, err := offline(cfg, log)
	if err != nil {
		return err
	}
	return o.SaveBackup(ctx, w)
}

// VerifyBackup checks that a backup can be restored. See [pitr.Offline.VerifyBackup].
func VerifyBackup(
	ctx context.Context, b *backup.Backup, from backup.Store, keys backup.Keys, log *slog.Logger,
) error {
	o, err := offline(nil, log)
	if err != nil {
		return err
	}
	return o.VerifyBackup(ctx, b, from, keys)
}

func offline(cfg *config.Config, log *slog.Logger) (pitr.Offline, error) {
	if cfg != nil && cfg.Ephemeral {
		return pitr.Offline{}, node.ErrEphemeral
	}
	table, err := node.LogTable()
	return pitr.Offline{Config: cfg, Table: table, Log: log}, err
}
