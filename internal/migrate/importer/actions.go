package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/primacy"
)

// redisServer is an element of primacy.Peer.Servers: a server that a cutover fences, and the
// settings to restore when the fence is lifted.
type redisServer struct{ addr, replicas, lag string }

// unfencedServer returns a server with Redis's default settings.
func unfencedServer(addr string) redisServer { return redisServer{addr, "0", "10"} }

func (s redisServer) String() string { return s.addr + "," + s.replicas + "," + s.lag }

func serversOf(peer primacy.Peer) (list []redisServer) {
	for _, text := range peer.Servers.Elements() {
		if f := strings.Split(text, ","); len(f) == 3 {
			list = append(list, redisServer{f[0], f[1], f[2]})
		}
	}
	return list
}

func isServer(peer primacy.Peer, addr string) bool {
	return slices.ContainsFunc(serversOf(peer), func(s redisServer) bool { return s.addr == addr })
}

// heldServer is a connection over which a server's fence may be changed.
type heldServer struct {
	*respclient.Client
	redisServer
}

// execute executes actions in order, and stops at the first one that fails on the master.
func (r *redisContact) execute(ctx context.Context, s *primacy.State, actions []primacy.Action) error {
	var redirectErr error
	for _, a := range actions {
		needsHold := a != primacy.Redirect && a != primacy.Advertise && a != primacy.DisconnectStragglers
		if needsHold && r.held == nil {
			if err := r.hold(ctx, s); err != nil {
				return err
			}
		}

		err := r.executeOne(ctx, s, a)
		if a == primacy.Redirect { // a faulty Sentinel must not keep clients waiting on Redis
			redirectErr = err
		} else if err != nil {
			return err
		}
	}
	if redirectErr != nil {
		return redirectErr
	}

	// A replica or a Sentinel that is down must not block a change of primary. It only delays the
	// last step, because the cluster has to remember the server until its fence is lifted.
	if !slices.Contains(actions, primacy.UnfenceRedis) {
		return nil
	}
	return errors.Join(r.incomplete...)
}

func (r *redisContact) executeOne(ctx context.Context, s *primacy.State, a primacy.Action) error {
	if a != primacy.Drain && a != primacy.Reverse { // these take as long as they make progress
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, adminTimeout)
		defer cancel()
	}
	switch a {
	case primacy.Drain:
		return r.drain(ctx, s)
	case primacy.WriteEpoch:
		return r.writeEpoch(ctx, s)
	case primacy.FenceRedis:
		return r.fence(ctx, s)
	case primacy.CheckEpoch:
		return r.checkEpoch(ctx, s)
	case primacy.UnfenceRedis:
		return r.unfence(ctx, s)
	case primacy.Reverse:
		return r.reverse(ctx, s)
	case primacy.Detach:
		return r.detach(ctx)
	case primacy.Redirect, primacy.Advertise:
		return r.redirect(ctx, s, a)
	case primacy.Disconnect:
		return r.disconnect(ctx, s)
	case primacy.DisconnectStragglers:
		return r.disconnectStragglers(ctx, s)
	}
	return nil
}

// hold opens a connection to the master, followed by one to each other server that can be reached.
// It closes the connections that earlier masters of this cluster have held, and then confirms that
// this node is still the master. A deposed master can therefore never undo a later one's actions.
func (r *redisContact) hold(ctx context.Context, s *primacy.State) error {
	servers := serversOf(s.Peer)
	master := unfencedServer(r.addr)
	if i := slices.IndexFunc(servers, func(s redisServer) bool { return s.addr == r.addr }); i >= 0 {
		master = servers[i]
		servers = slices.Delete(servers, i, i+1)
	}
	servers = slices.Insert(servers, 0, master)
	clients := make([]*respclient.Client, len(servers))
	errs := parallel(len(servers), func(i int) (err error) {
		clients[i], err = r.m.connectExclusively(ctx, servers[i].addr, s.Peer.Limits&primacy.NoFence == 0)
		return err
	})
	for i, c := range clients {
		if errs[i] == nil {
			r.held = append(r.held, heldServer{c, servers[i]})
		} else {
			errs[i] = fmt.Errorf("%s: %w", servers[i].addr, errs[i])
			r.incomplete = append(r.incomplete, errs[i])
		}
	}
	if err := errors.Join(r.incomplete...); err != nil && (errs[0] != nil || s.Phase == primacy.Promoting && s.Peer.Kind == primacy.RedisCluster) {
		return err
	}
	return r.m.confirm(ctx, s)
}

