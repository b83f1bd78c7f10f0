package respserver

import (
	"errors"
	"strconv"
	"sync"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// replyWriter encodes a client's replies and push messages and sends them within the output limits
// of the client's class. Unless noted otherwise, it is guarded by mu.
type replyWriter struct {
	srv  *Server
	lc   *lifecycle
	info *clientInfo
	id   int64 // client ID
	out  *clientconn.Output

	mu       sync.Mutex   // the reply lock: held while executing a pipeline or pushing messages
	proto    int          // 2 or 3
	err      error        // once set, nothing more is written
	deferred []resp.Value // replies to send after the reply to the current EXEC
}

// write encodes a reply that may alias the pipeline's buffer.
func (r *replyWriter) write(v resp.Value, muted bool) {
	if !muted {
		r.put(v, false)
	}
}

// zeroCopyThreshold is the minimum size of a stored value that is sent without being copied.
const zeroCopyThreshold = 64 << 10

// framingBytes approximates the wire overhead of a reply: the type byte, a digit and line endings.
const framingBytes = 5

// staticBufferSize is the number of reply bytes that Redis does not count toward the output limits.
const staticBufferSize = 16 << 10

// put encodes a reply. As in Redis, if a single reply exceeds the hard output limit, it is dropped
// and the connection is closed. The shared argument may be true only if the reply's bytes are
// immutable. Stored values are immutable, but request bytes are overwritten by the next request.
func (r *replyWriter) put(v resp.Value, shared bool) {
	if len(v.Bytes()) > staticBufferSize || v.Len() > 0 {
		r.checkSize(func(limit int64) int64 { return v.Size(framingBytes, limit) })
	}
	others := r.out.Unsent
	r.out.Unsent = max(others, v.Memory())
	r.encode(v, shared)
	r.out.Unsent = others
}

// writeMessage is like write for a Pub/Sub message, which consists of names followed by payload.
func (r *replyWriter) writeMessage(payload []byte, names ...string) {
	size := int64(2*framingBytes + len(payload))
	for _, name := range names {
		size += int64(framingBytes + len(name))
	}
	if size > staticBufferSize {
		r.checkSize(func(int64) int64 { return size })
	}
	if r.err != nil {
		return
	}
	others := r.out.Unsent
	r.out.Unsent = max(others, size)
	r.out.Borrow()
	r.out.Buf = resp.AppendMessage(r.out.Buf, r.proto, names, payload)
	r.flushIfLarge()
	r.out.Unsent = others
}

// checkSize closes the connection if a reply exceeds the hard output limit. It calls size only if
// there is such a limit, and size may stop counting there.
func (r *replyWriter) checkSize(size func(limit int64) int64) {
	hard := r.limit().Hard
	if limit := max(hard, staticBufferSize); hard > 0 && r.err == nil && size(limit) > limit {
		r.overflow()
	}
}

// encode encodes a reply or one of its elements, and flushes the buffer when it grows large. It
// does nothing after an error.
//
// Aggregates are encoded one element at a time. Elements may share memory, so the encoded reply can
// be much larger than the reply in memory.
func (r *replyWriter) encode(v resp.Value, shared bool) {
	if r.err != nil {
		return
	}
	r.out.Borrow()
	switch {
	case shared && v.Kind() == resp.KindBulk && len(v.Bytes()) >= zeroCopyThreshold:
		r.writeZeroCopy(v.Bytes())
	case v.IsLazy():
		r.out.Buf = v.AppendHeader(r.out.Buf, r.proto)
		i := 0
		for e := range v.All() {
			r.out.Buf = v.AppendElemPrefix(r.out.Buf, i, r.proto)
			r.encode(e, shared)
			i++
		}
	case v.Len() > 0:
		r.out.Buf = v.AppendHeader(r.out.Buf, r.proto)
		for i, e := range v.Elems() {
			r.out.Buf = v.AppendElemPrefix(r.out.Buf, i, r.proto)
			r.encode(e, shared)
		}
	default:
		r.out.Buf = v.Append(r.out.Buf, r.proto)
	}
	r.flushIfLarge()
}

func (r *replyWriter) flushIfLarge() {
	if len(r.out.Buf) >= clientconn.FlushThreshold {
		_ = r.flush() // the next flush returns the error
	}
}

func (r *replyWriter) writeZeroCopy(b []byte) {
	r.out.Buf = append(strconv.AppendInt(append(r.out.Buf, '$'), int64(len(b)), 10), '\r', '\n')
	if r.flush() != nil {
		return
	}
	r.out.Buf = b // not borrowed, so Flush does not reuse it
	_ = r.flush()
	r.out.Buf = nil // Flush leaves b in place if it fails
	r.out.Borrow()
	r.out.Buf = append(r.out.Buf, '\r', '\n')
}

// flush sends the encoded replies. After an error nothing more is written, and every flush returns
// that error.
func (r *replyWriter) flush() error {
	if r.err != nil {
		return r.err
	}
	limit := int64(clientconn.MaxPending)
	if !r.info.authorized.Load() {
		limit = clientconn.MinPending
	}
	r.err = r.out.Flush(r.limit(), limit)
	if errors.Is(r.err, clientconn.ErrOutputLimit) {
		r.overflow()
	}
	return r.err
}

func (r *replyWriter) sendDeferred() {
	if len(r.deferred) == 0 {
		return
	}
	others := r.out.Unsent
	r.out.Unsent += resp.Array(r.deferred...).Memory()
	for _, v := range r.deferred {
		r.write(v, false)
	}
	r.deferred, r.out.Unsent = nil, others
}

// limit returns the output limit of the client's class. It is safe for concurrent use.
func (r *replyWriter) limit() clientconn.OutputLimit {
	t := r.srv.runtimeConfig()
	if r.info.isListening() {
		return t.PubSubOutput
	}
	return t.NormalOutput
}

func (r *replyWriter) overflow() {
	r.err = clientconn.ErrOutputLimit
	r.srv.cfg.Log.Warn("closing client: output buffer limit exceeded", "client", r.id)
	r.closeSlow()
}

// closeSlow disconnects a slow reader. It does not block and is safe for concurrent use.
func (r *replyWriter) closeSlow() {
	r.srv.activity.Count.TooSlow.Add(1)
	r.lc.close()
}
