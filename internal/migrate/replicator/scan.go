package replicator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// Some sources cannot be followed with PSYNC: managed services refuse it, Redis before 7.0
// replicates relative TTLs, and a Redis Cluster has several masters. Their keys are read with SCAN,
// DUMP and PTTL instead. Each pass reads all keys, writes those that changed since the previous
// pass, and deletes those that it did not find. A pass is not a snapshot, so the copy is exact only
// if no client writes during the final pass.

const (
	// minPassInterval is the shortest pause between two passes. The pause is also at least as long
	// as a pass, so that the source is scanned at most half of the time.
	minPassInterval = 10 * time.Second
	// expiryTolerance is the measurement error of an expire time derived from PTTL, in ms.
	expiryTolerance = 20
	// scanCount is the number of keys per request, which limits how long other clients of the
	// source wait.
	scanCount = 250
)

// scanCache remembers what earlier passes have written. It is valid only for one target, because
// another master may have written other values.
type scanCache struct {
	target target
	seed   maphash.Seed
	pass   uint32              // number of the current pass
	keys   map[uint64]keyState // by hash of the dbKey
}

type keyState struct {
	payload    uint64 // hash of the DUMP payload
	expireTime int64
	pass       uint32 // last pass that found the key
	committed  bool   // the cluster is known to have this value
}

// visit records that the current pass has found a key, and reports whether it must be written.
func (c *scanCache) visit(r *rdb.Record) (changed bool) {
	name, payload := maphash.Comparable(c.seed, dbKey{r.DB, string(r.Key)}), maphash.Bytes(c.seed, r.Payload)
	k := c.keys[name]
	if k.payload != payload || max(k.expireTime-r.ExpireTime, r.ExpireTime-k.expireTime) > expiryTolerance {
		k = keyState{payload: payload, expireTime: r.ExpireTime}
	}
	k.pass = c.pass
	c.keys[name] = k
	return !k.committed
}

// endPass records that the keys of the current pass have been committed, and forgets all others.
func (c *scanCache) endPass() {
	for name, k := range c.keys {
		if k.pass != c.pass {
			delete(c.keys, name)
		} else if !k.committed {
			k.committed = true
			c.keys[name] = k
		}
	}
}

// lacks reports whether the last complete pass did not find a key.
func (c *scanCache) lacks(k store.Record) bool {
	return !c.keys[maphash.Comparable(c.seed, dbKey{k.DB, k.Key})].committed
}

// scan runs passes until one fails.
func (s *session) scan(ctx context.Context) error {
	if s.cache == nil || s.cache.target != s.target {
		s.cache = &scanCache{target: s.target, seed: maphash.MakeSeed(), keys: map[uint64]keyState{}}
	}
	for {
		first, began := s.cfg.Store.Import().Copying, s.cfg.Clock.Boot()
		if err := s.pass(ctx); err != nil {
			return err
		}
		took := s.cfg.Clock.Boot() - began
		s.passDuration.Store(int64(took))
		s.publish(func(st *status) { st.problem, st.lastPass = nil, nil })
		// The second pass starts at once, because it gives a better estimate of the final pass.
		if !first && !clock.Sleep(ctx, max(took, minPassInterval)) {
			return ctx.Err()
		}
	}
}

// pass makes this cluster's keys and libraries equal to the source's.
func (s *session) pass(ctx context.Context) error {
	began, c := s.cfg.Log.Now(), s.newCopier(ctx)
	s.keys = 0
	s.cache.pass++
	err := s.scanSource(ctx, s.target.kind, s.target.addr, s.checkMasters, func(r *rdb.Record) error {
		s.progress.Add(1)
		if r.Library != nil || s.cache.visit(r) {
			return c.copyRecord(r)
		}
		s.keys++
		return nil
	})
	if err != nil {
		return err
	}
	if err := c.flush(); err != nil {
		return err
	}
	s.cache.endPass()
	return c.finish(began, s.cache.lacks)
}

