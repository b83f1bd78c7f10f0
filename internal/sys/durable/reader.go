package durable

import (
	"bufio"
	"io"
	"os"
)

// prefetchBytes is how far a reader reads ahead while it does not have to pause.
const prefetchBytes = 16 * chunkBytes

// NewReader returns a buffered reader that reads f from the beginning, as fast as pacer allows. It
// takes over readahead from the kernel, which would request megabytes at once however slowly they
// are consumed. The pacer may be nil.
func NewReader(f *os.File, pacer *Pacer) io.Reader {
	if pacer != nil {
		disableReadahead(f)
	}
	// Hide WriteTo, with which io.Copy could bypass the buffer and issue small reads.
	return struct{ io.Reader }{bufio.NewReaderSize(&pacedReader{file: f, pacer: pacer}, chunkBytes)}
}

type pacedReader struct {
	file   *os.File
	pacer  *Pacer
	offset int64
}

// Read reads at most one chunk.
func (r *pacedReader) Read(p []byte) (int, error) {
	n, err := r.file.ReadAt(p[:min(len(p), chunkBytes)], r.offset)
	r.offset += int64(n)

	paused := r.pacer.Pace(n)
	if r.pacer != nil && !paused {
		prefetch(r.file, r.offset+prefetchBytes, chunkBytes)
	}
	return n, err
}
