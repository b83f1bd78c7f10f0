package command

import (
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

const fenceSetName = "fenceset"

// Barred is why clients cannot write to a cluster, nil if they can.
func Barred(i *store.Import, f *store.Fence) error {
	switch {
	case i.Follows() && i.IsStandby():
		return resp.StandbyOf(i.Source)
	case i.Follows():
		return resp.ErrFollows
	case i != nil && i.Phase == store.ImportAborted && !i.IsStandby():
		return resp.ErrAborted
	case f.Stands():
		return resp.Fenced(f.Where)
	}
	return nil
}

// FenceSet are the arguments of the operation that puts next in place of the fence with a number, which is 0
// if there never was one. Number of next does not matter, and At only if it is forked. Moves is the least that there were.
func FenceSet(number uint64, next *store.Fence) [][]byte {
	return [][]byte{[]byte(fenceSetName), strconv.AppendUint(nil, number, 10), []byte(next.Encode())}
}

func fenceSet(in *Within, args [][]byte) resp.Value {
	next, err := store.ParseFence(string(args[2]))
	if err != nil {
		return resp.Err(err)
	}
	number, err := strconv.ParseUint(string(args[1]), 10, 64)
	if err != nil || next == nil {
		return resp.Err(resp.ErrSyntax)
	}
	now := in.r.Fence()
	if now == nil {
		now = &store.Fence{}
	}
	i := in.r.Import()
	if now.Number != number || i.Follows() {
		return resp.Err(resp.ErrFenceMoved)
	}
	moves := uint64(1)
	if i != nil {
		moves += i.Standby.Moves
	}
	next.Moves = max(next.Moves, moves)
	switch {
	case next.Forked: // the instant is by another clock, or by hand
		next.At = min(next.At, in.r.Now())
	case now.Stands(): // nobody has written here since
		next.At = now.At
	default:
		next.At = in.r.Now()
	}
	in.setFence(next)
	return resp.OK
}

// setFence puts next in place of the fence.
func (w *Within) setFence(next *store.Fence) {
	if now := w.r.Fence(); now != nil {
		next.Number = now.Number
	}
	next.Number++
	w.tx.SetFence(next)
}
