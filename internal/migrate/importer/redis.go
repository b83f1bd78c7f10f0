package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/holdfast/holdfast/internal/migrate/replicator"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/primacy"
)

// redisContact is the part of a contact that is specific to Redis.
type redisContact struct {
	m         *Importer
	addr      string             // of the master
	master    *respclient.Client // nil if no connection was established
	info      map[string]string  // the master's INFO
	source    primacy.Source
	sentinels sentinels
	reopened  []string     // see findReopened
	held      []heldServer // nil until an action needs them
	// incomplete holds the errors that affect only a replica or a Sentinel, and so do not stop the
	// remaining actions.
	incomplete []error
	warnings   []string // for the operator
}

func (r *redisContact) close() {
	r.sentinels.close()
	if r.master != nil {
		_ = r.master.Close()
	}
	for _, h := range r.held {
		_ = h.Close()
	}
}

// pollRedis finds the master of the Redis deployment, and reads its fence and its epoch.
func (m *Importer) pollRedis(ctx context.Context, s *primacy.State) *contact {
	r := &redisContact{m: m, addr: s.Peer.Addr}
	var search sync.WaitGroup
	search.Go(func() { r.reopened = m.findReopened(ctx, s) })
	r.sentinels = m.pollSentinels(ctx, s.Peer)
	search.Wait()
	c := &contact{peer: s.Peer, redis: r, event: primacy.Silent{}}
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	if c.err = r.observe(ctx, s); c.err != nil {
		if isRefusal(c.err) {
			c.reach = primacy.Denied
		}
		c.err = fmt.Errorf("%s: %w", r.addr, c.err)
		return c
	}
	c.master, c.reach, c.event, c.peer.Addr = r.master, primacy.Reached, primacy.Observed{Source: r.source}, r.addr
	c.paired, c.active = !r.source.Fenced, !r.source.Fenced
	if s.Forced && !isServer(s.Peer, r.addr) { // the source has failed over since the cutover
		c.peer.Servers += " " + primacy.List(unfencedServer(r.addr).String())
	}
	return c
}

