package rdb

import (
	"encoding/binary"
	"fmt"
)

// Dumped is the value in what DUMP of a Redis or Valkey has returned, as a Stream would have it. The record
// has no key. The error is ErrFooter if the payload is damaged or newer than all that can be read.
func Dumped(dump []byte, most int64) (r Record, err error) {
	body := len(dump) - footer
	if body < 1 || binary.LittleEndian.Uint64(dump[body+2:]) != checksum(dump[:body+2]) {
		return r, ErrFooter
	}
	if v := binary.LittleEndian.Uint16(dump[body:]); v > newestRead && v != newestOfValkey {
		return r, ErrFooter
	}
	code, value := dump[0], dump[1:body]
	r.Lost = lost[code]
	if r.Lost == "" && kinds[code] == 0 && code != codeValkeyHash {
		return r, ErrFormat
	}
	if r.Lost == "" && int64(len(value)) > most {
		r.Lost = fmt.Sprintf(lostLarge, most)
	}
	if r.Lost == "" {
		r.Payload, err = payloadOf(code, value, most)
	}
	return r, err
}
