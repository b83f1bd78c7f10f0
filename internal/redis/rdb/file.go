package rdb

import (
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"io"
)

// File writes an RDB file, or the same as a Redis sends it after PSYNC. Its memory is bounded by the
// largest element. After an error it writes nothing more; End returns the error.
type File struct {
	to  io.Writer
	w   Writer // what was not written yet
	sum uint64
	err error
}

const (
	librariesVersion = 10 // of files, from Redis 7.0 on
	writeAt          = 64 << 10
)

// NewFile begins a file. libraries and lives say that it will have libraries of functions, and hashes
// whose fields have deadlines. Redis 5 reads a file without either; they need Redis 7.0 and 7.4.
func NewFile(to io.Writer, libraries, lives bool) *File {
	version := plainVersion
	switch {
	case lives:
		version = timedVersion
	case libraries:
		version = librariesVersion
	}
	return &File{to: to, w: Writer{b: fmt.Appendf(nil, "REDIS%04d", version)}, sum: ^uint64(0)}
}

// Note writes a name and a value that say something about the file.
func (f *File) Note(name, value string) {
	f.w.b = append(f.w.b, codeNote)
	f.w.text([]byte(name))
	f.w.text([]byte(value))
}

// Library writes the code of a library of functions.
func (f *File) Library(code string) {
	f.w.b = append(f.w.b, codeLibrary)
	f.text([]byte(code))
}

// Database begins a database with a number of keys.
func (f *File) Database(db, keys int) {
	f.w.b = append(f.w.b, codeDatabase)
	f.w.length(uint64(db))
	f.w.b = append(f.w.b, codeSizes)
	f.w.length(uint64(keys))
	f.w.length(0) // with deadlines: a hint only
}

// Key begins a key with n elements, which are then added. deadline is that of the key, 0 for none.
// first is the earliest one of a field, 0 if none has one.
func (f *File) Key(key []byte, deadline int64, kind Kind, n int, first int64) {
	if deadline != 0 {
		f.w.b = binary.LittleEndian.AppendUint64(append(f.w.b, codeDeadline), uint64(deadline))
	}
	f.w.kind, f.w.first = kind, first
	if first != 0 {
		f.w.b = append(f.w.b, codeTimedHash)
		f.text(key)
		f.w.b = binary.LittleEndian.AppendUint64(f.w.b, uint64(first))
	} else {
		f.w.b = append(f.w.b, codeOf[kind])
		f.text(key)
	}
	if kind != String {
		f.w.length(uint64(n))
	}
}

// Add adds an element to the key.
func (f *File) Add(e *Element) {
	if f.err != nil {
		return
	}
	if len(e.Name)+len(e.Value) < writeAt {
		f.w.Add(e)
		f.flush(writeAt)
		return
	}
	f.w.life(e)
	f.text(e.Name)
	f.w.rest(e, f.text)
}

// text writes a text that may be long.
func (f *File) text(b []byte) {
	f.w.length(uint64(len(b)))
	if len(b) < writeAt {
		f.w.b = append(f.w.b, b...)
		f.flush(writeAt)
		return
	}
	f.flush(0)
	f.write(b)
}

// flush writes what is waiting, if that is long enough.
func (f *File) flush(from int) {
	if len(f.w.b) >= from {
		f.write(f.w.b)
		f.w.b = f.w.b[:0]
	}
}

func (f *File) write(b []byte) {
	f.sum = crc64.Update(f.sum, jones, b)
	if f.err == nil {
		_, f.err = f.to.Write(b)
	}
}

// Err is the first error of writing.
func (f *File) Err() error { return f.err }

// End ends the file.
func (f *File) End() error {
	f.w.b = append(f.w.b, codeEnd)
	f.flush(0)
	f.write(binary.LittleEndian.AppendUint64(nil, ^f.sum))
	return f.err
}
