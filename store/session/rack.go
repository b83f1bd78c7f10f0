package session

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/store/slotmap"
)

// Rack, and therefore Rails, stores a session under "2::" and the SHA-256 digest of its cookie. For
// the sake of older sessions, it also looks up the cookie itself. A client that sends the stored ID
// as its cookie therefore loads the session, and Rack saves a copy under the digest of that ID.
// Browsers never do so.
const (
	rackVersion      = "2::"
	rackDigestLength = 2 * sha256.Size
	rackIDLength     = len(rackVersion) + rackDigestLength
)

// IsRackKey reports whether a key name ends in a session ID as Rack stores it.
func IsRackKey(key string) bool {
	return len(key) >= rackIDLength && strings.HasPrefix(key[len(key)-rackIDLength:], rackVersion)
}

func appendRackDigest(b []byte, key string) []byte {
	digest := sha256.Sum256([]byte(key[len(key)-rackIDLength:]))
	return hex.AppendEncode(b, digest[:])
}

// RackCopyID returns the ID of the copy that Rack would make of a key. IsRackKey(key) must be true.
func RackCopyID(key string) TombstoneID {
	name := append(make([]byte, 0, len(key)), key[:len(key)-rackDigestLength]...)
	name = appendRackDigest(name, key)
	return IDOf(name).WithSlot(string(name))
}

// IsRackCopy reports in constant time whether Rack has derived the name of key from original.
func IsRackCopy(key, original string) bool {
	return IsRackKey(original) && strings.HasSuffix(key, string(appendRackDigest(nil, original)))
}

// ErrRackSharded is a sharded cluster's error for a session that Rack could copy to another slot.
// The shard that received the copy would know neither the original's start time nor its tombstone.
var ErrRackSharded = errors.New("a session policy cannot protect Rack or Rails sessions across shards; " +
	"remove the policy, or keep the sessions on one shard with a hash tag in their prefix")

// RackCopyLeavesSlot reports whether Rack can copy a key to another hash slot.
func RackCopyLeavesSlot(key string) bool { return IsRackKey(key) && !slotmap.HasTag(key) }

// looksLikeRack reports whether an owner path is specific to Ruby applications.
func (s *Scope) looksLikeRack() bool {
	return slices.ContainsFunc(s.Paths(), func(path string) bool {
		return strings.Contains(path, "@marshal") || strings.Contains(path, "/warden.")
	})
}
