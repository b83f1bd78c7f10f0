package command

import (
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// subKey returns the key specification for a subcommand whose first argument is a key.
func subKey(f KeyFlags) []Keys { return []Keys{{Flags: f, First: 2, Step: 1}} }

func xgroupSpec() *Spec {
	return ContainerSpec("xgroup", "5.0.0", "5.0.0", "Manages the consumer groups of a stream.",
		&Spec{
			Name: "create", Arity: -5, Flags: FlagDenyOOM, Keys: subKey(KeyRW | KeyInsert), Since: "5.0.0", Complexity: "O(log N)",
			Summary: "Creates a consumer group that delivers the entries after a given ID.",
			Syntax:  "key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]",
			Do:      Writes(parseGroupCreate, createGroup),
		},
		&Spec{
			Name: "setid", Arity: -5, Keys: subKey(KeyRW | KeyUpdate), Since: "5.0.0", Complexity: "O(log N)",
			Summary: "Sets the last delivered ID of a consumer group.", Syntax: "key group <id | $> [ENTRIESREAD entries-read]",
			Do: Writes(parseGroupSetID, inGroup(setGroupID)),
		},
		&Spec{
			Name: "destroy", Arity: 4, Keys: subKey(KeyRW | KeyDelete), Since: "5.0.0", Complexity: "O(log N)",
			Summary: "Removes a consumer group with its consumers and pending entries.", Syntax: "key group",
			Do: Writes(parseGroup, destroyGroup),
		},
		&Spec{
			Name: "createconsumer", Arity: 5, Flags: FlagDenyOOM, Keys: subKey(KeyRW | KeyInsert), Since: "6.2.0", Complexity: "O(log N)",
			Summary: "Adds a consumer to a consumer group.", Syntax: "key group consumer",
			Do: Writes(parseConsumer, inGroup(createConsumer)),
		},
		&Spec{
			Name: "delconsumer", Arity: 5, Keys: subKey(KeyRW | KeyDelete), Since: "5.0.0", Complexity: "O(log N) for each of the consumer's pending entries",
			Summary: "Removes a consumer and its pending entries from a consumer group.", Syntax: "key group consumer",
			Do: Writes(parseConsumer, inGroup(deleteConsumer)),
		},
	)
}

func checkStreamNames(names ...[]byte) error {
	for _, name := range names {
		if len(name) > collection.MaxStreamName {
			return resp.ErrStreamName
		}
	}
	return nil
}

// groupOp is a call of a subcommand of XGROUP, or of XINFO CONSUMERS.
type groupOp struct {
	key      []byte
	group    collection.Group // for CREATE and SETID, the new state; otherwise only the name
	atEnd    bool             // the ID is "$"
	create   bool             // MKSTREAM
	consumer []byte
}

func parseGroup(args [][]byte) (groupOp, error) {
	return groupOp{key: args[2], group: collection.Group{Name: args[3]}}, checkStreamNames(args[3])
}

func parseConsumer(args [][]byte) (groupOp, error) {
	return groupOp{key: args[2], group: collection.Group{Name: args[3]}, consumer: args[4]}, checkStreamNames(args[3], args[4])
}

func parseGroupCreate(args [][]byte) (groupOp, error) {
	const maxArgs = 8
	op, err := parseGroupOptions(args, true, maxArgs)
	if err == nil && !op.atEnd {
		op.group.LastID, err = parseStreamID(args[4], 0)
	}
	return op, err
}

func parseGroupSetID(args [][]byte) (groupOp, error) {
	const maxArgs = 7
	op, err := parseGroupOptions(args, false, maxArgs)
	if err == nil && !op.atEnd {
		op.group.LastID, err = parseIDOrEnd(args[4], 0)
	}
	return op, err
}

func parseGroupOptions(args [][]byte, allowCreate bool, maxArgs int) (groupOp, error) {
	op, err := parseGroup(args)
	op.group.EntriesRead, op.atEnd = unknownCount, string(args[4]) == "$"
	for rest := args[5:]; err == nil && len(rest) > 0; rest = rest[1:] {
		switch {
		case allowCreate && is(rest[0], "mkstream"):
			op.create = true
		case len(rest) > 1 && is(rest[0], "entriesread"):
			rest = rest[1:]
			if op.group.EntriesRead, err = resp.ParseInt(rest[0]); op.group.EntriesRead < unknownCount {
				err = resp.ErrEntriesRead
			}
		default:
			err = resp.SubcommandArity("xgroup", args[1])
		}
	}
	if err == nil && len(args) > maxArgs {
		err = resp.SubcommandArity("xgroup", args[1])
	}
	return op, err
}

// setGroup stores the group that op describes.
func (s *streamEdit) setGroup(op *groupOp, event string) resp.Value {
	if op.atEnd {
		op.group.LastID = s.State().LastID
	}
	s.tx.SpendChanges(2)
	s.SetGroup(op.group)
	s.storeMetadata(event)
	return resp.OK
}

func createGroup(tx *store.Tx, op groupOp) resp.Value {
	s, err := editStream(tx, op.key)
	if err != nil || s.e == nil && !op.create {
		return resp.ErrOr(err, resp.Err(resp.ErrNoStream))
	}
	if _, found := s.Group(op.group.Name); found {
		return resp.Err(resp.ErrBusyGroup)
	}
	return s.setGroup(&op, "xgroup-create")
}

func destroyGroup(tx *store.Tx, op groupOp) resp.Value {
	s, err := editStream(tx, op.key)
	if err != nil || s.e == nil {
		return resp.ErrOr(err, resp.Err(resp.ErrNoStream))
	}
	tx.Spend(searchWork)
	deleted := s.DeleteGroup(op.group.Name)
	if deleted {
		tx.SpendChanges(8)
		s.storeMetadata("xgroup-destroy")
	}
	return resp.Flag(deleted)
}

// inGroup returns a handler for a subcommand of XGROUP that requires the group to exist.
func inGroup(apply func(s *streamEdit, op *groupOp) resp.Value) func(tx *store.Tx, op groupOp) resp.Value {
	return func(tx *store.Tx, op groupOp) resp.Value {
		s, err := editStream(tx, op.key)
		if err != nil || s.e == nil {
			return resp.ErrOr(err, resp.Err(resp.ErrNoStream))
		}
		if _, found := s.Group(op.group.Name); !found {
			return resp.Err(resp.NoGroup(op.key, op.group.Name))
		}
		return apply(&s, &op)
	}
}

func setGroupID(s *streamEdit, op *groupOp) resp.Value { return s.setGroup(op, "xgroup-setid") }

func createConsumer(s *streamEdit, op *groupOp) resp.Value {
	s.tx.SpendChanges(2)
	if _, found := s.Consumer(op.group.Name, op.consumer); found {
		return resp.Zero
	}
	s.SetConsumer(op.group.Name, collection.Consumer{Name: op.consumer, SeenTime: s.tx.Now(), ActiveTime: neverActive})
	s.storeMetadata("xgroup-createconsumer")
	return resp.One
}

func deleteConsumer(s *streamEdit, op *groupOp) resp.Value {
	pending := s.OwnedCount(op.group.Name, op.consumer)
	s.tx.SpendChanges(4)
	if spendOnBatch(s.tx, s.e, 0, store.ChangeWork*int64(pending)); s.tx.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	if s.DeleteConsumer(op.group.Name, op.consumer) {
		s.storeMetadata("xgroup-delconsumer")
	}
	return resp.Int(int64(pending))
}

// neverActive is the active time of a consumer that has never received an entry.
const neverActive = -1

// consumerEdit is a stream that a consumer has opened for reading or claiming entries. Its store
// method also saves the changes to the group and consumer fields.
type consumerEdit struct {
	streamEdit
	group    collection.Group
	consumer collection.Consumer
}

// editConsumer opens the stream at key on behalf of a consumer, which need not exist. Unless it
// returns an error, the command must call store.
func editConsumer(tx *store.Tx, key, group, consumer []byte) (c consumerEdit, err error) {
	if c.streamEdit, err = editStream(tx, key); err != nil {
		return c, err
	}
	var found bool
	if c.group, found = c.Group(group); !found {
		return c, resp.NoKeyOrGroup(key, group)
	}
	tx.SpendChanges(4)
	if c.consumer, found = c.Consumer(group, consumer); !found {
		c.consumer = collection.Consumer{Name: consumer, ActiveTime: neverActive}
	}
	c.consumer.SeenTime = tx.Now()
	return c, nil
}

func (c *consumerEdit) store() {
	c.SetGroup(c.group)
	if c.SetConsumer(c.group.Name, c.consumer) {
		c.storeMetadata("xgroup-createconsumer")
	} else {
		c.storeMetadata("")
	}
}

// assign makes the consumer the owner of a pending entry.
func (c *consumerEdit) assign(p collection.PendingEntry) {
	c.consumer.ActiveTime = c.tx.Now()
	c.setPending(p)
}

func (c *consumerEdit) setPending(p collection.PendingEntry) {
	p.Consumer = c.consumer.Name
	c.spendPending(c.group.Name, p.Consumer)
	c.SetPending(c.group.Name, p)
}

// spendPending charges for changing a pending entry, which is stored twice with both names.
func (s *streamEdit) spendPending(group, consumer []byte) {
	s.tx.SpendChanges(2)
	s.tx.Spend(4 * int64(len(group)+len(consumer)))
}

// unknownCount represents an entry count that cannot be determined.
const unknownCount = -1

// streamCounters derives the progress of consumer groups from a stream's state. See "entries-read"
// and "lag" at redis.io/commands/xinfo-groups.
type streamCounters struct {
	collection.StreamState
	firstID collection.StreamID // 0-0 if the stream is empty
	length  int64
}

func countersOf(s *collection.Stream, firstID collection.StreamID) streamCounters {
	return streamCounters{StreamState: s.State(), firstID: firstID, length: int64(s.Len())}
}

// hasGapFrom reports whether an entry at or after id has been deleted from the middle of the
// stream.
func (c streamCounters) hasGapFrom(id collection.StreamID) bool {
	return c.length > 0 && !c.MaxDeletedID.IsZero() && !c.MaxDeletedID.Less(c.firstID) && !c.MaxDeletedID.Less(id)
}

// addedThrough returns how many entries were ever added up to id, or unknownCount. The number is
// known only at the ends of the stream.
func (c streamCounters) addedThrough(id collection.StreamID) int64 {
	switch {
	case c.EntriesAdded == 0, id == c.LastID, c.length == 0 && id.Less(c.LastID):
		return c.EntriesAdded
	case c.LastID.Less(id), c.firstID.Less(id), c.hasGapFrom(collection.StreamID{}):
		return unknownCount
	case id == c.firstID:
		return c.EntriesAdded - c.length + 1
	}
	return c.EntriesAdded - c.length
}

// readThrough returns a group's count of entries read once it has delivered its next entry, which
// has the given ID.
func (c streamCounters) readThrough(g *collection.Group, id collection.StreamID) int64 {
	if g.EntriesRead != unknownCount && !g.LastID.Less(c.firstID) && !c.hasGapFrom(g.LastID) {
		return incremented(g.EntriesRead)
	}
	return c.addedThrough(id)
}

// lag returns the number of entries that a group has yet to deliver, or null if it is unknown.
func (c streamCounters) lag(g *collection.Group) resp.Value {
	if c.length == 0 || g.LastID.Less(c.firstID) && c.MaxDeletedID.Less(c.firstID) {
		return resp.Int(c.length)
	}
	read := g.EntriesRead
	if read == unknownCount || c.hasGapFrom(g.LastID) {
		read = c.addedThrough(g.LastID)
	}
	if read == unknownCount {
		return resp.Null
	}
	return resp.Int(c.EntriesAdded - read)
}
