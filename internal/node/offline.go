package node

import (
	"cmp"
	"context"
	"io"
	"log/slog"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// Rekey re-encrypts a stopped node's files with the key in encryption-key-file, or decrypts them if
// that directive is unset. oldKeyFile is the path of the current key, or "" if the files are
// unencrypted. Rekey returns a report for the operator.
func Rekey(cfg *config.Config, log *slog.Logger, oldKeyFile string) (report string, err error) {
	if cfg.Ephemeral {
		return "", errEphemeral
	}
	report, err = datadir.Rekey(&datadir.Options{Dir: cfg.Dir, LogDriver: logstore.Driver{}, EncryptionKeyFile: cfg.EncryptionKeyFile, Logger: log}, oldKeyFile)
	if err != nil {
		return "", err
	}
	return report + "\n", nil
}

// Recover turns a stopped node into a single-node cluster. See [pitr.Recover].
func Recover(cfg *config.Config, log *slog.Logger, accept string) (report string, err error) {
	c, err := stoppedOptions(cfg, log)
	if err != nil {
		return "", err
	}
	return pitr.Recover(c, accept)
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
		own.NodeID = cmp.Or(datadir.StoredID(t.Dir), defaultNodeID)
	}
	c, err := stoppedOptions(&own, log)
	if err != nil {
		return "", err
	}
	return o.Restore(ctx, c, t, withSystem)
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
		return pitr.Offline{}, errEphemeral
	}
	table, err := logTable()
	return pitr.Offline{Config: cfg, Table: table, Log: log}, err
}

func stoppedOptions(cfg *config.Config, log *slog.Logger) (*datadir.Options, error) {
	if cfg.Ephemeral {
		return nil, errEphemeral
	}
	table, err := logTable()
	if err != nil {
		return nil, err
	}
	own := *cfg // the advertised address depends on the ID
	if own.NodeID, err = nodeID(cfg); err != nil {
		return nil, err
	}
	c := raftnode.Config{
		NodeID: own.NodeID, Dir: cfg.Dir, Advertise: own.AdvertisedRaft(), Secret: cfg.ClusterSecret, Password: cfg.NodePassword(), Join: cfg.Join,
		ElectionTimeout: cfg.ElectionTimeout, Logger: log, EncryptionKeyFile: cfg.EncryptionKeyFile,
		Log: raftnode.LogConfig{Driver: logstore.Driver{}, Store: cfg.LogStore, MaxEntryBytes: limits.MaxEntryBytes, Check: raftfsm.CheckEntry},
		// The FSM is used only to verify that the snapshot can be restored.
		FSM: raftfsm.New(raftfsm.Config{Store: store.New(cfg.Databases), Lookup: table.ByName, Clock: clock.System{}, Log: log}),
	}
	for _, p := range cfg.Peers {
		c.Peers = append(c.Peers, datadir.Peer(p))
	}
	return c.DirOptions()
}
