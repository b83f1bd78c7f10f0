// Package streamsync expresses streams, and the differences between their versions, as commands
// that Redis 7.0 accepts, except that entries released by XNACK require Redis 8.8. The commands do
// not reproduce the seen and active times of consumers.
package streamsync

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
)

// Emit receives one command. It must not retain args.
type Emit func(name string, args ...[]byte)

// maxIDs is the maximum number of IDs in one command.
const maxIDs = 256

// Create emits commands that create s at key, which must not exist. Each command has at most one
// entry, unless only Replace can reproduce the stream.
func Create(emit Emit, key []byte, s collection.Stream) {
	u := update{command: emit, key: key, before: collection.StreamOf(collection.Body{}, 0), after: s}
	if !u.plan() {
		Replace(emit, key, s)
		return
	}
	emit("XGROUP", []byte("CREATE"), key, nil, number(0), []byte("MKSTREAM")) // creates an empty stream
	emit("XGROUP", []byte("DESTROY"), key, nil)
	u.run()
}

// Replace emits a single command that overwrites key with s and clears its TTL.
func Replace(emit Emit, key []byte, s collection.Stream) {
	emit("RESTORE", key, number(0), rdb.StreamPayload(&s, 0), []byte("REPLACE"))
}

// Update emits commands that turn the stream at key from before into after; see
// collection.StreamChanges for the requirements and the cost. If no such commands exist, Update
// emits nothing and returns false.
func Update(emit Emit, key []byte, before, after collection.Stream) (ok bool) {
	u := update{command: emit, key: key, before: before, after: after}
	if ok = u.plan(); ok {
		u.run()
	}
	return ok
}

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

// update translates the difference between two versions of a stream into Redis 7.0 commands.
type update struct {
	command       Emit
	key           []byte
	before, after collection.Stream
	diff          collection.StreamDiff
	// transient lists, in order, the pending entries whose stream entries were both added and
	// removed between the two versions. The replica gets a placeholder for each while it is
	// claimed.
	transient []collection.StreamID
	state     collection.StreamState // of the replica, after the entries have been added and removed
}

func (u *update) run() {
	// XCLAIM ignores an ID that has no entry, so entries are added first and removed last.
	u.addEntries()
	u.addConsumers()
	u.claim()
	u.acknowledge()
	u.removeConsumers()
	u.removeEntries()
	u.setIDs()
}

// plan reports whether commands can produce the new version from the old one.
func (u *update) plan() (ok bool) {
	if u.diff, ok = collection.StreamChanges(&u.before, &u.after); !ok || !u.planTransient() {
		return false
	}
	u.state = u.before.State()
	u.state.EntriesAdded += int64(u.diff.Added + len(u.transient))
	if u.diff.Added > 0 {
		u.state.LastID = u.after.IDAt(u.after.Len() - 1)
	}
	for _, id := range u.transient {
		u.state.LastID = later(u.state.LastID, id)
		if u.after.Len() == 0 || id.Less(u.after.FirstID()) {
			u.diff.Trimmed = true
		} else {
			u.diff.Deleted = append(u.diff.Deleted, id)
		}
	}
	for _, id := range u.diff.Deleted {
		u.state.MaxDeletedID = later(u.state.MaxDeletedID, id)
	}
	// XSETID cannot move the last ID below a deleted ID. In Redis, it cannot reset the greatest
	// deleted ID either. The resulting difference is tolerated if this update's own XDEL commands
	// caused it. Otherwise, each trim with ACKED that skips an entry would resend the whole stream.
	want := u.after.State()
	return u.state == want || !want.LastID.Less(later(u.state.MaxDeletedID, want.MaxDeletedID)) &&
		(u.before.State().MaxDeletedID.IsZero() || !want.MaxDeletedID.IsZero())
}

// planTransient sets u.transient. It returns false if a pending entry cannot be claimed, because
// the replica neither has its entry nor can add one.
func (u *update) planTransient() bool {
	for _, p := range u.diff.Pending {
		id := p.Item.ID
		if u.before.State().LastID.Less(id) {
			if _, found := u.after.Search(id); !found {
				u.transient = append(u.transient, id)
			}
		} else if _, found := u.before.Search(id); !found {
			return false
		}
	}
	slices.SortFunc(u.transient, collection.StreamID.Compare)
	u.transient = slices.Compact(u.transient)
	return true
}

func later(a, b collection.StreamID) collection.StreamID {
	if a.Less(b) {
		return b
	}
	return a
}

