package store

import "github.com/dchest/siphash"

// seeds holds the secret keys for the hash functions. They are derived from System.HashSeed.
type seeds struct {
	key   [2]uint64 // for hashing keys
	value uint64    // for value checksums
}

func newSeeds(hashSeed [2]uint64) seeds {
	return seeds{key: hashSeed, value: mix(mix(hashSeed[0]) + hashSeed[1])}
}

// hash returns the keyed hash of a key, which determines its position in any keyspace.
func (s *seeds) hash(key []byte) uint64 { return siphash.Hash(s.key[0], s.key[1], key) }

// golden is 2^64 divided by the golden ratio. It is the usual increment for a Weyl sequence.
const golden = 0x9e3779b97f4a7c15

// mix is the splitmix64 finalizer, Stafford's variant 13 (Steele, Lea and Flood, "Fast splittable
// pseudorandom number generators", 2014). It is a bijection in which each bit of x affects about
// half the bits of the result.
func mix(x uint64) uint64 {
	x += golden
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// mixAll returns an order-dependent hash of a few words.
func mixAll(words ...uint64) uint64 {
	h := uint64(len(words))
	for _, w := range words {
		h = mix(h ^ w)
	}
	return h
}
