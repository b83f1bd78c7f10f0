package command

import (
	"cmp"
	"math"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
	"github.com/holdfast/holdfast/store/session"
	"github.com/holdfast/holdfast/store/slotmap"
)

// CheckServed returns an error if the slot map m does not let a client make the call. A nil map
// permits everything. m must come from the state that the call executes on, which orders the call
// relative to the log entries that release and adopt slots.
func (c *Call) CheckServed(m *slotmap.State) error {
	if m == nil || c.User == "" {
		return nil
	}
	return c.checkServed(m)
}

func (c *Call) checkServed(m *slotmap.State) error {
	switch slot, err := c.Spec.Slot(c.Args); {
	case err != nil:
		return err
	case slot != NoSlot && !m.Serves(slot):
		return resp.ErrSlotMoving
	case c.DB != 0:
		return resp.ErrClusterSelect
	case c.Spec.Has(FlagFlushes) && m.Migrating():
		return resp.ErrFlushMigrating
	case c.Spec.Has(FlagImplicitKeys):
		return resp.ErrSpansShards
	case c.Spec.ClusterCheck != nil:
		return c.Spec.ClusterCheck(c.Args)
	}
	return nil
}

// CheckQueueServed is like Call.CheckServed for all commands of a transaction.
func CheckQueueServed(m *slotmap.State, queue []Call) error {
	for i := 0; m != nil && i < len(queue); i++ {
		if err := queue[i].CheckServed(m); err != nil {
			return err
		}
	}
	return nil
}

const shardRevokeName = "shard|revoke"

// ShardSpecs returns the SHARD subcommands that access the store. Only "holdfast shard" and other
// shards call them.
func ShardSpecs() []*Spec {
	stage := &Spec{
		Name: "stage", Arity: -6, Complexity: "The total cost of the embedded commands", Secret: hideFrom(5),
		Summary: "Applies a step of an incoming slot migration.",
		Syntax:  "cluster stream step sessions [db count arg [arg ...] ...]",
		Audit:   Audit{Relayed: true},
	}
	stage.Do = Writes(parseStage, func(tx *store.Tx, op stageOp) resp.Value { return applyStage(tx, stage, &op) })
	return []*Spec{
		stage,
		{
			Name: "change", Arity: 5, Complexity: "O(N) in the number of slot ranges", Syntax: "cluster event json",
			Summary: "Applies an event to the slot map, and returns the new map.", Do: Writes(parseShardChange, changeShard),
			NamesServer: func(args [][]byte) bool { return !slotmap.SentByShards(args[3]) },
			Audit:       Audit{Describe: describeShardChange},
		},
		{
			Name: "list", Arity: 4, Complexity: "As for SESSION LIST", Syntax: "name owner", Secret: hideFrom(3),
			Summary: "Executes SESSION LIST on this shard only.", Audit: Audit{Never: true},
			Do: Reads(parseRevocation, func(r *store.Reader, op *session.Revocation) resp.Value {
				return onThisShard(r, func() resp.Value { return listSessions(r, op) })
			}),
		},
		{
			Name: "revoke", Arity: -4, Complexity: "As for SESSION REVOKE", Syntax: revokeSyntax, Secret: hideFrom(3),
			Summary: "Executes SESSION REVOKE on this shard only.", Audit: Audit{Describe: describeRevocation},
			Do: Writes(parseRevocation, func(tx *store.Tx, op *session.Revocation) resp.Value {
				return onThisShard(&tx.Reader, func() resp.Value { return revokeSessions(tx, op) })
			}),
		},
	}
}

// onThisShard returns an array of the cluster's incarnation, the served slots, the target of the
// outgoing migration, and the reply of run.
func onThisShard(r *store.Reader, run func() resp.Value) resp.Value {
	m := r.SlotMap()
	if !m.Joined() {
		return resp.Err(slotmap.ErrNotJoined)
	}
	r.User("") // the client's node has checked access to the prefix
	reply := run()
	if reply.IsError() {
		return reply
	}
	r.Spend(slotRangeWork * int64(1+len(m.Table)))
	return resp.Array(resp.BulkString(r.System().Incarnation), resp.BulkString(m.Served().String()), resp.BulkString(m.Out.Target), reply)
}

// CheckSessionAccess returns an error unless u may make c, a valid call of SESSION LIST or REVOKE.
func (c *Call) CheckSessionAccess(u *acl.User, policies session.Policies) error {
	p, access := policies.Find(string(c.Args[2])), acl.Read
	if p == nil {
		return resp.ErrNoPolicy
	}
	if c.Spec.IsWrite() {
		access = acl.Write
	}
	if err := checkPrefix(u, c.Spec.FullName(), access, &p.Scope); err != nil || p.HasOwner() {
		return err
	}
	return resp.ErrPolicyWithoutOwner
}

// ShardChange returns the command that applies an event to the cluster with the given incarnation.
func ShardChange(cluster string, e slotmap.Event) []string {
	name, body := slotmap.EncodeEvent(e)
	return []string{"SHARD", "CHANGE", cluster, name, body}
}

type shardChange struct {
	cluster []byte
	event   slotmap.Event
	size    int
}

func parseShardChange(args [][]byte) (shardChange, error) {
	e, err := slotmap.ParseEvent(args[3], args[4])
	return shardChange{args[2], e, len(args[4])}, err
}

// Costs of the slot map.
const (
	slotRangeWork = 500
	slotMapWork   = 100 // per byte of an encoded event or state
)

