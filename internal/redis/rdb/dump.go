package rdb

import (
	"encoding/binary"
	"fmt"
)

// ParseDump converts a DUMP reply from Redis or Valkey into a Record with no key set. It returns
// ErrFooter if the payload is corrupt or its version is unsupported.
func ParseDump(dump []byte, maxSize int64) (r Record, err error) {
	body := len(dump) - footerSize
	if body < 1 || binary.LittleEndian.Uint64(dump[body+2:]) != checksum(dump[:body+2]) {
		return r, ErrFooter
	}
	if v := binary.LittleEndian.Uint16(dump[body:]); v > maxVersion && v != valkeyVersion {
		return r, ErrFooter
	}
	code, value := dump[0], dump[1:body]
	r.Unsupported = unsupportedTypes[code]
	if r.Unsupported == "" && kinds[code] == 0 && code != codeValkeyHash {
		return r, ErrFormat
	}
	if r.Unsupported == "" && int64(len(value)) > maxSize {
		r.Unsupported = fmt.Sprintf(tooLargeFormat, maxSize)
	}
	if r.Unsupported == "" {
		r.Payload, err = newPayload(code, value, maxSize)
	}
	return r, err
}

// Functions returns the FUNCTION DUMP payload for the given library sources.
func Functions(codes []string) []byte {
	w := Writer{version: librariesVersion}
	for _, code := range codes {
		w.b = append(w.b, codeLibrary)
		w.writeString([]byte(code))
	}
	return w.Payload()
}

// ReadFunctions returns the library sources in a FUNCTION DUMP payload, decompressing at most
// budget bytes. On failure it returns ErrFooter, ErrFormat or ErrTooLarge.
func ReadFunctions(payload []byte, budget int64) (codes []string, err error) {
	if err := check(payload, 0); err != nil {
		return nil, err
	}
	r := Reader{in: cursor{b: payload[:len(payload)-footerSize]}, budget: budget}
	for len(r.in.b) > 0 {
		if r.in.byte() != codeLibrary {
			return nil, ErrFormat
		}
		code := r.readString()
		if r.failed() {
			return nil, r.err
		}
		codes = append(codes, string(code))
	}
	return codes, nil
}
