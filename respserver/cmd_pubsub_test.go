package respserver_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

// PUBLISH returns the number of receiving subscriptions, including in pipelines and transactions.
// Messages are delivered in command order.
func TestPublishReturnsReceiverCount(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	sub, p := w.dial(t), w.dial(t)
	p.want("PUBLISH a 0", ":0")
	sub.send("SUBSCRIBE a b", "PSUBSCRIBE a* *", "SSUBSCRIBE a")
	sub.wantAll("[subscribe a :1]", "[subscribe b :2]", "[psubscribe a* :3]", "[psubscribe * :4]", "[ssubscribe a :1]")
	p.send("SET k v", "PUBLISH a 1", "GET k", "PUBLISH c 2", "SPUBLISH a 3", "SPUBLISH b 4", "MULTI", "PUBLISH b 5", "GET k", "PUBLISH a 6", "EXEC")
	p.wantAll("OK", ":3", "v", ":1", ":1", ":0", "OK", "QUEUED", "QUEUED", "QUEUED", "[:2 v :3]")
	sub.wantAll("[message a 1]", "[pmessage a* a 1]", "[pmessage * a 1]", "[pmessage * c 2]", "[smessage a 3]",
		"[message b 5]", "[pmessage * b 5]", "[message a 6]", "[pmessage a* a 6]", "[pmessage * a 6]")
	runExchanges(t, p, []exchange{
		{"PUBSUB CHANNELS", "[a b]"},
		{"PUBSUB CHANNELS b*", "[b]"},
		{"PUBSUB NUMSUB a c", "[a :1 c :0]"},
		{"PUBSUB NUMPAT", ":2"},
		{"PUBSUB SHARDCHANNELS", "[a]"},
		{"PUBSUB SHARDNUMSUB a b", "[a :1 b :0]"},
	})
}

// A RESP3 subscriber receives a message before the reply to any later command, so PING can confirm
// that all messages have arrived.
func TestMessagesComeBeforeLaterReplies(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	sub, p := w.dial(t), w.dial(t)
	sub.do("HELLO 3")
	sub.want("SUBSCRIBE a", "<subscribe a :1>")
	for i := range 200 {
		p.want(fmt.Sprint("PUBLISH a ", i), ":1")
		sub.send("PING", fmt.Sprint("PUBLISH a own", i))
		sub.wantAll(fmt.Sprintf("<message a %d>", i), "PONG", fmt.Sprintf("<message a own%d>", i), ":1")
	}
}

// A RESP3 client receives messages while it is blocked in WAIT.
func TestMessagesAreDeliveredDuringWait(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	sub, p := w.dial(t), w.dial(t)
	sub.do("HELLO 3")
	sub.want("SUBSCRIBE a", "<subscribe a :1>")
	sub.want("SET k v", "OK")
	sub.send("WAIT 9 0")
	eventually(t, "the client is blocked", func() bool { return w.Stats().Blocked == 1 })
	p.want("PUBLISH a text", ":1")
	sub.wantAll("<message a text>")
	p.want("CLIENT UNBLOCK 1", ":1")
	sub.wantAll(":0")
}

// A loading node is still applying old messages, so it rejects subscribers. It also closes the
// connection, because many libraries resubscribe only after reconnecting.
func TestSubscribeIsRejectedWhileLoading(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p := w.dial(t)
	w.role.Store(&topology.Role{Loading: true})
	p.send("CLIENT REPLY ON", "SUBSCRIBE a", "CLIENT REPLY ON")
	p.wantAll("OK", "!LOADING Redis is loading the dataset in memory")
	p.wantClosed()
}

// P7: Channel names can be as sensitive as key names, so users see only the channels that they may
// subscribe to.
func TestPubSubChannelsRespectsACL(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	sub, p := w.dial(t), w.dial(t)
	sub.send("SUBSCRIBE news token:1")
	sub.wantAll("[subscribe news :1]", "[subscribe token:1 :2]")
	p.want("ACL SETUSER reader on >pw +pubsub resetchannels &news*", "OK")
	p.want("PUBSUB CHANNELS", "[news token:1]")
	p.want("AUTH reader pw", "OK")
	p.want("PUBSUB CHANNELS", "[news]")
	p.want("PUBSUB CHANNELS t*", "[]")
}

// hookedMessages calls a one-shot hook before Settle.
type hookedMessages struct {
	respserver.Messages
	before atomic.Pointer[func()]
}

func (s *hookedMessages) Settle(ctx context.Context) error {
	if before := s.before.Swap(nil); before != nil {
		(*before)()
	}
	return s.Messages.Settle(ctx)
}

// P7: A client receives no messages from a channel if its permission is revoked while SUBSCRIBE is
// running.
func TestPermissionRevokedDuringSubscribe(t *testing.T) {
	t.Parallel()
	var messages hookedMessages
	w := startFullStack(t, func(cfg *respserver.Config, _ *raftfsm.ProposerConfig) {
		messages.Messages = cfg.Messages
		cfg.Messages = &messages
	})
	p, q := w.dial(t), w.dial(t)
	q.want("ACL SETUSER app on nopass +@all &a &b", "OK")
	p.want("AUTH app x", "OK")
	p.want("SUBSCRIBE a", "[subscribe a :1]")
	revoke := func() { q.want("ACL SETUSER app resetchannels &a", "OK") }
	messages.before.Store(&revoke)
	p.want("SUBSCRIBE b", "[subscribe b :2]")
	q.do("PUBLISH b secret")
	p.wantClosed()
}
