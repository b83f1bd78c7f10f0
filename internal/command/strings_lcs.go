package command

import (
	"github.com/holdfast/holdfast/internal/redis/lcs"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func lcsSpecs() []*Spec {
	return []*Spec{{
		Name: "lcs", Arity: -3, Keys: []Keys{{Flags: KeyRO | KeyAccess, First: 1, Last: 1, Step: 1}}, Since: "7.0.0",
		Complexity: "O(N*M) in the lengths of the strings",
		Summary:    "Computes the longest common subsequence of two strings.",
		Syntax:     "key1 key2 [LEN] [IDX] [MINMATCHLEN len] [WITHMATCHLEN]",
		Do:         Reads(parseLCS, commonSubsequence),
	}}
}

type lcsOp struct {
	a, b        []byte // keys of the two strings
	onlyLength  bool
	indexes     bool  // IDX: reply with the positions of the matches
	minMatchLen int64 // MINMATCHLEN: omit shorter matches
	lengths     bool  // WITHMATCHLEN: include the length of each match
}

func parseLCS(args [][]byte) (lcsOp, error) {
	op := lcsOp{a: args[1], b: args[2]}
	for i := 3; i < len(args); i++ {
		switch {
		case is(args[i], "len"):
			op.onlyLength = true
		case is(args[i], "idx"):
			op.indexes = true
		case is(args[i], "withmatchlen"):
			op.lengths = true
		case is(args[i], "minmatchlen") && i+1 < len(args):
			i++
			var err error
			if op.minMatchLen, err = resp.ParseInt(args[i]); err != nil {
				return lcsOp{}, err
			}
		default:
			return lcsOp{}, resp.ErrSyntax
		}
	}
	if op.onlyLength && op.indexes {
		return lcsOp{}, resp.ErrLCSReply
	}
	return op, nil
}

const (
	// lcsMaxCells limits the product of the two string lengths. The limit matches that of Redis,
	// which uses 4 bytes per table cell and allows 512 MB. This implementation uses one bit per
	// cell and at least one word per row.
	lcsMaxCells = 512 << 20 / 4

	// Work charged by LCS. See store.Meter.
	lcsByte   = 5 // per input byte
	lcsWord   = 4 // per word of the table
	lcsStored = 8 // additional cost per word if the whole table is stored
)

func commonSubsequence(r *store.Reader, op lcsOp) resp.Value {
	a, errA := stringAt(r, op.a)
	b, errB := stringAt(r, op.b)
	if errA != nil || errB != nil {
		return resp.Err(resp.ErrLCSType)
	}
	if int64(len(a)+1)*int64(len(b)+1) > lcsMaxCells {
		return resp.Err(resp.ErrLCSLong)
	}
	cost := int64(lcsWord)
	if !op.onlyLength {
		cost += lcsStored
	}
	if r.Spend(lcsByte*int64(len(a)+len(b)) + cost*int64(lcs.Words(len(a), len(b)))); r.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	if op.onlyLength {
		return resp.Int(int64(lcs.Length(a, b)))
	}
	runs := lcs.Common(a, b)
	length := 0
	for _, run := range runs {
		length += run.Len
	}
	if op.indexes {
		return resp.Map(resp.BulkString("matches"), op.matches(runs), resp.BulkString("len"), resp.Int(int64(length)))
	}
	text := make([]byte, length)
	at := length
	for _, run := range runs {
		at -= run.Len
		copy(text[at:], a[run.A:run.A+run.Len])
	}
	return resp.Bulk(text)
}

// matches returns the first and last offset of each match in both strings.
func (op *lcsOp) matches(runs []lcs.Run) resp.Value {
	list := []resp.Value{}
	for _, run := range runs {
		if int64(run.Len) < op.minMatchLen {
			continue
		}
		part := func(from int) resp.Value {
			return resp.Array(resp.Int(int64(from)), resp.Int(int64(from+run.Len-1)))
		}
		match := []resp.Value{part(run.A), part(run.B)}
		if op.lengths {
			match = append(match, resp.Int(int64(run.Len)))
		}
		list = append(list, resp.Array(match...))
	}
	return resp.Array(list...)
}
