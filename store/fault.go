//go:build faults

package store

import "slices"

// Flip simulates memory corruption by flipping one bit of a key's value without updating any
// checksum. It reports whether the key had a non-empty value. Values returned earlier are
// unaffected.
func (s *Store) Flip(db int, key []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.dbs[db].keys.find(s.seeds.hash(key), key)
	if e.header == nil {
		return false
	}
	v := e.keys.borrow(e.value)
	if v.size == 0 {
		return false
	}
	corrupt := slices.Clone(v.Bytes())
	corrupt[len(corrupt)/2] ^= 1
	v.data = &corrupt[0]
	e.keys.free(e.value)
	e.value = e.keys.put(v.clipped())
	return true
}
