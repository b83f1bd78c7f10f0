package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/migrate/replicator"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// maxServers limits the number of Redis servers and of Sentinels that the state records.
const maxServers = 48

// Start implements IMPORT START.
func (m *Importer) Start(ctx context.Context, from adminapi.ImportSource, o adminapi.Options) (warning string, err error) {
	release, err := m.acquire(ctx, "start an import", true)
	if err != nil {
		return "", err
	}
	defer release()
	peer, err := m.discover(ctx, from, o)
	if err != nil {
		return "", err
	}
	c := m.pollRedis(ctx, &primacy.State{Peer: peer})
	defer c.close()
	if c.err != nil {
		return "", c.err
	}
	source := c.redis.source
	if source.Holder == primacy.HeldByOther {
		return "", fmt.Errorf("another Holdfast cluster has taken over from the Redis server at %s. Run \"holdfast import rollback\" "+
			"on that cluster, or if it no longer exists, follow \"Return to Redis after losing the cluster\" in the migration guide", c.peer.Addr)
	}
	follow := primacy.Follow{Peer: c.peer, Epoch: source.Epoch, Writable: !source.Fenced}
	if err := m.mayFollow(&follow, o); err != nil {
		return "", err
	}
	if err := m.survey(ctx, &follow.Peer, o); err != nil {
		return "", err
	}
	return m.follow(ctx, c, follow, &store.Import{Copying: true})
}

// discover resolves the source that the operator named, and determines its kind and its limits.
func (m *Importer) discover(ctx context.Context, from adminapi.ImportSource, o adminapi.Options) (primacy.Peer, error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	peer := primacy.Peer{Kind: primacy.Redis, Addr: from.Addr}
	switch {
	case len(from.Name) > maxTokenBytes:
		return peer, errors.New("the master name is too long")
	case from.Cluster:
		peer.Kind = primacy.RedisCluster
	case o.Scan:
		peer.Kind = primacy.RedisScan
	}
	if from.Name != "" {
		s := m.askSentinel(ctx, from.Addr, from.Name)
		defer sentinels{s}.close()
		if s.err != nil {
			return peer, s.err
		}
		peer.ID, peer.Addr, peer.Nodes = from.Name, s.master, primacy.ListOf(from.Addr)
		peer = sentinels{s}.extend(ctx, peer)
		if err := m.checkAnnounced(peer); err != nil {
			return peer, err
		}
	}
	r := &redisContact{m: m, addr: peer.Addr}
	defer r.close()
	err := r.connect(ctx, !from.Cluster)
	if err == nil {
		err = r.probe(ctx, &peer)
	}
	if err == nil && from.Cluster { // every importer must record its epoch on the same master
		var masters []string
		if masters, _, err = replicator.ClusterNodes(ctx, r.master, r.addr); err == nil {
			r.addr = masters[0]
		}
	}
	if peer.Addr = r.addr; err != nil {
		return peer, fmt.Errorf("cannot import from %s: %w", r.addr, err)
	}
	return peer, nil
}

// survey checks that the operator accepts the source's limits, and that all of its data is
// supported. It falls back to scanning if the source refuses replication.
func (m *Importer) survey(ctx context.Context, peer *primacy.Peer, o adminapi.Options) error {
	if peer.Limits != 0 && !o.AcceptLimits {
		return fmt.Errorf("the source at %s %s. To import from it anyway, add --accept-limits (ACCEPTLIMITS)", peer.Addr, describeLimits(peer.Limits))
	}
	err := m.replicator.Survey(ctx, *peer)
	if errors.Is(err, psyncclient.ErrRefused) && peer.Kind == primacy.Redis {
		peer.Kind, peer.Limits = primacy.RedisScan, peer.Limits|primacy.NoRollback
		return m.survey(ctx, peer, o)
	}
	if err != nil {
		return fmt.Errorf("cannot import from %s: %w", peer.Addr, err)
	}
	return nil
}

func describeLimits(limits primacy.Limits) string {
	var list []string
	for i, text := range []string{
		"cannot be fenced, so you must stop all applications before the cutover",
		"cannot record which cluster has taken over, so you must make sure that no other cluster imports from it",
		"cannot replicate from Holdfast, so there is no rollback after the cutover",
	} {
		if limits&(1<<i) != 0 {
			list = append(list, text)
		}
	}
	return strings.Join(list, "; it ")
}

// Cutover implements IMPORT CUTOVER.
func (m *Importer) Cutover(ctx context.Context, o adminapi.Options) (warning string, err error) {
	return m.takeOver(ctx, o, true)
}

