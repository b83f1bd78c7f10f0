package logstore

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

// Entries of all sizes are read back intact across segment rotation, truncation at both ends and
// reopening, although all appends share one buffer.
func TestEncoderBufferReuseIsSafe(t *testing.T) {
	const small = 64 << 10
	dir := t.TempDir()
	open := func() raftlog.Store {
		s, err := openWAL(dir, small, hclog.NewNullLogger())
		must(t, err)
		return s
	}
	s := open()
	defer func() { must(t, s.Close()) }()
	random := rand.New(rand.NewPCG(1, 2))
	some := func(limit int) []byte {
		return bytes.Repeat([]byte{byte(random.Uint32())}, random.IntN(limit))
	}
	want, first, next := map[uint64]*raft.Log{}, uint64(100), uint64(100)
	for range 400 {
		switch limit := []int{10, 1000, small, 2 * maxIdleBuffer}[random.IntN(40)/13]; random.IntN(12) {
		case 0:
			must(t, s.Close())
			s = open()
		case 1:
			to := first + random.Uint64N(next-first+1)
			must(t, s.DeleteRange(first, to))
			first = min(next, to+1)
		case 2:
			from := first + random.Uint64N(next-first+1)
			must(t, s.DeleteRange(from, next))
			next = from
		default:
			var list []*raft.Log
			for range 1 + random.IntN(5) {
				e := &raft.Log{
					Index: next, Term: random.Uint64(), Type: raft.LogType(random.IntN(6)),
					Data: some(limit), Extensions: some(20), AppendedAt: time.Unix(random.Int64N(1<<32), 5).UTC(),
				}
				want[next] = e
				list = append(list, e)
				next++
			}
			must(t, s.StoreLogs(list))
		}
		for i := first; i < next; i++ {
			var got raft.Log
			if err := s.GetLog(i, &got); err != nil {
				t.Fatalf("entry %d of %d to %d: %v", i, first, next, err)
			}
			e := want[i]
			if got.Index != i || got.Term != e.Term || got.Type != e.Type || !got.AppendedAt.Equal(e.AppendedAt) ||
				!bytes.Equal(got.Data, e.Data) || !bytes.Equal(got.Extensions, e.Extensions) {
				t.Fatalf("entry %d differs from what was appended", i)
			}
		}
	}
}
