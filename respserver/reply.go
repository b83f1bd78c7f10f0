package respserver

import (
	"errors"
	"strconv"
	"sync"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// replies encodes what a client is answered, and the messages that it gets, and sends them within
// the limits of its class. Unless a comment says otherwise, it belongs to who holds turn.
type replies struct {
	srv  *Server
	life *lifecycle
	card *card
	id   int64 // of the client
	out  *clientconn.Output

	turn   sync.Mutex   // held while a pipeline is carried out, and while a message is pushed
	proto  int          // 2 or 3
	failed error        // of the connection: nothing is written any more
	late   []resp.Value // what follows the reply of the EXEC that runs now
}

// write encodes a reply whose bytes may be overwritten after the pipeline.
func (r *replies) write(v resp.Value, muted bool) {
	if !muted {
		r.put(v, false)
	}
}

// passAt is the size from which a value of the store is sent from where it is, without a copy.
const passAt = 64 << 10

// markBytes is about what a reply takes on the wire besides its text: the type, a digit, and line ends.
const markBytes = 5

// firstBuffer is how much of a reply Redis does not count for the output limits.
const firstBuffer = 16 << 10

// put encodes a reply. If the reply alone is above the hard limit of the client's output, the
// connection ends without it, as in Redis. shared says that its bytes never change, as those of
// values of the store; what came with a request is overwritten by the next.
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

// encode encodes a reply or a part of it, and sends what was encoded if that is much. After an
// error nothing is written any more.
func (r *replies) encode(v resp.Value, shared bool) {
	if r.failed != nil {
		return
	}
	switch {
	case shared && v.Kind() == resp.KindBulk && len(v.Bytes()) >= passAt:
		r.pass(v.Bytes())
	case v.Len() > 0 && v.Size(markBytes, clientconn.FlushThreshold) > clientconn.FlushThreshold:
		// The elements may be shared, so the whole encoding can be any multiple of their memory.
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

// pass sends a bulk string without copying it.
func (r *replies) pass(b []byte) {
	r.out.Buf = append(strconv.AppendInt(append(r.out.Buf, '$'), int64(len(b)), 10), '\r', '\n')
	if r.flush() != nil {
		return
	}
	own := r.out.Buf
	r.out.Buf = b
	_ = r.flush() // it does not keep b, even if it fails
	r.out.Buf = append(own, '\r', '\n')
}

// flush sends what was encoded, as far as the client takes it. After an error nothing is written
// any more, and every flush returns the error.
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

// sendLate sends what must follow the reply of an EXEC.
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

// limit is the output limit of the client's class. It is safe for concurrent use.
func (r *replies) limit() clientconn.OutputLimit {
	t := r.srv.tuning()
	if r.card.listens() {
		return t.PubSubOutput
	}
	return t.NormalOutput
}

// overflow closes a client for which too much waits.
func (r *replies) overflow() {
	r.failed = clientconn.ErrOutputLimit
	r.srv.cfg.Log.Warn("closing a client: its output buffer limit is exceeded", "client", r.id)
	r.closeSlow()
}

// closeSlow closes a client that does not read fast enough. It does not wait for anything, and is
// safe for concurrent use.
func (r *replies) closeSlow() {
	r.srv.stats.tooSlow.Add(1)
	r.life.close()
}
