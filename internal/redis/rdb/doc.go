// Package rdb reads RDB files, and writes and reads single values as Redis's DUMP and RESTORE have
// them: a type, the contents as in an RDB file, the version of the format, and a checksum. It knows
// all types but streams. It does the same for libraries of functions.
//
// It writes version 9 in plain encodings, which Redis 5 and later read; only a hash whose fields
// have deadlines needs version 12 and so Redis 7.4. It reads what every Redis from 2.6 on writes.
package rdb

import (
	"encoding/binary"
	"errors"
	"hash/crc64"
)

// Kind is the type of a value.
type Kind uint8

// The types.
const (
	String Kind = iota + 1
	List
	Set
	SortedSet
	Hash
)

// Element is an element of a value, or a whole string.
type Element struct {
	Name     []byte  // the string, an item, a member, or the name of a field
	Value    []byte  // of a field
	Score    float64 // of a member of a sorted set; not NaN
	Deadline int64   // of a field, ms; 0 for none
}

// Errors of reading.
var (
	// ErrFooter is a payload of a newer version or with a wrong checksum.
	ErrFooter = errors.New("rdb: payload version or checksum are wrong")
	// ErrFormat is a value that cannot be read.
	ErrFormat = errors.New("rdb: bad data format")
	// ErrTooLarge is a value that takes more memory than allowed.
	ErrTooLarge = errors.New("rdb: the value is too large")
)

// Versions of the format.
const (
	plainVersion = 9
	timedVersion = 12 // has fields with deadlines
	// newestRead is the version of Redis 8.8. RESTORE takes another one only from a new apply level on.
	newestRead = 14
	// newestOfValkey is the version of Valkey 9.
	newestOfValkey = 80
)

// footer is the length of the version and the checksum.
const footer = 2 + 8

// jones is the polynomial of Redis's CRC-64, reflected.
var jones = crc64.MakeTable(0x95ac9329ac4bc9b5)

// checksum is a CRC-64 that begins with 0 and is not inverted, unlike those of hash/crc64.
func checksum(b []byte) uint64 { return ^crc64.Update(^uint64(0), jones, b) }

// Check checks the end of a payload.
func Check(payload []byte) error { return check(payload, 1) }

// check is Check for a payload of at least so many bytes before the end.
func check(payload []byte, least int) error {
	body := len(payload) - footer
	if body < least || binary.LittleEndian.Uint16(payload[body:]) > newestRead ||
		binary.LittleEndian.Uint64(payload[body+2:]) != checksum(payload[:body+2]) {
		return ErrFooter
	}
	return nil
}

// Codes of types. Those from codeListZip to codeSetPack, and codeTimedPack, have their elements
// packed in one string, or in some.
const (
	codeString       = 0
	codeList         = 1
	codeSet          = 2
	codeScoreTexts   = 3 // a sorted set with its scores as texts
	codeHash         = 4
	codeScores       = 5 // a sorted set
	codeZipMap       = 9 // a hash of Redis 2.4
	codeListZip      = 10
	codeIntSet       = 11
	codeScoresZip    = 12
	codeHashZip      = 13
	codeQuickList    = 14 // a list of ziplists
	codeHashPack     = 16
	codeScoresPack   = 17
	codeQuickList2   = 18 // a list of listpacks and plain items
	codeSetPack      = 20
	codeTimedHash    = 24
	codeTimedPack    = 25
	plainNode        = 1 // of a codeQuickList2
	packedNode       = 2
	scoreNaN         = 253 // instead of the length of a score's text
	scoreInfinity    = 254
	scoreNegInfinity = 255
)
