package command

import (
	"bytes"
	"cmp"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// renewal describes a call that may do nothing but extend the TTL of its key. A session policy with
// TOUCHAFTER skips such a call if the extension is small. The zero renewal stands for a call that
// is never skipped. See docs/adr/0080-skipped-renewals.md.
type renewal struct {
	key        []byte
	expiry     expiry
	conditions expireFlags

	setsValue bool // the call stores value, so the key must already hold it
	value     []byte

	getsValue bool // the call replies with the key's string instead of reply
	reply     resp.Value
}

// renews returns h for a command whose calls may be renewals. parse must be the parser of h.
func renews[T interface{ renewal() renewal }](parse func(args [][]byte) (T, error), h Handler) Handler {
	h.renewal = func(args [][]byte) renewal {
		op, err := parse(args)
		if err != nil {
			return renewal{}
		}
		return op.renewal()
	}
	return h
}

func (op expireOp) renewal() renewal {
	return renewal{key: op.key, expiry: op.expiry, conditions: op.flags, reply: resp.One}
}

func (op getExOp) renewal() renewal {
	return renewal{key: op.key, expiry: op.expiry, getsValue: true}
}

func (op setOp) renewal() renewal {
	// NX never renews a key. A comparison is the idiom for extending a lock, which should be exact.
	if op.flags&setNew != 0 || op.comparison.given() {
		return renewal{}
	}
	return renewal{
		key: op.key, expiry: op.expiry,
		setsValue: true, value: op.value,
		getsValue: op.flags&setGet != 0, reply: resp.OK,
	}
}

// onlyRenews reports whether the call would succeed on e, and change nothing but its expire time.
func (n *renewal) onlyRenews(r *store.Reader, e *store.Entry, expireTime int64) bool {
	if (n.setsValue || n.getsValue) && e.Type() != store.TypeString {
		return false
	}
	if n.setsValue && !bytes.Equal(r.Borrow(e).Bytes(), n.value) {
		return false
	}
	return n.conditions.allow(e.ExpireTime(), expireTime)
}

// MayRenew reports whether SkipRenewal could succeed for c in some state. It examines only the
// arguments, which must have a valid arity, and does not allocate if they are valid.
func (c *Call) MayRenew() bool {
	return c.Spec.Do.renewal != nil && c.Spec.Do.renewal(c.Args).expiry.given
}

// SkipRenewal answers a write from a read view. If ok is true, executing c with Write on the same
// state and at the same time would leave all keys unchanged and return the same reply. Otherwise c
// must go through the log, which also reports any error.
//
// Like a read, a skipped renewal counts as an access and toward the limits of r, and its reply
// remains valid after the view has ended. SkipRenewal reports no expired keys or key misses to the
// view, and may be called repeatedly for one command.
func (c *Call) SkipRenewal(r *store.Reader) (reply resp.Value, ok bool) {
	defer func() {
		if recover() != nil { // apply runs the same code, and reports the panic
			reply, ok = resp.None, false
		}
	}()

	if c.DB >= r.Databases() || r.Left() < 0 {
		return resp.None, false
	}
	denied := c.permit(r.User(c.User), r.HasUsers(), &r.Meter)
	if cmp.Or(denied, c.CheckServed(r.SlotMap()), c.Admit(r)) != nil {
		return resp.None, false
	}

	r.Select(c.DB)
	r.SetNoTouch(c.NoTouch)
	before := r.Memory.Allocated()
	r.Memory.BeginCommand()
	reply, ok = c.skippedReply(r)
	r.Memory.EndCommand()
	if !ok {
		return resp.None, false
	}

	r.Spend(c.Spec.Work(c.Args))
	if r.Left() < 0 {
		return resp.None, false
	}
	reply = reply.AtMost(r.Memory.Allocated() - before)
	r.Memory.KeepReply(reply.Memory(), reply.Shared())
	return reply, true
}

// skippedReply reports whether c is a renewal that its key's policy skips, and if so returns its
// reply. It decides for both apply and SkipRenewal, so the two cannot disagree.
func (c *Call) skippedReply(r *store.Reader) (reply resp.Value, skipped bool) {
	if c.Spec.Do.renewal == nil || !r.SkipsRenewals() {
		return resp.None, false
	}
	n := c.Spec.Do.renewal(c.Args)
	expireTime, err := n.expiry.resolve(r.Now())
	if err != nil || !n.expiry.given {
		return resp.None, false
	}

	e := r.RecentlyRenewed(n.key, expireTime)
	if e == nil || !n.onlyRenews(r, e, expireTime) {
		return resp.None, false
	}

	r.Find(n.key) // eviction must not mistake the session for an idle one
	if n.getsValue {
		return bulk(e), true
	}
	return n.reply, true
}
