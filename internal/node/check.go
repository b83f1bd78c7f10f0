package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/ha/users"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// Check reports whether the current user could start a node with configuration c on this machine.
// It returns the warnings that the node would log and any errors that would stop it. It validates c
// in the same way as Open but changes nothing. The server being replaced is usually still running,
// so it is not an error if the ports or the data directory are in use. Check does not read the log
// or the snapshots.
func Check(ctx context.Context, c *config.Config) (warnings []string, err error) {
	_, usersErr := users.Read(c)
	err = errors.Join(usersErr, certs.CheckPorts(c), c.CheckScriptMemory(limits.MachineMemory()))
	return users.Warnings(c), errors.Join(err, checkCluster(*c), checkListeners(ctx, c), checkLogFile(c))
}

func checkCluster(c config.Config) error {
	id, err := fixedNodeID(&c)
	if err != nil {
		return err
	}
	c.NodeID = cmp.Or(id, "generated")
	if err := raftnode.Check(bootstrapConfig(&c, new(Node).findCluster)); err != nil || c.Ephemeral {
		return err
	}
	_, err = registry.StoredRunID(c.Dir)
	return err
}

func checkListeners(ctx context.Context, c *config.Config) error {
	for _, p := range new(sockets).ports(c, &Config{}) {
		if p.port == 0 {
			continue
		}
		if err := listen.CheckPort(ctx, p.addrs, p.port); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	if c.UnixSocket == "" {
		return nil
	}
	if err := listen.CheckUnix(c.UnixSocket, c.Dir); err != nil {
		return fmt.Errorf("unixsocket: %w", err)
	}
	return nil
}

func checkLogFile(c *config.Config) error {
	if c.LogFile == "" {
		return nil
	}
	if err := durable.CheckFile(c.LogFile); err != nil {
		return fmt.Errorf("logfile: %w", err)
	}
	return nil
}

// DirOptions returns the options for opening the data directory of a stopped node.
func DirOptions(cfg *config.Config, driver raftlog.Driver, log *slog.Logger) (*datadir.Options, error) {
	if cfg.Ephemeral {
		return nil, ErrEphemeral
	}
	table, err := LogTable()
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
		Log: raftnode.LogConfig{Driver: driver, Store: cfg.LogStore, MaxEntryBytes: limits.MaxEntryBytes, Check: raftfsm.CheckEntry},
		// The FSM is used only to verify that the snapshot can be restored.
		FSM: raftfsm.New(raftfsm.Config{Store: store.New(cfg.Databases), Lookup: table.ByName, Clock: clock.System{}, Log: log}),
	}
	for _, p := range cfg.Peers {
		c.Peers = append(c.Peers, datadir.Peer(p))
	}
	return c.DirOptions()
}
