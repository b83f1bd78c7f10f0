package respserver

import (
	"errors"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// clusterGroup is the group of commands reserved for Redis Cluster clients. Other clients sometimes
// send them to detect the server type.
const clusterGroup = "cluster"

func asking(command.Conn, [][]byte) resp.Value { return resp.OK }

func setReadOnly(allowed bool) handler {
	return func(conn command.Conn, _ [][]byte) resp.Value {
		conn.(*client).info.readOnly.Store(allowed)
		return resp.OK
	}
}

func keySlot(_ command.Conn, args [][]byte) resp.Value {
	return resp.Int(int64(command.SlotOf(args[2])))
}

func countKeysInSlot(conn command.Conn, args [][]byte) resp.Value {
	slot, err := resp.ParseInt(args[2])
	switch {
	case err != nil:
		return resp.Err(err)
	case slot < 0 || slot >= command.Slots:
		return resp.Err(resp.ErrSlot)
	}
	return conn.(*client).state.withSlotCounts(func(counts []int) resp.Value { return resp.Int(int64(counts[slot])) })
}

func getKeysInSlot(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	slot, err := resp.ParseInt(args[2])
	if err != nil {
		return resp.Err(err)
	}
	limit, err := resp.ParseInt(args[3])
	switch {
	case err != nil:
		return resp.Err(err)
	case slot < 0 || slot >= command.Slots || limit < 0:
		return resp.Err(resp.ErrSlotOrCount)
	}
	return c.state.withSlotCounts(func(counts []int) resp.Value {
		names := []resp.Value{}
		if limit = min(limit, int64(counts[slot])); limit > 0 {
			f := c.srv.cfg.Data.Freeze()
			defer f.Release()
			if f.Unloaded() {
				return errLoadingReply
			}
			f.User(c.User())
			eachKey(f, func(key string) error {
				if command.SlotOf([]byte(key)) == int(slot) && f.CanSeeKey(key) {
					names = append(names, resp.BulkString(key))
				}
				if int64(len(names)) == limit {
					return errStopScan
				}
				return nil
			})
		}
		return resp.Array(names...)
	})
}

// slotCounts caches the number of keys in each slot. Counting requires a full keyspace scan, and
// tools query one slot after another, so the result is reused until the data changes. Scans run one
// at a time and are rate limited so that a client cannot keep a CPU busy by alternating writes and
// queries.
type slotCounts struct {
	sem      chan struct{} // held during a scan
	nextScan time.Duration // clock.Mono time before which no new scan may start
	index    uint64        // log index at which the keys were counted
	keys     []int         // key count per slot; immutable; nil before the first scan
}

const scanPauseFactor = 4

func (s *slotCounts) recordScan(from, to time.Duration) { s.nextScan = to + scanPauseFactor*(to-from) }

// withSlotCounts calls fn with the per-slot key counts of database 0 while holding the scan lock,
// and returns fn's reply. It returns an error reply if the local state is stale.
func (l *localState) withSlotCounts(fn func(counts []int) resp.Value) resp.Value {
	if !l.awaitReadBarrier() {
		return errMasterDownReply
	}
	if err := command.CheckReadable(l.srv.primacy()); err != nil {
		return resp.Err(err)
	}
	s, index := &l.srv.stats.slots, l.srv.cfg.Replication.Index()
	select {
	case s.sem <- struct{}{}:
	case <-l.lc.ctx.Done():
		return errMasterDownReply
	}
	defer func() { <-s.sem }()
	if !clock.Sleep(l.lc.ctx, s.nextScan-clock.Mono()) {
		return errMasterDownReply
	}
	started := clock.Mono()
	defer func() { s.recordScan(started, clock.Mono()) }()
	if s.keys == nil || s.index < index {
		s.index, s.keys = index, countKeys(l.srv.cfg.Data)
	}
	if s.keys == nil {
		return errLoadingReply
	}
	return fn(s.keys)
}

// countKeys returns the per-slot key counts of database 0, or nil if the keyspace is not loaded.
func countKeys(d Data) []int {
	f := d.Freeze()
	defer f.Release()
	if f.Unloaded() {
		return nil
	}
	counts := make([]int, command.Slots)
	eachKey(f, func(key string) error {
		counts[command.SlotOf([]byte(key))]++
		return nil
	})
	return counts
}

var errStopScan = errors.New("stop scan")

// eachKey calls fn for each unexpired key in database 0 until fn returns an error.
func eachKey(f *store.Frozen, fn func(key string) error) {
	_ = f.EachKey(0, fn) // the only possible error is errStopScan
}

// ClusterSpecs returns the Redis Cluster commands. The given specs become additional subcommands of
// CLUSTER.
func ClusterSpecs(more ...*command.Spec) []*command.Spec {
	spec := func(name string, flags command.Flags, do handler, summary string) *command.Spec {
		s := withDocs(serverSpec(name, 1, flags, "3.0.0", do), "", summary)
		s.Group = clusterGroup
		return s
	}
	const anytime = flagsAnytime | command.FlagFast
	cluster := &command.Spec{
		Name: "cluster", Arity: -2, Group: clusterGroup, Since: "3.0.0", Complexity: dependsOnSubcommand,
		Summary: "A container for Redis Cluster commands.",
	}
	sub := func(name, syntax, complexity string, do handler, summary string) *command.Spec {
		s := spec(name, command.FlagStale, do, summary)
		s.Arity, s.Syntax, s.Complexity = 3, syntax, complexity
		return s
	}
	get := sub("getkeysinslot", "slot count", "O(N) in the number of keys", getKeysInSlot, "Returns up to count key names from a hash slot.")
	get.Arity = 4
	get.Tips = []string{"nondeterministic_output"}
	help := command.HelpSpec(cluster, "5.0.0")
	help.Group = clusterGroup
	cluster.Sub = append([]*command.Spec{
		sub("keyslot", "key", "O(N) where N is the number of bytes in the key", keySlot, "Returns the hash slot of a key."),
		sub("countkeysinslot", "slot", "O(N) in the number of keys, or O(1) if none changed since the last call", countKeysInSlot, "Returns the number of keys in a hash slot."),
		get, help,
	}, more...)
	return []*command.Spec{
		cluster,
		spec("asking", command.FlagFast, asking, "Always returns OK, because slots never migrate."),
		spec("readonly", anytime, setReadOnly(true), "Allows replicas to serve the connection's reads."),
		spec("readwrite", anytime, setReadOnly(false), "Undoes READONLY so that replicas redirect the connection to the master."),
	}
}