func (u *update) addEntries() {
	transient := u.transient
	addPlaceholder := func() {
		u.command("XADD", u.key, transient[0].Append(nil), nil, nil)
		transient = transient[1:]
	}
	var args [][]byte
	for e := range u.after.From(u.after.Len() - u.diff.Added) {
		for len(transient) > 0 && transient[0].Less(e.ID) {
			addPlaceholder()
		}
		args = append(args[:0], u.key, e.ID.Append(nil))
		for name, value := range e.Fields() {
			args = append(args, name, value)
		}
		u.command("XADD", args...)
	}
	for len(transient) > 0 {
		addPlaceholder()
	}
}

// addConsumers creates the new groups and consumers.
func (u *update) addConsumers() {
	for _, g := range u.diff.Groups {
		if _, existed := u.before.Group(g.Name); !existed {
			u.command("XGROUP", []byte("CREATE"), u.key, g.Name, number(0))
		}
	}
	for _, c := range u.diff.Consumers {
		u.command("XGROUP", []byte("CREATECONSUMER"), u.key, c.Group, c.Item)
	}
}

// leading returns how many items at the start of a list belong in one command with the first.
func leading[T any](items []collection.InGroup[T], alike func(a, b T) bool) int {
	n := 1
	for n < min(len(items), maxIDs) && bytes.Equal(items[n].Group, items[0].Group) && alike(items[0].Item, items[n].Item) {
		n++
	}
	return n
}

func (u *update) claim() {
	for rest := u.diff.Pending; len(rest) > 0; {
		p, n := rest[0].Item, leading(rest, func(a, b collection.PendingEntry) bool {
			return bytes.Equal(a.Consumer, b.Consumer) && a.DeliveryTime == b.DeliveryTime && a.DeliveryCount == b.DeliveryCount
		})
		ids, count := make([][]byte, n), [][]byte{[]byte("RETRYCOUNT"), number(p.DeliveryCount), []byte("FORCE")}
		for i := range ids {
			ids[i] = rest[i].Item.ID.Append(nil)
		}
		if p.IsReleased() {
			u.command("XNACK", slices.Concat([][]byte{u.key, rest[0].Group, []byte("FAIL"), []byte("IDS"), number(int64(n))}, ids, count)...)
		} else {
			u.command("XCLAIM", slices.Concat([][]byte{u.key, rest[0].Group, p.Consumer, number(0)}, ids,
				[][]byte{[]byte("TIME"), number(p.DeliveryTime)}, count, [][]byte{[]byte("JUSTID")})...)
		}
		rest = rest[n:]
	}
}

func (u *update) acknowledge() {
	for rest := u.diff.Acknowledged; len(rest) > 0; {
		n := leading(rest, func(_, _ collection.StreamID) bool { return true })
		args := [][]byte{u.key, rest[0].Group}
		for _, id := range rest[:n] {
			args = append(args, id.Item.Append(nil))
		}
		u.command("XACK", args...)
		rest = rest[n:]
	}
}

// removeConsumers removes consumers and groups, along with their pending entries.
func (u *update) removeConsumers() {
	for _, c := range u.diff.RemovedConsumers {
		u.command("XGROUP", []byte("DELCONSUMER"), u.key, c.Group, c.Item)
	}
	for _, name := range u.diff.RemovedGroups {
		u.command("XGROUP", []byte("DESTROY"), u.key, name)
	}
}

func (u *update) removeEntries() {
	for ids := range slices.Chunk(u.diff.Deleted, maxIDs) {
		args := [][]byte{u.key}
		for _, id := range ids {
			args = append(args, id.Append(nil))
		}
		u.command("XDEL", args...)
	}
	if u.diff.Trimmed {
		u.command("XTRIM", u.key, []byte("MAXLEN"), number(int64(u.after.Len())))
	}
}

// setIDs sets the state of the stream and then of its groups. The order matters because Redis 8
// caps a group's entries-read at the stream's entries-added.
func (u *update) setIDs() {
	if want := u.after.State(); u.state != want {
		u.command("XSETID", u.key, want.LastID.Append(nil), []byte("ENTRIESADDED"), number(want.EntriesAdded),
			[]byte("MAXDELETEDID"), want.MaxDeletedID.Append(nil))
	}
	for _, g := range u.diff.Groups {
		u.command("XGROUP", []byte("SETID"), u.key, g.Name, g.LastID.Append(nil), []byte("ENTRIESREAD"), number(g.EntriesRead))
	}
}