// connectExclusively connects to a server. If exclusive is set, it also closes the connections that
// this cluster has previously opened in the same way.
func (m *Importer) connectExclusively(ctx context.Context, addr string, exclusive bool) (*respclient.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	server := m.server(addr)
	server.Name = "holdfast-cutover-" + m.cfg.Cluster.ID()
	c, err := server.Connect(ctx)
	if err != nil || !exclusive {
		return c, err
	}
	list, err := c.Do(ctx, "CLIENT", "LIST")
	for line := range strings.Lines(string(list.Bytes())) {
		if id, _, _ := strings.Cut(strings.TrimPrefix(line, "id="), " "); err == nil && strings.Contains(line, " name="+server.Name+" ") {
			_, err = c.Do(ctx, "CLIENT", "KILL", "ID", id) // Redis skips the calling connection
		}
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// drain waits for the master's last writes, and checks that it has remained the master.
func (r *redisContact) drain(ctx context.Context, s *primacy.State) error {
	if !s.Peer.Kind.Streams() {
		return r.m.replicator.Drain(ctx, nil)
	}
	if err := r.m.catchUp(ctx, r.held[0].Client); err != nil {
		return err
	}
	for _, h := range r.held[1:] {
		if info, err := h.Info(ctx, "replication"); err != nil || upstreamOf(info) == "" {
			return cmp.Or(err, fmt.Errorf("the Redis server at %s has become a master", h.addr))
		}
	}
	return nil
}

const (
	// reverseStall is how long Redis may make no progress as a replica.
	reverseStall = 15 * time.Second
	reversePoll  = 10 * time.Millisecond
)

// reverse makes the master a replica of this node, and waits until it has caught up. While the
// cluster is still serving, reverse also waits for the master's own replicas. Until their full sync
// they have the data from before the cutover, which a Sentinel failover would bring back.
func (r *redisContact) reverse(ctx context.Context, s *primacy.State) error {
	if err := r.replicateFromSelf(ctx, r.held[0].Client); err != nil {
		return err
	}
	if err := r.awaitReplica(ctx, r.held[0]); err != nil {
		return err
	}
	if err := awaitAOF(ctx, r.held[0]); err != nil || !s.HoldsEpoch {
		return err
	}
	for _, h := range r.held[1:] {
		if err := r.awaitReplica(ctx, h); err != nil {
			return err
		}
	}
	// A replica ignores maxmemory, but Redis would evict keys or reject writes once it is a master.
	info, err := r.held[0].Info(ctx, "memory")
	if limit := number(info["maxmemory"]); limit > 0 && number(info["used_memory"]) > limit {
		return fmt.Errorf("the data exceeds the maxmemory of the Redis server at %s; raise that limit", r.addr)
	}
	return err
}

// awaitReplica waits until a server has every write that this node had applied when the server's
// link came up.
func (r *redisContact) awaitReplica(ctx context.Context, h heldServer) error {
	var target psyncserver.Status
	last, progressed := "", r.m.cfg.Clock.Boot()
	for clock.Sleep(ctx, reversePoll) {
		info, err := h.Info(ctx, "replication")
		if err != nil {
			return fmt.Errorf("%s: %w", h.addr, err)
		}
		if up := info["master_link_status"] == "up"; up && target.ID != info["master_replid"] {
			target = r.m.stream(info["master_replid"])
		}
		if target.ID != "" && target.ID == info["master_replid"] && number(info["slave_repl_offset"]) >= target.Offset {
			if target.Lost {
				r.warnings = append(r.warnings, "hash field TTLs were not transferred, so those fields will not expire in Redis")
			}
			return nil
		}
		now := r.m.cfg.Clock.Boot()
		if info["master_sync_in_progress"] == "1" || info["slave_repl_offset"] != last {
			last, progressed = info["slave_repl_offset"], now
		}
		if now-progressed > reverseStall {
			return fmt.Errorf("the Redis server at %s is not replicating from this cluster; "+
				"check its log, and its replicaof, masteruser, masterauth and tls-replication settings", h.addr)
		}
	}
	return ctx.Err()
}

// awaitAOF waits until a server is not rewriting its append-only file. After a full sync, the file
// holds the data from before the sync until that rewrite has finished.
func awaitAOF(ctx context.Context, h heldServer) error {
	for {
		switch info, err := h.Info(ctx, "persistence"); {
		case err != nil:
			return fmt.Errorf("%s: %w", h.addr, err)
		case info["aof_enabled"] != "1":
			return nil
		case info["aof_rewrite_in_progress"] == "1":
		case info["aof_last_bgrewrite_status"] == "err":
			return fmt.Errorf("the Redis server at %s failed to rewrite its append-only file; check its log, and run BGREWRITEAOF", h.addr)
		case info["aof_rewrite_scheduled"] != "1":
			return nil
		}
		if !clock.Sleep(ctx, reversePoll) {
			return ctx.Err()
		}
	}
}

// detach makes the master stop replicating. Writes stay paused until unfence has saved the server's
// configuration, because a restart would otherwise turn it into a replica again and discard them.
func (r *redisContact) detach(ctx context.Context) error {
	const pauseMillis = "4000"
	if _, err := r.held[0].Do(ctx, "CLIENT", "PAUSE", pauseMillis, "WRITE"); err != nil {
		return err
	}
	_, err := r.held[0].Do(ctx, "REPLICAOF", "NO", "ONE")
	return err
}

// replicateFromSelf sends REPLICAOF. A Redis master often has no masterauth; if this cluster
// requires a password, Redis then gets the credentials that the cluster's own nodes would use.
func (r *redisContact) replicateFromSelf(ctx context.Context, c *respclient.Client) error {
	self, ok := r.m.cfg.Cluster.Master()
	if !ok {
		return errNoMaster
	}
	auth, err := c.Setting(ctx, "masterauth")
	if err != nil {
		return err
	}
	anyone := r.m.cfg.Store.Users().Find("default")
	open := anyone != nil && anyone.Enabled() && anyone.NoPass() // AUTH would then fail
	if login := r.m.cfg.Settings.Config(); auth == "" && !open && login.NodePassword() != "" {
		user, password := login.MasterUser, login.NodePassword()
		if login.RequirePass != "" {
			user, password = "", login.RequirePass
		}
		if _, err := c.Do(ctx, "CONFIG", "SET", "masteruser", user, "masterauth", password); err != nil {
			return err
		}
	}
	if secure, _ := c.Setting(ctx, "tls-replication"); secure == "yes" { // absent if built without TLS
		port, _ := r.m.cfg.Settings.Config().AdvertisedTLS()
		self.DataPort = cmp.Or(port, self.DataPort)
	}
	_, err = c.Do(ctx, "REPLICAOF", self.DataHost, strconv.Itoa(self.DataPort))
	return err
}

// stream returns the state of this node's replication stream with the given ID, or the zero Status.
func (m *Importer) stream(id string) psyncserver.Status {
	for _, s := range m.cfg.Streams() {
		if s.ID == id {
			return s
		}
	}
	return psyncserver.Status{}
}
