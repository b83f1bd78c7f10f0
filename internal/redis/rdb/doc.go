// Package rdb reads and writes RDB files and the payloads of DUMP and RESTORE. A payload consists
// of a type code, the value in RDB encoding, the format version and a checksum. The package
// supports function libraries and all of Holdfast's value types.
//
// It writes RDB version 9 with plain encodings, which Redis 5 and later can read. A stream needs
// version 10 and therefore Redis 7.0, and a hash with field TTLs needs version 12 and Redis 7.4.
// The package reads the output of Redis 2.6 and later.
package rdb

import (
	"encoding/binary"
	"errors"
	"hash/crc64"
)

// Kind is the type of a value.
type Kind uint8

// Value types.
const (
	String Kind = iota + 1
	List
	Set
	SortedSet
	Hash
	StreamKind // not to be confused with Stream, which reads a file
)

// Element is an element of a collection, or an entire string value.
type Element struct {
	Name       []byte  // string value, list item, set member or hash field name
	Value      []byte  // hash field value
	Score      float64 // sorted set score; never NaN
	ExpireTime int64   // hash field expire time in Unix ms; 0 for none
}

// Decoding errors.
var (
	// ErrFooter indicates a payload with an unsupported version or a checksum mismatch.
	ErrFooter = errors.New("rdb: payload version or checksum are wrong")
	// ErrFormat indicates a malformed value.
	ErrFormat = errors.New("rdb: bad data format")
	// ErrTooLarge indicates a value that exceeds the memory limit.
	ErrTooLarge = errors.New("rdb: value is too large")
)

// RDB format versions.
const (
	plainVersion      = 9
	librariesVersion  = 10 // adds function libraries and the counters of streams
	activeTimeVersion = 11 // adds the active times of stream consumers
	fieldTTLVersion   = 12 // adds hash field TTLs
	// maxVersion is the version written by Redis 8.8. Raising it changes what RESTORE accepts and
	// therefore requires a new apply level.
	maxVersion = 14
	// valkeyVersion is the version written by Valkey 9.
	valkeyVersion = 80
)

// footerSize is the combined size of the version and the checksum.
const footerSize = 2 + 8

// jones is the table for Redis's CRC-64, which uses the reflected Jones polynomial.
var jones = crc64.MakeTable(0x95ac9329ac4bc9b5)

// checksum returns Redis's CRC-64 of b. Unlike hash/crc64, it inverts neither the initial value nor
// the result.
func checksum(b []byte) uint64 { return ^crc64.Update(^uint64(0), jones, b) }

// Check verifies the version and checksum in a payload's footer.
func Check(payload []byte) error { return check(payload, 1) }

// check is like Check but requires at least minBody bytes before the footer.
func check(payload []byte, minBody int) error {
	body := len(payload) - footerSize
	if body < minBody || binary.LittleEndian.Uint16(payload[body:]) > maxVersion ||
		binary.LittleEndian.Uint64(payload[body+2:]) != checksum(payload[:body+2]) {
		return ErrFooter
	}
	return nil
}

// RDB type codes. From codeListZip on, except for codeHashTTL, the elements are packed into one or
// more strings.
const (
	codeString       = 0
	codeList         = 1
	codeSet          = 2
	codeScoreStrings = 3 // sorted set with scores as strings
	codeHash         = 4
	codeScores       = 5 // sorted set with binary scores
	codeZipMap       = 9 // hash, as written by Redis 2.4
	codeListZip      = 10
	codeIntSet       = 11
	codeScoresZip    = 12
	codeHashZip      = 13
	codeQuickList    = 14 // list of ziplists
	codeStream       = 15
	codeHashPack     = 16
	codeScoresPack   = 17
	codeQuickList2   = 18 // list of listpacks and plain items
	codeStream2      = 19 // adds counters
	codeSetPack      = 20
	codeStream3      = 21 // adds active times
	codeHashTTL      = 24
	codeHashTTLPack  = 25
	codeStream4      = 26 // adds producers
	codeStream5      = 27 // adds released entries
	plainNode        = 1  // node types within codeQuickList2
	packedNode       = 2
	scoreNaN         = 253 // special values of a score's length byte
	scoreInfinity    = 254
	scoreNegInfinity = 255
)
