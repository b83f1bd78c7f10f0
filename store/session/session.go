package session

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"strconv"
)

// ID is the public identifier of a session: the first 64 bits of the SHA-256 hash of its key name.
// Unlike the name, it cannot be used to hijack the session.
type ID uint64

// IDOf returns the ID for a key name.
func IDOf(key []byte) ID {
	sum := sha256.Sum256(key)
	return ID(binary.BigEndian.Uint64(sum[:]))
}

// ParseID parses the output of ID.String.
func ParseID(text []byte) (id ID, ok bool) {
	if len(text) != hex.EncodedLen(wordSize) {
		return 0, false
	}
	n, err := strconv.ParseUint(string(text), 16, 64)
	return ID(n), err == nil
}

// String returns the ID as 16 hex digits.
func (id ID) String() string {
	return hex.EncodeToString(binary.BigEndian.AppendUint64(nil, uint64(id)))
}

// Key identifies a key by two independent hashes of its name.
type Key struct {
	ID   ID
	Hash uint64 // the keyed hash that locates the key in its keyspace
}

// Owner is the first 128 bits of the SHA-256 hash of an owner's name, so it is the same in every
// cluster. It is zero if the policy has no OWNER.
type Owner [2]uint64

// OwnerOf returns the Owner for a name.
func OwnerOf(name []byte) Owner {
	sum := sha256.Sum256(name)
	return Owner{binary.BigEndian.Uint64(sum[:]), binary.BigEndian.Uint64(sum[wordSize:])}
}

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
	// If Block is not nil, sessions that the owner begins within that many seconds are discarded.
	Block *int64
}

// RevocationResult is the outcome of a Revocation.
type RevocationResult struct {
	Ended      int64
	Remaining  int64 // selected sessions that did not fit in one batch
	Unreadable int64 // see Stats
	// Certain is set if none of the selected sessions is left or can be restored by a request in
	// flight. It is never set below apply level 2.
	Certain bool
}

// Selects reports whether the revocation applies to the owner's session with the given ID.
func (r *Revocation) Selects(id ID) bool {
	return (r.Only == nil || *r.Only == id) && (r.Except == nil || *r.Except != id)
}
