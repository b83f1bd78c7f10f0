package session

import (
	"crypto/sha256"
	"encoding/hex"
)

// ID is the public identifier of a session: the first bytes of the SHA-256 hash of its key name.
// Unlike the name, it cannot be used to hijack the session.
type ID [8]byte

// IDOf returns the ID for a key name.
func IDOf(key []byte) ID {
	sum := sha256.Sum256(key)
	return ID(sum[:])
}

// ParseID parses the output of ID.String.
func ParseID(text []byte) (id ID, ok bool) {
	if len(text) != hex.EncodedLen(len(id)) {
		return id, false
	}
	_, err := hex.Decode(id[:], text)
	return id, err == nil
}

// String returns the ID as 16 hex digits.
func (id ID) String() string { return hex.EncodeToString(id[:]) }

// Key identifies a key by two independent hashes of its name.
type Key struct {
	ID   ID
	Hash uint64 // the keyed hash that locates the key in its keyspace
}

// Owner is a keyed hash of an owner's name. It is zero if the policy has no OWNER.
type Owner [16]byte

// Session is a key that has an owner.
type Session struct {
	Key
	Owner Owner
	Since int64  // cluster time (ms) at which the session began
	Op    uint64 // number of the operation that began the session; breaks ties in Since
}

// Cause is the reason why a session ended.
type Cause uint8

// Causes. The values are part of the snapshot format.
const (
	Deleted     Cause = iota // the key was deleted, renamed or moved
	Overwritten              // the key was written with another owner or none
	Expired                  // the TTL set by the application elapsed
	MaxAge
	MaxPerOwner
	Revoked
	Evicted
	Flushed // the database was flushed or swapped
	numCauses
)

var causeNames = [numCauses]string{"deleted", "overwritten", "expired", "maxage", "maxperowner", "revoked", "evicted", "flushed"}

// String returns the cause's name in replies and metrics.
func (c Cause) String() string { return causeNames[c] }

// Revocation selects sessions of one owner.
type Revocation struct {
	Policy string
	Owner  []byte
	// If Only or Except is not nil, the selection consists of, or omits, the session with that ID.
	Only, Except *ID
}

// Selects reports whether the revocation applies to the owner's session with the given ID.
func (r *Revocation) Selects(id ID) bool {
	return (r.Only == nil || *r.Only == id) && (r.Except == nil || *r.Except != id)
}