// checkMasters verifies the source and records which Redis processes the pass reads. It returns a
// haltError if one of them has been restarted since the previous pass.
func (s *session) checkMasters(ctx context.Context, seed *respclient.Client, masters map[string]*respclient.Client) error {
	if err := s.cfg.Verify(ctx, seed); err != nil {
		return err
	}
	var marks []string
	for addr, c := range masters {
		info, err := masterInfo(ctx, c)
		if err != nil {
			return fmt.Errorf("%s: %w", addr, err)
		}
		if _, restarted := findProcess(s.cfg.Store.Import().Mark, addr, info); restarted {
			return errRestarted(addr)
		}
		marks = append(marks, processMark(addr, info))
	}
	if errors.Is(s.status().problem, errConnecting) { // other problems last until a pass succeeds
		s.report(nil)
	}
	return s.update(ctx, func(next *store.Import) error { next.Mark = strings.Join(marks, " "); return nil }, s.deleteStaged()...)
}

// mastersCheck is given connections to a peer's address and to each of its masters, by address.
type mastersCheck func(ctx context.Context, seed *respclient.Client, masters map[string]*respclient.Client) error

// scanSource calls fn with the libraries of a Redis deployment, and at least once with every key
// that exists throughout the call. It first calls check, unless that is nil.
func (r *Replicator) scanSource(ctx context.Context, kind primacy.Kind, addr string, check mastersCheck, fn func(rec *rdb.Record) error) error {
	seed, err := r.cfg.Server(addr).Connect(ctx)
	if err != nil {
		return err
	}
	defer seed.Close()
	before, masters := layout{masters: []string{addr}}, map[string]*respclient.Client{}
	if kind == primacy.RedisCluster {
		if before, err = clusterLayout(ctx, seed, addr); err != nil {
			return err
		}
	}
	for _, master := range before.masters {
		if masters[master] = seed; master != addr {
			if masters[master], err = r.cfg.Server(master).Connect(ctx); err != nil {
				return fmt.Errorf("%s: %w", master, err)
			}
			defer masters[master].Close()
		}
	}
	if check != nil {
		if err := check(ctx, seed, masters); err != nil {
			return err
		}
	}
	if err := scanLibraries(ctx, masters[before.masters[0]], fn); err != nil {
		return err
	}
	for master, c := range masters {
		if err := r.scanServer(ctx, c, kind, fn); err != nil {
			return fmt.Errorf("%s: %w", master, err)
		}
	}
	if kind != primacy.RedisCluster {
		return nil
	}
	after, err := clusterLayout(ctx, seed, addr)
	if err == nil && !slices.Equal(after.ranges, before.ranges) {
		return errSlotsMoved
	}
	return err
}

// errSlotsMoved fails a scan that may have missed the keys of migrating slots.
var errSlotsMoved = errors.New("slots of the Redis Cluster moved during the scan")

// scanLibraries calls fn with each function library. Redis before 7.0 has none.
func scanLibraries(ctx context.Context, c *respclient.Client, fn func(rec *rdb.Record) error) error {
	reply, err := c.Do(ctx, "FUNCTION", "LIST", "WITHCODE")
	if respclient.IsReply(err) && !isBusy(err) {
		return nil
	}
	for _, library := range reply.Elems() {
		for pair := range slices.Chunk(library.Elems(), 2) {
			if err == nil && len(pair) == 2 && string(pair[0].Bytes()) == "library_code" {
				err = fn(&rdb.Record{Library: pair[1].Bytes()})
			}
		}
	}
	return err
}

// scanServer calls fn with the keys of each database that is not empty.
func (r *Replicator) scanServer(ctx context.Context, c *respclient.Client, kind primacy.Kind, fn func(rec *rdb.Record) error) error {
	c.SetMaxReply(r.cfg.Memory.Budget())
	keyspace, err := c.Info(ctx, "keyspace")
	for name := range keyspace {
		if db, invalid := strconv.Atoi(strings.TrimPrefix(name, "db")); invalid == nil && err == nil {
			err = r.scanDB(ctx, c, db, fn)
		}
	}
	if errors.Is(err, resp.ErrMalformed) { // a reply exceeds the limit
		return unsupported(fmt.Sprintf("a value is larger than the %d bytes that a scan can read (see memory-limit)", r.cfg.Memory.Budget()))
	}
	if err != nil || kind != primacy.RedisCluster {
		return err
	}
	nodes, err := c.Do(ctx, "CLUSTER", "NODES") // marks the slots that are leaving this node
	if bytes.Contains(nodes.Bytes(), []byte("->-")) {
		return errSlotsMoved
	}
	return err
}

