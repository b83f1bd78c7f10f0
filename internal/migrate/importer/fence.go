package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/primacy"
)

// A Redis master rejects writes while it has fewer replicas than min-replicas-to-write, so the
// fence is a value that no server reaches. These spellings of the directives work in all versions.
const (
	minReplicas   = "min-slaves-to-write"
	maxLag        = "min-slaves-max-lag"
	fenceReplicas = "1000"
)

// Until a cutover has redirected the clients, the master's fence pauses writes instead of rejecting
// them. Redis counts its replicas before it considers CLIENT PAUSE, so that check is turned off by
// a lag of zero, but only in memory. The pause survives a crash on either side: it never expires,
// and a restart, which ends it, restores the rejection from the config file. An operator's CLIENT
// UNPAUSE lifts the fence, however.
const (
	pausedLag     = "0"
	foreverMillis = "3000000000000" // about a century
)

// fenceLag returns the min-replicas-max-lag of this cluster's fences. Any positive value works, so
// it is derived from the cluster ID and shows who set a fence.
func (m *Importer) fenceLag() string {
	const base = 1_000_000_000
	return strconv.Itoa(base + int(crc32.ChecksumIEEE([]byte(m.cfg.Cluster.ID()))%base))
}

// paused reports whether the settings are those of a fence that pauses writes.
func (s redisServer) paused() bool { return s.replicas == fenceReplicas && s.lag == pausedLag }

// Commands that are sent to Redis in batches.
var (
	configRewrite = []string{"CONFIG", "REWRITE"}
	clientUnpause = []string{"CLIENT", "UNPAUSE"}
	killClients   = [][]string{{"CLIENT", "KILL", "TYPE", "normal"}, {"CLIENT", "KILL", "TYPE", "pubsub"}}
	pauseWrites   = [][]string{{"CLIENT", "PAUSE", foreverMillis, "WRITE"}, {"CONFIG", "SET", maxLag, pausedLag}}
)

// configure returns the commands that set the two directives of the fence and save them.
func configure(replicas, lag string) [][]string {
	return [][]string{{"CONFIG", "SET", minReplicas, replicas}, {"CONFIG", "SET", maxLag, lag}, configRewrite}
}

