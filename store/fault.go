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
	if e == nil || e.value.size == 0 {
		return false
	}
	corrupt := slices.Clone(e.value.Bytes())
	corrupt[len(corrupt)/2] ^= 1
	e.value.data = &corrupt[0]
	e.value.capacity = e.value.size
	return true
}
