package clusterapi

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Conn is the connection that the server passes to the handlers of the slot commands.
type Conn interface {
	User() string
	// Context is canceled when the connection closes.
	Context() context.Context
	// SetReadOnly sets whether replicas may serve the connection's reads.
	SetReadOnly(allowed bool)
	// AwaitReadable waits until the local state may be read, and returns its log index.
	AwaitReadable() (index uint64, err error)
	// Freeze returns a frozen view of the current state, which the caller must release.
	Freeze() *store.Frozen
}

type handler = func(Conn, [][]byte) resp.Value

// Group is the group of commands reserved for Redis Cluster clients. Other clients sometimes
// send them to detect the server type.
const Group = command.ClusterGroup

func asking(Conn, [][]byte) resp.Value { return resp.OK }

func setReadOnly(allowed bool) handler {
	return func(c Conn, _ [][]byte) resp.Value {
		c.SetReadOnly(allowed)
		return resp.OK
	}
}

func keySlot(_ Conn, args [][]byte) resp.Value {
	return resp.Int(int64(slotmap.SlotOf(args[2])))
}

func (s *slotCounts) countKeysInSlot(c Conn, args [][]byte) resp.Value {
	slot, err := resp.ParseInt(args[2])
	switch {
	case err != nil:
		return resp.Err(err)
	case slot < 0 || slot >= slotmap.Count:
		return resp.Err(resp.ErrSlot)
	}
	return s.with(c, func(counts []int) resp.Value { return resp.Int(int64(counts[slot])) })
}

func (s *slotCounts) getKeysInSlot(c Conn, args [][]byte) resp.Value {
	slot, err := resp.ParseInt(args[2])
	if err != nil {
		return resp.Err(err)
	}
	limit, err := resp.ParseInt(args[3])
	switch {
	case err != nil:
		return resp.Err(err)
	case slot < 0 || slot >= slotmap.Count || limit < 0:
		return resp.Err(resp.ErrSlotOrCount)
	}
	return s.with(c, func(counts []int) resp.Value {
		names := []resp.Value{}
		if limit = min(limit, int64(counts[slot])); limit > 0 {
			f := c.Freeze()
			defer f.Release()
			if f.Unloaded() {
				return resp.Err(resp.ErrLoading)
			}
			f.User(c.User())
			eachKey(f, func(key string, in int) error {
				if in == int(slot) && f.CanSeeKey(key) {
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

// with calls fn with the per-slot key counts of database 0 while holding the scan lock,
// and returns fn's reply. It returns an error reply if the local state is stale.
func (s *slotCounts) with(c Conn, fn func(counts []int) resp.Value) resp.Value {
	index, err := c.AwaitReadable()
	if err != nil {
		return resp.Err(err)
	}
	select {
	case s.sem <- struct{}{}:
	case <-c.Context().Done():
		return resp.Err(resp.ErrNoMaster)
	}
	defer func() { <-s.sem }()
	if !clock.Sleep(c.Context(), s.nextScan-clock.Mono()) {
		return resp.Err(resp.ErrNoMaster)
	}
	started := clock.Mono()
	defer func() { s.recordScan(started, clock.Mono()) }()
	if s.keys == nil || s.index < index {
		s.index, s.keys = index, countKeys(c)
	}
	if s.keys == nil {
		return resp.Err(resp.ErrLoading)
	}
	return fn(s.keys)
}

// countKeys returns the per-slot key counts of database 0, or nil if the keyspace is not loaded.
func countKeys(c Conn) []int {
	f := c.Freeze()
	defer f.Release()
	if f.Unloaded() {
		return nil
	}
	counts := make([]int, slotmap.Count)
	eachKey(f, func(_ string, slot int) error {
		counts[slot]++
		return nil
	})
	return counts
}

var errStopScan = errors.New("stop scan")

// eachKey calls fn for each unexpired key in the served slots until fn returns an error.
func eachKey(f *store.Frozen, fn func(key string, slot int) error) {
	m := f.System().SlotMap
	_ = f.EachKey(0, func(key string) error { // the only possible error is errStopScan
		if slot := slotmap.SlotOf(key); m.Serves(slot) {
			return fn(key, slot)
		}
		return nil
	})
}

// reconfiguring lists the CLUSTER subcommands with which tools change a Redis Cluster.
var reconfiguring = strings.Fields(`addslots addslotsrange bumpepoch delslots delslotsrange failover flushslots forget
	meet migrateslots migration replicate reset set-config-epoch setslot`)

// Commands returns the Redis Cluster commands for one server.
func Commands(src Source) []*command.Spec {
	spec := func(name string, flags command.Flags, do handler, summary string) *command.Spec {
		s := command.LocalSpec(name, 1, flags, "3.0.0", do).WithDocs("", summary)
		s.Group = Group
		return s
	}
	const anytime = command.FlagsAnytime | command.FlagFast
	counts := &slotCounts{sem: make(chan struct{}, 1)}
	sub := func(name, syntax, complexity string, do handler, summary string) *command.Spec {
		s := spec(name, command.FlagStale, do, summary)
		s.Arity, s.Syntax, s.Complexity = 3, syntax, complexity
		return s
	}
	get := sub("getkeysinslot", "slot count", "O(N) in the number of keys", counts.getKeysInSlot, "Returns up to count key names from a hash slot.")
	get.Arity = 4
	get.Tips = []string{"nondeterministic_output"}
	cluster := command.ContainerSpec("cluster", "3.0.0", "5.0.0", "A container for Redis Cluster commands.",
		sub("keyslot", "key", "O(N) where N is the number of bytes in the key", keySlot, "Returns the hash slot of a key."),
		sub("countkeysinslot", "slot", "O(N) in the number of keys, or O(1) if none changed since the last call", counts.countKeysInSlot, "Returns the number of keys in a hash slot."),
		get)
	cluster.Sub[0].Do.InScript = func(_ *store.Reader, args [][]byte) resp.Value { return keySlot(nil, args) }
	cluster.Refuse = func(sub []byte) error {
		if slices.ContainsFunc(reconfiguring, func(name string) bool { return command.IsKeyword(sub, name) }) {
			return resp.ErrUseShardTool
		}
		return nil
	}
	cluster.Sub = append(cluster.Sub, nodeSpecs(src)...)
	return []*command.Spec{
		cluster,
		spec("asking", command.FlagFast, asking, "Always returns OK, because slots migrate atomically."),
		spec("readonly", anytime, setReadOnly(true), "Allows replicas to serve the connection's reads."),
		spec("readwrite", anytime, setReadOnly(false), "Undoes READONLY so that replicas redirect the connection to the master."),
	}
}
