package psyncserver

import (
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/streamsync"
)

// maxReplaced is the size in bytes of the largest key of type stream that is sent as one command.
// The command is built in memory, whereas a full sync is written incrementally.
const maxReplaced = 64 << 20

// streamKey emits the commands that update or create a key of type stream. It returns false if
// those commands replace the key, which clears its TTL.
func (w *writer) streamKey(key []byte, before, after collection.Body) (kept bool) {
	s := collection.StreamOf(after, w.seed)
	if before.Len > 0 && streamsync.Update(w.command, key, collection.StreamOf(before, w.seed), s) {
		return true
	}
	size := after.Size()
	for e := range s.From(0) { // shared field names may have to be sent with each entry
		if size += int64(e.TemplateSize()); size > maxReplaced {
			break
		}
	}
	if w.tooLarge = w.tooLarge || size > maxReplaced; !w.tooLarge {
		streamsync.Replace(w.command, key, s)
	}
	return false
}