// findReopened returns the servers that the cutover fenced but that are now unfenced masters. Any
// server can become one by restarting from its original config file, regardless of which master the
// Sentinels report. The result includes masters that are only paused, whose fence is incomplete.
func (m *Importer) findReopened(ctx context.Context, s *primacy.State) (addrs []string) {
	servers := serversOf(s.Peer)
	if s.Phase != primacy.Primary || len(servers) < 2 || s.Peer.Limits&primacy.NoFence != 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	reopened := make([]bool, len(servers))
	parallel(len(servers), func(i int) error {
		c, err := m.server(servers[i].addr).Connect(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		info, err := c.Info(ctx, "default")
		if err == nil && upstreamOf(info) == "" && !isHoldfast(info) {
			settings, err := readSettings(ctx, c, servers[i].addr)
			reopened[i] = err == nil && (settings.replicas != fenceReplicas || settings.paused())
		}
		return err
	})
	for i, server := range servers {
		if reopened[i] {
			addrs = append(addrs, server.addr)
		}
	}
	return addrs
}

func (r *redisContact) observe(ctx context.Context, s *primacy.State) (err error) {
	// Until the source is fenced, its master is wherever its Sentinels or its operator put it.
	// Afterward, only the servers that were fenced matter.
	unfenced := !s.HoldsEpoch && s.Phase != primacy.Releasing || s.Forced
	o, named := &r.source, r.sentinels.majority()
	if named != "" && !slices.Contains(r.m.members(), named) && (unfenced || isServer(s.Peer, named)) {
		r.addr = named
	}
	if len(r.reopened) > 0 && !slices.Contains(r.reopened, r.addr) {
		r.addr = r.reopened[0]
	}
	switch err := r.connect(ctx, unfenced && s.Peer.Kind != primacy.RedisCluster); {
	case err != nil:
		return err
	case isHoldfast(r.info) && unfenced:
		o.Holder, o.Fenced = primacy.HeldByOther, true
		return nil
	case isHoldfast(r.info):
		return errors.New("the server is a Holdfast node, not Redis")
	case s.Peer.Limits&primacy.NoFence != 0: // the operator stops the applications instead
		o.Fenced = s.HoldsEpoch
		return nil
	}
	settings, err := readSettings(ctx, r.master, r.addr)
	if err == nil && s.Peer.Limits&primacy.NoEpoch == 0 { // after the fence; see unfence
		o.Epoch, o.Holder, err = r.readEpoch(ctx, r.master)
	}
	o.Fenced = settings.replicas == fenceReplicas || upstreamOf(r.info) != ""
	o.Paused = settings.paused()
	if settings.lag == r.m.fenceLag() && o.Fenced && o.Epoch == 0 { // a restart can lose the record but keep the fence
		o.Holder = primacy.HeldBySelf
	}
	return err
}

// connect connects to the server at r.addr. If follow is set and the server is a replica, connect
// moves on to its master.
func (r *redisContact) connect(ctx context.Context, follow bool) (err error) {
	const maxChain = 4
	for range maxChain {
		if r.master, err = r.m.server(r.addr).Connect(ctx); err != nil {
			return err
		}
		if r.info, err = r.master.Info(ctx, "default"); err != nil {
			return err
		}
		upstream := upstreamOf(r.info)
		r.source.Replica = slices.Contains(r.m.members(), upstream)
		if upstream == "" || !follow || r.source.Replica || isHoldfast(r.info) {
			return nil
		}
		_ = r.master.Close()
		r.addr = upstream
	}
	return errors.New("the chain of replicas is too long")
}

// readSettings returns a server's current values of the two directives of the fence.
func readSettings(ctx context.Context, c *respclient.Client, addr string) (redisServer, error) {
	replicas, err := c.Setting(ctx, minReplicas)
	lag, lagErr := c.Setting(ctx, maxLag)
	if err = cmp.Or(err, lagErr); err == nil && strings.Trim(replicas+lag, "0123456789") != "" {
		err = errors.New("CONFIG GET returned an invalid number")
	}
	return redisServer{addr, replicas, lag}, err
}

// Redis records the epoch as a function library named after it. Unlike a key, a library is
// invisible to applications and survives FLUSHALL. Unlike a setting, it is replicated, and loading
// it fails if it exists, so two clusters cannot both claim an epoch.
const (
	epochLibrary = "#!lua name=%[1]s\n" +
		"redis.register_function{function_name='%[1]s', callback=function() return '%[2]s' end, " +
		"flags={'no-writes'}, description='%[2]s'}\n"
	redisHolder = "redis" // the description is this or the holder's cluster ID
)

// epochRecords returns the holder of each epoch that the server has recorded.
func epochRecords(ctx context.Context, c *respclient.Client) (map[uint64]string, error) {
	reply, err := c.Do(ctx, "FUNCTION", "LIST", "LIBRARYNAME", replicator.EpochLibraryPrefix+"*")
	records := map[uint64]string{}
	for _, library := range reply.Elems() {
		number := strings.TrimPrefix(string(library.Field("library_name").Bytes()), replicator.EpochLibraryPrefix)
		epoch, err := strconv.ParseUint(number, 10, 64)
		if functions := library.Field("functions").Elems(); err == nil && epoch <= maxEpoch && len(functions) == 1 {
			records[epoch] = string(functions[0].Field("description").Bytes())
		}
	}
	return records, err
}

// readEpoch returns the highest epoch that the server has recorded, and its holder.
func (r *redisContact) readEpoch(ctx context.Context, c *respclient.Client) (epoch uint64, _ primacy.Holder, _ error) {
	records, err := epochRecords(ctx, c)
	for e := range records {
		epoch = max(epoch, e)
	}
	switch records[epoch] {
	case "", redisHolder: // an operator's record has no description
		return epoch, primacy.HeldByRedis, err
	case r.m.cfg.Cluster.ID():
		return epoch, primacy.HeldBySelf, err
	}
	return epoch, primacy.HeldByOther, err
}

// writeEpoch implements primacy.WriteEpoch.
func (r *redisContact) writeEpoch(ctx context.Context, s *primacy.State) error {
	if s.Peer.Limits&primacy.NoEpoch != 0 {
		return nil
	}
	c, holder := r.held[0].Client, redisHolder
	if s.HoldsEpoch {
		holder = r.m.cfg.Cluster.ID()
	}
	load := []string{"FUNCTION", "LOAD", fmt.Sprintf(epochLibrary, libraryName(s.Epoch), holder)}
	_, loadErr := c.Do(ctx, load...)
	// A master that was just detached may reject writes until its replicas have reconnected.
	for s.Phase == primacy.Releasing && strings.HasPrefix(fmt.Sprint(loadErr), "NOREPLICAS") && clock.Sleep(ctx, reversePoll) {
		_, loadErr = c.Do(ctx, load...)
	}
	if err := r.checkEpoch(ctx, s); err != nil {
		return errors.Join(err, loadErr)
	}
	records, err := epochRecords(ctx, c)
	for epoch := range records {
		if epoch < s.Epoch {
			_, _ = c.Do(ctx, "FUNCTION", "DELETE", libraryName(epoch)) // only the highest record counts
		}
	}
	return err
}

// checkEpoch implements primacy.CheckEpoch.
func (r *redisContact) checkEpoch(ctx context.Context, s *primacy.State) error {
	if s.Peer.Limits&primacy.NoEpoch != 0 {
		return nil
	}
	epoch, holder, err := r.readEpoch(ctx, r.held[0].Client)
	recorded := s.HoldsEpoch && holder == primacy.HeldBySelf || !s.HoldsEpoch && holder == primacy.HeldByRedis
	if err == nil && (epoch != s.Epoch || !recorded) {
		return fmt.Errorf("the Redis server has not recorded this cluster's epoch %d", s.Epoch)
	}
	return err
}

func libraryName(epoch uint64) string {
	return replicator.EpochLibraryPrefix + strconv.FormatUint(epoch, 10)
}

// probe determines how data can be copied from the master, and which safeguards it lacks.
func (r *redisContact) probe(ctx context.Context, peer *primacy.Peer) error {
	switch mode := r.info["redis_mode"] + r.info["server_mode"]; {
	case isHoldfast(r.info):
		return errors.New("it is a Holdfast node; use \"holdfast standby start\" to replicate from another cluster")
	case mode == "sentinel":
		return errors.New("it is a Sentinel; use --from-sentinel")
	case mode == "cluster" && peer.Kind != primacy.RedisCluster:
		return errors.New("it belongs to a Redis Cluster; use --from-cluster")
	}
	if _, err := r.master.Setting(ctx, minReplicas); respclient.IsReply(err) {
		peer.Limits |= primacy.NoFence | primacy.NoEpoch | primacy.NoRollback
	}
	if _, err := epochRecords(ctx, r.master); respclient.IsReply(err) {
		peer.Limits |= primacy.NoEpoch | primacy.NoRollback
	}
	if peer.Kind == primacy.RedisCluster {
		peer.Limits |= primacy.NoRollback
	}
	// Before 7.0, Redis replicates relative TTLs. Without a fence, the stream has no end.
	if peer.Kind == primacy.Redis && (number(r.info["redis_version"]) < 7 || peer.Limits&primacy.NoFence != 0) {
		peer.Kind = primacy.RedisScan
	}
	return ctx.Err()
}

func isHoldfast(info map[string]string) bool { return info["holdfast_version"] != "" }

// upstreamOf returns the address of a replica's master, or "" if the server is not a replica.
func upstreamOf(info map[string]string) string {
	if info["role"] != "slave" {
		return ""
	}
	return net.JoinHostPort(info["master_host"], info["master_port"])
}

// number returns the integer part of an INFO field, such as a major version, or 0 if there is none.
func number(field string) int64 {
	integer, _, _ := strings.Cut(field, ".")
	n, _ := strconv.ParseInt(integer, 10, 64)
	return n
}