// send sends commands in one packet, which Redis executes without serving other clients in between.
// Unlike MULTI, this needs no further permissions. If the server cannot save its configuration,
// send records a warning; replicas is the value of min-replicas-to-write that it should have saved.
func (r *redisContact) send(ctx context.Context, h heldServer, replicas string, commands [][]string) error {
	err := h.Pipeline(ctx, commands, func(i int, reply resp.Value) error {
		switch {
		case !reply.IsError():
		case slices.Equal(commands[i], clientUnpause) && number(r.info["redis_version"]) < 7:
			// Such a server may lack the command. It is copied by scans, and so is never paused.
		case slices.Equal(commands[i], configRewrite):
			r.warnUnsaved(h.addr, replicas, resp.Error(reply.Bytes()))
		default:
			return resp.Error(reply.Bytes())
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s: %w", h.addr, err)
	}
	return nil
}

func (r *redisContact) warnUnsaved(addr, replicas string, err error) {
	risk := "reject"
	if replicas == fenceReplicas {
		risk = "accept"
	}

	r.m.cfg.Logger.Warn("CONFIG REWRITE failed on a Redis server", "addr", addr, "min-replicas-to-write", replicas, "err", err)
	r.warnings = append(r.warnings, fmt.Sprintf(
		"CONFIG REWRITE failed on %s (%v), so it may %s writes after a restart: set min-replicas-to-write %s in its configuration",
		addr, err, risk, replicas))
}

// fence fences the replicas first, so that a Sentinel failover cannot produce a writable master.
func (r *redisContact) fence(ctx context.Context, s *primacy.State) error {
	if s.Peer.Limits&primacy.NoFence != 0 {
		return nil
	}

	// A final scan can take minutes, and the Sentinels would replace a master paused for that long.
	pause := s.Phase == primacy.Promoting && s.Peer.Kind.Streams() || s.Phase == primacy.Primary && r.source.Paused

	// Check that CLIENT UNPAUSE is permitted before pausing. This lifts no other cluster's fence,
	// because the epoch admits one cutover at a time. Without an epoch, the operator ensures that.
	if pause && !r.source.Paused {
		for _, h := range r.held {
			if err := r.send(ctx, h, fenceReplicas, [][]string{clientUnpause}); err != nil {
				return err
			}
		}
	}

	for i, h := range slices.Backward(r.held) {
		commands := configure(fenceReplicas, r.m.fenceLag())
		if i == 0 && pause {
			commands = append(commands, pauseWrites...)
		}
		if err := r.send(ctx, h, fenceReplicas, commands); err != nil {
			return err
		}
	}
	return nil
}

// redirectGrace is how long writes stay paused after the Sentinels were redirected. Some libraries
// poll the Sentinels once per second, and reconnect to the old master in the meantime.
const redirectGrace = 1500 * time.Millisecond

// disconnect implements primacy.Disconnect.
func (r *redisContact) disconnect(ctx context.Context, s *primacy.State) error {
	if s.Peer.Limits&primacy.NoFence != 0 {
		return nil
	}

	if r.source.Paused && len(r.sentinels) > 0 {
		for _, h := range r.held {
			if err := r.send(ctx, h, fenceReplicas, killClients); err != nil {
				return err
			}
		}
		clock.Sleep(ctx, redirectGrace)
	}

	for _, h := range r.held {
		if err := r.rejectWrites(ctx, h); err != nil {
			return err
		}
	}
	return nil
}

// rejectWrites disconnects the clients of a fenced server, which discards their paused writes, and
// makes the server reject further writes.
func (r *redisContact) rejectWrites(ctx context.Context, h heldServer) error {
	reject := [][]string{{"CONFIG", "SET", maxLag, r.m.fenceLag()}}
	return r.send(ctx, h, fenceReplicas, slices.Concat(reject, killClients, [][]string{clientUnpause}))
}

// disconnectStragglers implements primacy.DisconnectStragglers. It recognizes applications by their
// last command, and so leaves monitoring tools and Sentinels connected.
func (r *redisContact) disconnectStragglers(ctx context.Context, s *primacy.State) error {
	if s.Peer.Limits&primacy.NoFence != 0 {
		return nil
	}

	list, err := r.master.Do(ctx, "CLIENT", "LIST")
	if err != nil {
		return fmt.Errorf("%s: %w", r.addr, err)
	}

	for line := range strings.Lines(string(list.Bytes())) {
		client := map[string]string{}
		for field := range strings.FieldsSeq(line) {
			name, value, _ := strings.Cut(field, "=")
			client[name] = value
		}
		if !r.m.isApplication(client) {
			continue
		}
		if _, err := r.master.Do(ctx, "CLIENT", "KILL", "ID", client["id"]); err != nil {
			return fmt.Errorf("%s: %w", r.addr, err)
		}
	}
	return nil
}

// isApplication reports whether the fields of CLIENT LIST describe a client that uses keys or
// channels.
func (m *Importer) isApplication(client map[string]string) bool {
	if strings.ContainsAny(client["flags"], "MS") || strings.HasPrefix(client["name"], "sentinel-") {
		return false // a replication link or a Sentinel
	}
	if strings.Contains(client["flags"], "P") { // a subscriber
		return true
	}

	spec := m.cfg.Table.ByName(client["cmd"])
	return spec != nil && (spec.HasKeys() || spec.Publishes() || spec.Group == "transactions")
}

// unfence lifts the fences on the replicas first, and then on the master.
func (r *redisContact) unfence(ctx context.Context, s *primacy.State) error {
	if s.Peer.Limits&primacy.NoFence != 0 {
		return nil
	}

	current := make([]redisServer, len(r.held))
	for i, h := range r.held {
		settings, err := readSettings(ctx, h.Client, h.addr)
		if err != nil {
			return fmt.Errorf("%s: %w", h.addr, err)
		}
		current[i] = settings
	}

	// A cluster records its epoch before it sets a fence, so this check covers all fences above.
	if s.Peer.Limits&primacy.NoEpoch == 0 {
		if _, holder, err := r.readEpoch(ctx, r.held[0].Client); err != nil || holder == primacy.HeldByOther {
			return cmp.Or(err, errors.New("another cluster is taking over from the Redis server"))
		}
	}

	// Sentinels consider a master down if it stays paused, as it does if this cluster crashes. Any
	// writes that it accepted during or after their failover would be lost.
	if s.Phase != primacy.Releasing && r.failingOver(ctx) {
		return errors.Join(errors.New("a Sentinel failover is in progress"), r.endPauses(ctx, current))
	}

	for i, h := range slices.Backward(r.held) {
		// An interrupted attempt may have lifted the fence without saving the change. Such a server
		// is not unpaused, because another cluster may have fenced it since the check above.
		commands := [][]string{configRewrite}
		halfLifted := current[i].lag == r.m.fenceLag() || current[i].lag == pausedLag && h.lag != pausedLag
		if current[i].replicas == fenceReplicas || halfLifted {
			commands = append(configure(h.replicas, h.lag), clientUnpause)
		}
		if err := r.send(ctx, h, h.replicas, commands); err != nil {
			return err
		}
	}
	return nil
}

// endPauses makes the paused servers reject writes instead, so that they respond to the Sentinels
// again. current holds the settings of the held servers.
func (r *redisContact) endPauses(ctx context.Context, current []redisServer) error {
	var errs []error
	for i, h := range r.held {
		if current[i].paused() {
			errs = append(errs, r.rejectWrites(ctx, h))
		}
	}
	return errors.Join(errs...)
}

// failingOver reports whether the Sentinels have agreed to replace the master, or have yet to
// demote the previous one.
func (r *redisContact) failingOver(ctx context.Context) bool {
	if len(r.sentinels) == 0 {
		return false
	}

	isReplacing := func(s sentinel) bool { return s.err == nil && s.isReplacing(ctx, r.addr) }
	isMaster := func(h heldServer) bool {
		info, err := h.Info(ctx, "replication")
		return err == nil && upstreamOf(info) == ""
	}
	return slices.ContainsFunc(r.sentinels, isReplacing) || slices.ContainsFunc(r.held[1:], isMaster)
}