// prepareCutover checks that all of the source's servers can be fenced, and records their settings
// so that any later master can restore them.
func (m *Importer) prepareCutover(ctx context.Context, c *contact, o adminapi.Options) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	s := m.state()
	addrs, err := c.redis.servers(ctx, s.Peer)
	switch {
	case c.master == nil && len(addrs) > 1:
		return errors.New("the Redis master is unreachable, but its Sentinels can promote a replica; wait for that failover")
	case c.master == nil:
		return m.recordServers(ctx, s.Peer, []redisServer{unfencedServer(s.Peer.Addr)})
	case err != nil:
		return err
	}
	if err := cmp.Or(m.checkAnnounced(s.Peer), c.redis.checkFenceable(ctx, s.Peer, o)); err != nil {
		return err
	}
	servers := make([]redisServer, len(addrs))
	err = errors.Join(parallel(len(addrs), func(i int) (err error) {
		servers[i], err = m.previousSettings(ctx, addrs[i], s.Peer.Limits)
		return err
	})...)
	if err != nil {
		return err
	}
	return m.recordServers(ctx, c.redis.sentinels.extend(ctx, s.Peer), servers)
}

// servers returns the addresses of the master and of all servers that could become a master.
func (r *redisContact) servers(ctx context.Context, peer primacy.Peer) (addrs []string, err error) {
	if peer.Kind == primacy.RedisCluster && r.master != nil {
		masters, replicas, err := replicator.ClusterNodes(ctx, r.master, r.addr)
		return append(masters, replicas...), err
	}
	addrs = []string{r.addr}
	for _, s := range r.sentinels {
		if s.err != nil {
			err = cmp.Or(err, s.err)
			continue
		}
		all, allErr := s.list(ctx, "REPLICAS", false)
		replicas, listErr := s.list(ctx, "REPLICAS", true)
		addrs = append(addrs[:1], replicas...)
		// During a failover, a Sentinel lists the new master as a replica and omits the old one.
		if !slices.Contains(append(all, replicas...), r.addr) {
			return addrs, cmp.Or(allErr, listErr)
		}
		err = errors.New("a Sentinel failover is in progress; repeat the command when it has ended")
	}
	return addrs, err
}

// checkFenceable returns an error if a fence would not stop all writes to the source.
func (r *redisContact) checkFenceable(ctx context.Context, peer primacy.Peer, o adminapi.Options) error {
	why := "cannot be fenced"
	if peer.Limits&primacy.NoFence == 0 {
		clients, err := r.master.Do(ctx, "CLIENT", "LIST")
		if err != nil {
			return err
		}
		if peer.ID == "" && strings.Contains(string(clients.Bytes()), " name=sentinel-") {
			return errors.New("the Redis server is monitored by Sentinels, which could promote an unfenced replica; " +
				"stop them first, or restart the import with --from-sentinel")
		}
		calls, err := r.master.Info(ctx, "commandstats")
		if err != nil || number(r.info["redis_version"]) >= 7 || calls["cmdstat_eval"]+calls["cmdstat_evalsha"] == "" {
			return err
		}
		why = "executes scripts, which ignore the fence before Redis 7.0"
	}
	if o.Stopped {
		return nil
	}
	return fmt.Errorf("the source %s; stop all applications for about %v, and repeat the command with --stopped (STOPPED)",
		why, r.m.replicator.PassDuration())
}

// previousSettings returns the settings to restore when a server's fence is lifted.
func (m *Importer) previousSettings(ctx context.Context, addr string, limits primacy.Limits) (redisServer, error) {
	if limits&primacy.NoFence != 0 {
		return unfencedServer(addr), nil
	}
	c, err := m.server(addr).Connect(ctx)
	if err != nil {
		return redisServer{}, fmt.Errorf("cannot reach the Redis server at %s: %w", addr, err)
	}
	defer c.Close()
	s, err := readSettings(ctx, c, addr)
	if s.replicas == fenceReplicas || s.lag == m.fenceLag() { // left over from an earlier cutover
		s = unfencedServer(addr)
	}
	return s, err
}

// recordServers stores the servers that a cutover will fence. Servers that may still be fenced by
// an earlier attempt keep their entries.
func (m *Importer) recordServers(ctx context.Context, peer primacy.Peer, servers []redisServer) error {
	if m.state().Confirmed {
		peer.Servers = ""
	}
	list := peer.Servers.Elements()
	for _, server := range servers {
		if !isServer(peer, server.addr) {
			list = append(list, server.String())
		}
	}
	if len(list) > maxServers || slices.ContainsFunc(servers, func(s redisServer) bool { return !adminapi.ValidAddr(s.addr) }) {
		return fmt.Errorf("the source has more than %d servers, or reports an invalid address", maxServers)
	}
	peer.Servers = primacy.ListOf(list...)
	_, _, err := m.step(ctx, primacy.Moved{Peer: peer}, nil)
	return err
}

