package respserver

import (
	"errors"
	"strconv"
	"sync"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// replyWriter encodes a client's replies and push messages, and sends them within the output limits
// of its class. Unless noted otherwise, it is guarded by mu.
type replies struct {
	srv  *Server
	life *lifecycle
	card *card
	id   int64 // client ID
	out  *clientconn.Output

	turn   sync.Mutex   // the reply lock: held while executing a pipeline or pushing messages
	proto  int          // 2 or 3
	failed error        // once set, nothing more is written
	late   []resp.Value // replies that follow the running EXEC's reply
}

// write encodes a reply that may alias the pipeline's buffer.
func (r *replies) write(v resp.Value, muted bool) {
	if !muted {
		r.put(v, false)
	}
}

// zeroCopyThreshold is the size from which stored values are sent without being copied.
const passAt = 64 << 10

// framingBytes approximates the wire overhead of a reply: the type byte, a digit and line endings.
const markBytes = 5

// staticBufferSize is the part of a reply that Redis does not count toward the output limits.
const firstBuffer = 16 << 10

// put encodes a reply. As in Redis, a reply that exceeds the hard output limit on its own closes
// the connection without being sent. shared means that the reply's bytes are immutable, as stored
// values are; request bytes are overwritten by the next request.
func (r *replies) put(v resp.Value, shared bool) {
	if (len(v.Bytes()) > firstBuffer || v.Len() > 0) && r.failed == nil {
		hard := r.limit().Hard
		if limit := max(hard, firstBuffer); hard > 0 && v.Size(markBytes, limit) > limit {
			r.overflow()
		}
	}
	others := r.out.Unsent
	r.out.Unsent = max(others, v.Memory())
	r.encode(v, shared)
	r.out.Unsent = others
}

// encode encodes a reply or an element, and flushes once the buffer is large. It does nothing after
// an error.
func (r *replies) encode(v resp.Value, shared bool) {
	if r.failed != nil {
		return
	}
	switch {
	case shared && v.Kind() == resp.KindBulk && len(v.Bytes()) >= passAt:
		r.pass(v.Bytes())
	case v.Len() > 0 && v.Size(markBytes, clientconn.FlushThreshold) > clientconn.FlushThreshold:
		// Elements may share memory, so the encoding can be arbitrarily larger than the reply.
		r.out.Buf = v.AppendHead(r.out.Buf, r.proto)
		i := 0
		for e := range v.All() {
			r.out.Buf = v.AppendMark(r.out.Buf, i, r.proto)
			r.encode(e, shared)
			i++
		}
	default:
		r.out.Buf = v.Append(r.out.Buf, r.proto)
	}
	if len(r.out.Buf) >= clientconn.FlushThreshold {
		_ = r.flush() // the next flush returns the error
	}
}

// writeZeroCopy sends a bulk string without copying it.
func (r *replies) pass(b []byte) {
	r.out.Buf = append(strconv.AppendInt(append(r.out.Buf, '$'), int64(len(b)), 10), '\r', '\n')
	if r.flush() != nil {
		return
	}
	own := r.out.Buf
	r.out.Buf = b
	_ = r.flush() // never reuses b as its buffer, even on failure
	r.out.Buf = append(own, '\r', '\n')
}

// flush sends the encoded replies. After an error nothing more is written, and every flush returns
// that error.
func (r *replies) flush() error {
	if r.failed != nil {
		return r.failed
	}
	most := int64(clientconn.MaxPending)
	if !r.card.authorized.Load() {
		most = clientconn.MinPending
	}
	r.failed = r.out.Flush(r.limit(), most)
	if errors.Is(r.failed, clientconn.ErrOutputLimit) {
		r.overflow()
	}
	return r.failed
}

// sendDeferred sends the replies that must follow an EXEC reply.
func (r *replies) sendLate() {
	if len(r.late) == 0 {
		return
	}
	others := r.out.Unsent
	r.out.Unsent += resp.Array(r.late...).Memory()
	for _, v := range r.late {
		r.write(v, false)
	}
	r.late, r.out.Unsent = nil, others
}

// limit returns the output limit of the client's class. It is safe for concurrent use.
func (r *replies) limit() clientconn.OutputLimit {
	t := r.srv.tuning()
	if r.card.listens() {
		return t.PubSubOutput
	}
	return t.NormalOutput
}

// overflow closes a client that has exceeded its output limit.
func (r *replies) overflow() {
	r.failed = clientconn.ErrOutputLimit
	r.srv.cfg.Log.Warn("closing client: output buffer limit exceeded", "client", r.id)
	r.closeSlow()
}

// closeSlow closes a client that reads too slowly. It does not block and is safe for concurrent
// use.
func (r *replies) closeSlow() {
	r.srv.stats.tooSlow.Add(1)
	r.life.close()
}
