package session

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// RackCopy returns the name of the key to which a client can make Rack, and therefore Rails, copy
// the session in the given key. ok is false if Rack has not named the key.
//
// Rack stores a session under "2::" and the SHA-256 digest of its cookie. For the sake of older
// sessions, it also looks up the cookie itself. A client that sends the stored ID as its cookie
// therefore loads the session, and Rack saves it under the digest of that ID. Browsers never do so.
func RackCopy(key string) (copyKey []byte, ok bool) {
	const version, digestLength = "2::", 2 * sha256.Size
	start := len(key) - digestLength - len(version)
	if start < 0 || !strings.HasPrefix(key[start:], version) {
		return nil, false
	}
	digest := sha256.Sum256([]byte(key[start:]))
	return hex.AppendEncode([]byte(key[:len(key)-digestLength]), digest[:]), true
}