func (r *Replicator) scanDB(ctx context.Context, c *respclient.Client, db int, fn func(rec *rdb.Record) error) error {
	// A server that has only database 0 may reject SELECT.
	if _, err := c.Do(ctx, "SELECT", strconv.Itoa(db)); err != nil && (db != 0 || !respclient.IsReply(err) || isBusy(err)) {
		return err
	}
	for cursor := "0"; ; {
		reply, err := c.Do(ctx, "SCAN", cursor, "COUNT", strconv.Itoa(scanCount))
		if err != nil {
			return err
		}
		page := reply.Elems()
		if len(page) != 2 {
			return errors.New("invalid reply to SCAN")
		}
		if err := r.dump(ctx, c, db, page[1].Elems(), fn); err != nil {
			return err
		}
		if cursor = string(page[0].Bytes()); cursor == "0" {
			return nil
		}
	}
}

// dump calls fn with each of the keys that still exists.
func (r *Replicator) dump(ctx context.Context, c *respclient.Client, db int, keys []resp.Value, fn func(rec *rdb.Record) error) error {
	const noSuchKey = -2
	requests := make([][]string, 2*len(keys))
	for i, key := range keys {
		requests[i] = []string{"PTTL", string(key.Bytes())}
		requests[len(keys)+i] = []string{"DUMP", string(key.Bytes())}
	}
	ttls, measured := make([]int64, len(keys)), r.cfg.Log.Now()
	return c.Pipeline(ctx, requests, func(i int, reply resp.Value) error {
		switch {
		case reply.IsError():
			return resp.Error(reply.Bytes())
		case i == 0:
			measured = (measured + r.cfg.Log.Now()) / 2 // the midpoint of the round trip
		}
		if i < len(keys) {
			ttls[i] = reply.Int64()
			return nil
		}
		if i -= len(keys); len(reply.Bytes()) == 0 || ttls[i] == noSuchKey {
			return nil
		}
		rec, err := rdb.ParseDump(reply.Bytes(), r.cfg.Memory.Budget())
		if err != nil {
			return err
		}
		rec.DB, rec.Key = db, keys[i].Bytes()
		if ttls[i] >= 0 {
			rec.ExpireTime = measured + ttls[i]
		}
		return fn(&rec)
	})
}

// layout describes the servers of a Redis deployment.
type layout struct {
	masters, replicas []string
	ranges            []string // the last slot and the master of each slot range
}

// ClusterNodes returns the addresses of the nodes of a Redis Cluster. c must be connected to the
// node at addr. The first master serves slot 0. ClusterNodes fails if any slot has no master.
func ClusterNodes(ctx context.Context, c *respclient.Client, addr string) (masters, replicas []string, err error) {
	l, err := clusterLayout(ctx, c, addr)
	return l.masters, l.replicas, err
}

func clusterLayout(ctx context.Context, c *respclient.Client, addr string) (l layout, err error) {
	const slots = 1 << 14
	reply, err := c.Do(ctx, "CLUSTER", "SLOTS")
	if err != nil {
		return layout{}, err
	}
	ranges := slices.DeleteFunc(slices.Clone(reply.Elems()), func(r resp.Value) bool { return len(r.Elems()) < 3 })
	slices.SortFunc(ranges, func(a, b resp.Value) int { return cmp.Compare(a.Elems()[0].Int64(), b.Elems()[0].Int64()) })
	next := int64(0) // the first slot that no range has covered yet
	for _, r := range ranges {
		fields := r.Elems()
		if fields[0].Int64() != next {
			break
		}
		master := nodeAddr(fields[2], addr)
		next, l.ranges = fields[1].Int64()+1, append(l.ranges, fmt.Sprint(fields[1].Int64(), " ", master))
		if !slices.Contains(l.masters, master) {
			l.masters = append(l.masters, master)
			for _, node := range fields[3:] {
				l.replicas = append(l.replicas, nodeAddr(node, addr))
			}
		}
	}
	if next != slots {
		return layout{}, fmt.Errorf("slot %d of the Redis Cluster has no master", next)
	}
	return l, nil
}

// nodeAddr returns the address of a node in the reply to CLUSTER SLOTS. An empty host stands for
// the host of the node that was queried.
func nodeAddr(node resp.Value, queried string) string {
	fields := node.Elems()
	if len(fields) < 2 {
		return ""
	}
	host, _, _ := net.SplitHostPort(queried)
	return net.JoinHostPort(cmp.Or(string(fields[0].Bytes()), host), strconv.FormatInt(fields[1].Int64(), 10))
}
