package respserver

import (
	"errors"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// clusterGroup has the commands that only clients of Redis Cluster may call. Others send them, too, to
// find out what a server is.
const clusterGroup = "cluster"

func asking(command.Conn, [][]byte) resp.Value { return resp.OK } // no slot ever moves

// setReadOnly is READONLY and READWRITE: whether replicas may answer the client's reads.
func setReadOnly(allowed bool) body {
	return func(conn command.Conn, _ [][]byte) resp.Value {
		conn.(*client).card.readOnly.Store(allowed)
		return resp.OK
	}
}

func keySlot(_ command.Conn, args [][]byte) resp.Value {
	return resp.Int(int64(command.SlotOf(args[2])))
}

// countKeysInSlot answers with the number of keys in a slot.
func countKeysInSlot(conn command.Conn, args [][]byte) resp.Value {
	slot, err := resp.ParseInt(args[2])
	switch {
	case err != nil:
		return resp.Err(err)
	case slot < 0 || slot >= command.Slots:
		return resp.Err(resp.ErrSlot)
	}
	return conn.(*client).state.lookThrough(func(counts []int) resp.Value { return resp.Int(int64(counts[slot])) })
}

// getKeysInSlot lists some of the keys in a slot.
func getKeysInSlot(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	slot, err := resp.ParseInt(args[2])
	if err != nil {
		return resp.Err(err)
	}
	most, err := resp.ParseInt(args[3])
	switch {
	case err != nil:
		return resp.Err(err)
	case slot < 0 || slot >= command.Slots || most < 0:
		return resp.Err(resp.ErrSlotOrCount)
	}
	return c.state.lookThrough(func(counts []int) resp.Value {
		names := []resp.Value{}
		if most = min(most, int64(counts[slot])); most > 0 {
			f := c.srv.cfg.Data.Freeze()
			defer f.Release()
			if f.Unloaded() {
				return errLoadingReply
			}
			f.User(c.User())
			eachKey(f, func(key string) error {
				if command.SlotOf([]byte(key)) == int(slot) && f.Shows(key) {
					names = append(names, resp.BulkString(key))
				}
				if int64(len(names)) == most {
					return errEnough
				}
				return nil
			})
		}
		return resp.Array(names...)
	})
}

// census is how many keys are in each slot. To look through the keys takes as long as there are keys, so
// one client at a time does it. The others use the counts, and so do later ones until the state changes:
// tools ask for one slot after the other. A client that writes between its questions waits, so that they
// keep no processor busy.
type census struct {
	turn  chan struct{} // holds a token while somebody looks through the keys
	rest  time.Duration // until this instant of clock.Mono nobody does it again
	index uint64        // of the log: keys shows what it had changed up to there
	keys  []int         // by slot, never changed; nil before the first census
}

// restFactor is how many times as long as a look through the keys the pause after it is.
const restFactor = 4

// looked notes from when to when somebody has looked through the keys.
func (s *census) looked(from, to time.Duration) { s.rest = to + restFactor*(to-from) }

// lookThrough answers with what fn returns for the number of keys that database 0 has in each slot, or
// with an error if this node does not know the newest state. No other client looks through the keys
// meanwhile.
func (l *localState) lookThrough(fn func(counts []int) resp.Value) resp.Value {
	if !l.fresh() {
		return errMasterDownReply
	}
	s, index := &l.srv.stats.census, l.srv.cfg.Replication.Index()
	select {
	case s.turn <- struct{}{}:
	case <-l.life.ctx.Done():
		return errMasterDownReply
	}
	defer func() { <-s.turn }()
	if !clock.Pause(l.life.ctx, s.rest-clock.Mono()) {
		return errMasterDownReply
	}
	began := clock.Mono()
	defer func() { s.looked(began, clock.Mono()) }()
	if s.keys == nil || s.index < index {
		s.index, s.keys = index, countKeys(l.srv.cfg.Data)
	}
	if s.keys == nil {
		return errLoadingReply
	}
	return fn(s.keys)
}

// countKeys is how many keys database 0 has in each slot, nil while the keys are unloaded.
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

// errEnough ends eachKey.
var errEnough = errors.New("enough keys")

// eachKey calls fn with the live keys of database 0, until it returns an error.
func eachKey(f *store.Frozen, fn func(key string) error) {
	now := f.Now()
	_ = f.Each(0, func(rec store.Record) error {
		if !rec.Live(now) {
			return nil
		}
		return fn(rec.Key)
	}) // the error is errEnough
}

// ClusterSpecs are the commands of Redis Cluster. more are the subcommands of CLUSTER about nodes.
func ClusterSpecs(more ...*command.Spec) []*command.Spec {
	spec := func(name string, flags command.Flags, do body, summary string) *command.Spec {
		s := documented(serverSpec(name, 1, flags, "3.0.0", do), "", summary)
		s.Group = clusterGroup
		return s
	}
	const anytime = flagsAnytime | command.FlagFast
	cluster := &command.Spec{
		Name: "cluster", Arity: -2, Group: clusterGroup, Since: "3.0.0", Complexity: dependsOnSubcommand,
		Summary: "Shows the nodes and the keys to clients of Redis Cluster.",
	}
	sub := func(name, syntax, complexity string, do body, summary string) *command.Spec {
		s := documented(spec(name, command.FlagStale, do, summary), syntax, summary)
		s.Arity, s.Complexity = 3, complexity
		return s
	}
	get := sub("getkeysinslot", "slot count", "O(N) in the number of keys", getKeysInSlot, "Lists some of the keys in a slot.")
	get.Arity = 4
	get.Tips = []string{"nondeterministic_output"}
	help := command.HelpSpec(cluster, "5.0.0")
	help.Group = clusterGroup
	cluster.Sub = append([]*command.Spec{
		sub("keyslot", "key", "O(N) where N is the number of bytes in the key", keySlot, "Returns the slot of a key."),
		sub("countkeysinslot", "slot", "O(N) in the number of keys, O(1) until one changes", countKeysInSlot, "Counts the keys in a slot."),
		get, help,
	}, more...)
	return []*command.Spec{
		cluster,
		spec("asking", command.FlagFast, asking, "Answers OK: no slot ever moves."),
		spec("readonly", anytime, setReadOnly(true), "Lets replicas answer the reads of this connection."),
		spec("readwrite", anytime, setReadOnly(false), "Ends READONLY: replicas send this connection to the master."),
	}
}
