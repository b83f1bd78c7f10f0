package command

import "github.com/holdfast/holdfast/store"

// argumentWork is the cost of an argument, excluding its bytes.
const argumentWork = 8

// copyWork returns the cost of copying, hashing or comparing n bytes.
func copyWork(n int) int64 { return int64(n) / 2 }

// Work returns a call's minimum cost in store.Meter units. The cost depends on the number and size
// of the arguments and on the number of keys. The handler may charge more while it runs.
func (s *Spec) Work(args [][]byte) int64 {
	bytes := 0
	for _, arg := range args {
		bytes += len(arg)
	}
	return argumentWork*int64(len(args)) + int64(bytes) + s.keyWork(args)
}

// keyWork returns the cost of a call's keys. A call without keys is charged as if it had one key.
func (s *Spec) keyWork(args [][]byte) int64 {
	keys, cost := 0, int64(store.KeyWork)
	if s.Do.Apply == nil || len(s.Keys) > 0 && s.Keys[0].Flags&KeyRM != 0 {
		cost = store.LookupWork
	}
	if len(s.Keys) == 1 && s.Keys[0].Last == 0 && s.Keys[0].KeyNum == 0 {
		return cost // fast path for single-key commands
	}
	for i := range s.Keys {
		if first, last, step := s.Keys[i].span(args); last >= first {
			keys += (last-first)/step + 1
		}
	}
	return cost * int64(max(keys, 1))
}
