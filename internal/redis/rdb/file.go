package rdb

import (
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"io"
)

// File writes the RDB file format, which is also used for a full sync after PSYNC. Memory use is
// bounded by the largest element. After a write error, File discards all output and Finish returns
// the error.
type File struct {
	out io.Writer
	w   Writer // buffered output
	sum uint64
	err error
}

const flushSize = 64 << 10

// NewFile starts an RDB file. The two flags specify whether the file will contain function
// libraries (Redis 7.0 or later) and hash field TTLs (Redis 7.4 or later). If both are false, Redis
// 5 can read the file, unless it contains a stream.
func NewFile(to io.Writer, libraries, fieldTTLs bool) *File {
	version := uint16(plainVersion)
	switch {
	case fieldTTLs:
		version = fieldTTLVersion
	case libraries:
		version = librariesVersion
	}
	return &File{out: to, w: Writer{b: fmt.Appendf(nil, "REDIS%04d", version), version: version}, sum: ^uint64(0)}
}

// Aux writes an auxiliary field, a name-value pair of file metadata.
func (f *File) Aux(name, value string) {
	f.w.b = append(f.w.b, codeAux)
	f.w.writeString([]byte(name))
	f.w.writeString([]byte(value))
}

// Library writes the source code of a function library.
func (f *File) Library(code string) {
	f.w.b = append(f.w.b, codeLibrary)
	f.writeString([]byte(code))
}

// Database starts a database with the given number of keys.
func (f *File) Database(db, keys int) {
	f.w.b = append(f.w.b, codeDatabase)
	f.w.length(uint64(db))
	f.w.b = append(f.w.b, codeSizes)
	f.w.length(uint64(keys))
	f.w.length(0) // number of keys with a TTL; only a sizing hint
}

// Key starts a key with n elements, which the caller then writes with Add. expireTime is the key's
// expire time, and minExpire is the earliest expire time of its fields. For both, 0 means none.
func (f *File) Key(key []byte, expireTime int64, kind Kind, n int, minExpire int64) {
	f.writeExpireTime(expireTime)
	f.w.kind, f.w.minExpire = kind, minExpire
	if minExpire != 0 {
		f.w.b = append(f.w.b, codeHashTTL)
		f.writeString(key)
		f.w.b = binary.LittleEndian.AppendUint64(f.w.b, uint64(minExpire))
	} else {
		f.w.b = append(f.w.b, codeOf[kind])
		f.writeString(key)
	}
	if kind != String {
		f.w.length(uint64(n))
	}
}

func (f *File) writeExpireTime(expireTime int64) {
	if expireTime != 0 {
		f.w.b = append(f.w.b, codeExpireTime)
		f.w.time(expireTime)
	}
}

// Add adds an element to the current key.
func (f *File) Add(e *Element) {
	if f.err != nil {
		return
	}
	if len(e.Name)+len(e.Value) < flushSize {
		f.w.Add(e)
		f.flush(flushSize)
		return
	}
	f.w.writeTTL(e)
	f.writeString(e.Name)
	f.w.writeValue(e, f.writeString)
}

// writeString writes a string, bypassing the buffer if the string is long.
func (f *File) writeString(b []byte) {
	f.w.length(uint64(len(b)))
	if len(b) < flushSize {
		f.w.b = append(f.w.b, b...)
		f.flush(flushSize)
		return
	}
	f.flush(0)
	f.write(b)
}

func (f *File) flush(threshold int) {
	if len(f.w.b) >= threshold {
		f.write(f.w.b)
		f.w.b = f.w.b[:0]
	}
}

func (f *File) write(b []byte) {
	f.sum = crc64.Update(f.sum, jones, b)
	if f.err == nil {
		_, f.err = f.out.Write(b)
	}
}

// Err returns the first write error.
func (f *File) Err() error { return f.err }

// Finish writes the EOF marker and the checksum, and returns the first write error.
func (f *File) Finish() error {
	f.w.b = append(f.w.b, codeEOF)
	f.flush(0)
	f.write(binary.LittleEndian.AppendUint64(nil, ^f.sum))
	return f.err
}
