package command

import (
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

const fenceSetName = "fenceset"

// CheckWritable returns an error if an import or a fence blocks client writes.
func CheckWritable(i *store.Import, f *store.Fence) error {
	switch {
	case i.IsFollowing() && i.IsStandby():
		return resp.StandbyOf(i.Source)
	case i.IsFollowing():
		return resp.ErrImporting
	case i != nil && i.Phase == store.ImportAborted && !i.IsStandby():
		return resp.ErrImportAborted
	case f.IsActive():
		return resp.Fenced(f.Addrs)
	}
	return nil
}

// FenceSet returns the arguments for the internal operation that replaces the fence. The operation
// succeeds only if the current fence has the given number (0 if no fence was ever set). It ignores
// next.Number, uses next.CompleteUntil only if next.Forked is set, and may raise next.Moves.
func FenceSet(number uint64, next *store.Fence) [][]byte {
	return [][]byte{[]byte(fenceSetName), strconv.AppendUint(nil, number, 10), []byte(next.Encode())}
}

func fenceSet(sc *ScriptContext, args [][]byte) resp.Value {
	next, err := store.ParseFence(string(args[2]))
	if err != nil {
		return resp.Err(err)
	}
	number, err := strconv.ParseUint(string(args[1]), 10, 64)
	if err != nil || next == nil {
		return resp.Err(resp.ErrSyntax)
	}
	current := sc.r.Fence()
	if current == nil {
		current = &store.Fence{}
	}
	i := sc.r.Import()
	if current.Number != number || i.IsFollowing() {
		return resp.Err(resp.ErrFenceChanged)
	}
	moves := uint64(1)
	if i != nil {
		moves += i.Standby.Moves
	}
	next.Moves = max(next.Moves, moves)
	switch {
	case next.Forked: // cap the time, since it comes from another clock or an operator
		next.CompleteUntil = min(next.CompleteUntil, sc.r.Now())
	case current.IsActive(): // no writes have been accepted since the current fence was set
		next.CompleteUntil = current.CompleteUntil
	default:
		next.CompleteUntil = sc.r.Now()
	}
	sc.setFence(next)
	return resp.OK
}

// setFence installs the given fence and assigns it a new number.
func (sc *ScriptContext) setFence(next *store.Fence) {
	if current := sc.r.Fence(); current != nil {
		next.Number = current.Number
	}
	next.Number++
	sc.tx.SetFence(next)
}