func changeShard(tx *store.Tx, op shardChange) resp.Value {
	tx.Spend(slotMapWork * int64(op.size))
	sys := tx.System()
	if string(op.cluster) != sys.Incarnation {
		return resp.Err(resp.ErrWrongCluster)
	}
	prev := sys.SlotMap
	next, err := slotmap.Step(prev, op.event, slotmap.Env{Cluster: sys.Incarnation, Now: tx.Now(), Op: sys.Ops})
	if err == nil && (!prev.Joined() || prev.Removed && !next.Removed) {
		err = checkJoinable(&tx.Reader, next)
	}
	if err != nil {
		return resp.Err(err)
	}
	text := next.Encode()
	if tx.Spend(slotMapWork * int64(len(text))); !slotmap.Fits([]byte(text)) {
		return resp.Err(slotmap.ErrMalformed)
	}
	tx.SetSlotMap(next)
	return resp.BulkString(text)
}

// checkJoinable returns an error if the cluster's contents do not allow it to become a shard with
// the given slot map.
func checkJoinable(r *store.Reader, next *slotmap.State) error {
	for db := range r.Databases() {
		switch r.Select(db); {
		case r.Len() == 0:
		case next.Held().IsZero():
			return resp.ErrShardNotEmpty
		case db != 0:
			return resp.ErrShardDatabases
		}
	}
	if p := r.Primacy(); p != nil && p.Peer.Kind.IsRedis() {
		return resp.ErrShardImport
	}
	for _, p := range r.System().Policies {
		if err := p.CheckShardable(); err != nil {
			return err
		}
	}
	return nil
}

// ShardStage returns the command that applies a step of a migration; see store.Tx.Stage. The reply
// is an array of the target's cluster time (ms), a flag that is 1 if its memory is nearly full, and
// the length of the prefix of effects that was applied. The rest must be sent again, with the
// records.
func ShardStage(cluster string, step slotmap.Stage, records []byte, effects []string) []string {
	stream, number := strconv.FormatUint(step.Stream, 10), strconv.FormatUint(step.Step, 10)
	return append([]string{"SHARD", "STAGE", cluster, stream, number, string(records)}, effects...)
}

// AppendStaged appends a copy of a command to the effects for ShardStage.
func AppendStaged(effects []string, name string, args [][]byte) []string {
	effects = append(effects, "0", strconv.Itoa(1+len(args)), name)
	for _, arg := range args {
		effects = append(effects, string(arg))
	}
	return effects
}

type stageOp struct {
	step             slotmap.Stage
	cluster, records []byte
	effects          [][]byte
}

func parseStage(args [][]byte) (stageOp, error) {
	stream, badStream := parseUpTo(math.MaxInt64, args[3], resp.ErrSyntax)
	step, badStep := parseUpTo(math.MaxInt64, args[4], resp.ErrSyntax)
	return stageOp{slotmap.Stage{Stream: uint64(stream), Step: uint64(step)}, args[2], args[5], args[6:]}, cmp.Or(badStream, badStep)
}

// stageWork is the work after which a step ends early. A short effect such as LREM can be slow.
const stageWork = 16 * store.WorkPerMilli

func applyStage(tx *store.Tx, spec *Spec, op *stageOp) resp.Value {
	if string(op.cluster) != tx.System().Incarnation {
		return resp.Err(resp.ErrWrongCluster)
	}
	sc := newScriptContext(&Call{Spec: spec}, &tx.Reader, tx, NopObserver{})
	applied, until := 0, tx.Work()+stageWork
	err := tx.Stage(op.step, op.records, func() error {
		return sc.eachEffect(op.effects, func(e *Effect) error {
			switch {
			case tx.Work() > until:
				return nil
			case !isStageable(spec.table, &tx.SlotMap().In, e):
				return resp.ErrSyntax
			}
			applied += 2 + len(e.Args)
			return sc.applyEffect(e)
		})
	})
	if err != nil {
		tx.Undo()
		return resp.Err(err)
	}
	return resp.Array(resp.Int(tx.Now()), resp.Flag(tx.Memory.NearlyFull()), resp.Int(int64(applied)))
}

// isStageable reports whether an effect writes only to the slots of a migration.
func isStageable(t *Table, in *slotmap.Incoming, e *Effect) bool {
	spec, err := t.Lookup(e.Args)
	if err != nil || e.DB != 0 || spec.Do.Route != RouteWrite || spec.Do.Apply == nil || spec.ClusterCheck != nil {
		return false
	}
	slot, err := spec.Slot(e.Args)
	return err == nil && slot != NoSlot && in.Table.At(slot).Shard == in.Source
}

// The names of the effects that a cluster sends only to its standby.
const (
	SlotMapEffect  = "HOLDFAST-SLOTMAP"  // carries the encoded slot map
	SessionsEffect = "HOLDFAST-SESSIONS" // carries the records for store.Tx.StageSessions
)

// IsShardState reports whether e is a SlotMapEffect or SessionsEffect.
func (e *Effect) IsShardState() bool {
	return len(e.Args) == 2 && (string(e.Args[0]) == SlotMapEffect || string(e.Args[0]) == SessionsEffect)
}

func (sc *ScriptContext) followShard(e *Effect) error {
	if p := sc.r.Primacy(); p == nil || p.Peer.Kind != primacy.Holdfast {
		return nil
	}
	if sc.tx.BeginNested(0); string(e.Args[0]) == SessionsEffect {
		return sc.tx.StageSessions(e.Args[1])
	}
	m, err := slotmap.Parse(e.Args[1])
	if err == nil {
		sc.tx.SetSlotMap(m.Suspend())
	}
	return err
}