// Abort implements IMPORT ABORT.
func (m *Importer) Abort(ctx context.Context, o adminapi.Options) (warning string, err error) {
	if err := m.replicator.Problem(); err != nil && !o.Discard && m.cfg.Log.IsMaster() && m.state().Phase == primacy.Following {
		return "", fmt.Errorf("this cluster may hold the only copy of some keys (%s). To delete them, add --discard (DISCARD)", oneLine(err))
	}
	_, err = m.command(ctx, "abort an import", true, primacy.Stop{})
	return "this cluster is now empty and fenced. " + m.nextStep(), err
}

// Finish implements IMPORT FINISH.
func (m *Importer) Finish(ctx context.Context) (warning string, err error) {
	switch s, err := m.command(ctx, "finish an import", true, primacy.Dissolve{}); {
	case err != nil, s.Confirmed:
		return "", err
	case s.HoldsEpoch:
		return "the Redis server at " + s.Peer.Addr + " was not fenced, and will accept writes if it is started again", nil
	}
	return "some Redis servers may still be fenced; check min-replicas-to-write on each, and the master that the Sentinels name", nil
}

// Rollback implements IMPORT ROLLBACK. If it is interrupted after the cluster was fenced, the
// background rounds complete it.
func (m *Importer) Rollback(ctx context.Context, to string) (warning string, err error) {
	release, err := m.acquire(ctx, "roll back an import", true)
	if err != nil {
		return "", err
	}
	defer release()
	if s := m.state(); s.Phase != primacy.Releasing && !s.RolledBack() {
		if err := m.beginRollback(ctx, to); err != nil {
			return "", m.explain(err)
		}
	}
	var warnings []string
	for m.state().Phase == primacy.Releasing {
		c := m.round(context.WithoutCancel(ctx))
		c.close()
		if c.err != nil {
			return "", fmt.Errorf("this cluster is fenced and keeps trying to complete the rollback: %w", c.err)
		}
		warnings = append(warnings, c.redis.warnings...)
	}
	if s := m.state(); !s.RolledBack() {
		return "", fmt.Errorf("the rollback was interrupted because %s", s.Reason)
	}
	slices.Sort(warnings)
	return strings.Join(slices.Compact(warnings), "; "), nil
}

// beginRollback lets Redis catch up while this cluster is still serving, and then fences the
// cluster.
func (m *Importer) beginRollback(ctx context.Context, to string) error {
	var c *contact
	switch s := m.state(); {
	case s.Phase == primacy.Primary && s.Peer.Kind.IsRedis() && (to == "" || to == s.Peer.Addr):
		c = m.round(ctx)
	case s.Phase == primacy.Standalone && to != "":
		c = m.pollReplica(ctx, to)
	case s.Phase == primacy.Standalone:
		return errors.New("this cluster has no import to roll back. To move to Redis, make a Redis server a replica of this cluster and name it with --to")
	case s.Phase == primacy.Primary:
		return fmt.Errorf("the import's master is %s. To move to another server, run \"holdfast import finish\" first", s.Peer.Addr)
	default:
		return primacy.ErrPhase
	}
	defer c.close()
	if c.master == nil || to != "" && c.err != nil {
		return fmt.Errorf("nothing was changed: %w", c.err)
	}
	rollback := primacy.Rollback{Peer: c.peer, Source: c.redis.source}
	s, actions, err := m.step(ctx, rollback, nil)
	if err != nil {
		return err
	}
	if err := c.redis.execute(ctx, s, actions); err != nil {
		return fmt.Errorf("this cluster still accepts writes: %w", err)
	}
	rollback.CaughtUp = true
	_, _, err = m.step(ctx, rollback, nil)
	return err
}

// pollReplica polls a Redis server that an operator has made a replica of this cluster.
func (m *Importer) pollReplica(ctx context.Context, addr string) *contact {
	c := m.pollRedis(ctx, &primacy.State{HoldsEpoch: true, Peer: primacy.Peer{Kind: primacy.Redis, Addr: addr}})
	if c.err == nil && !c.redis.source.Replica {
		c.err = fmt.Errorf("the Redis server at %s is not a replica of this cluster; send it REPLICAOF with one of these addresses: %s",
			addr, strings.Join(m.members(), ", "))
	}
	server, err := m.previousSettings(ctx, addr, 0)
	c.peer.Servers, c.err = primacy.ListOf(server.String()), cmp.Or(c.err, err)
	return c
}
