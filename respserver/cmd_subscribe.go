package respserver

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// topicKind is one of the ways to subscribe.
type topicKind struct {
	pubsub.Kind

	add, drop, message string // the first words of answers and messages
}

// topicKinds are all, by kind.
var topicKinds = [pubsub.Kinds]topicKind{
	{pubsub.ToChannel, "subscribe", "unsubscribe", "message"},
	{pubsub.ToPattern, "psubscribe", "punsubscribe", "pmessage"},
	{pubsub.ToShard, "ssubscribe", "sunsubscribe", "smessage"},
}

// subscriber is the client's queue of messages. The first call makes it, with the goroutine that
// empties it.
func (p *pushes) subscriber(audience pubsub.Audience) *pubsub.Subscriber {
	if p.sub == nil {
		var s *pubsub.Subscriber
		s = p.srv.cfg.Hub.Subscriber(audience, func() { p.overflowed(s) })
		var spare []pubsub.Message
		p.start(s.Ready(), func() { spare = p.deliver(s, spare) })
		p.sub = s
		p.card.topics.Store(s)
	}
	return p.sub
}

// overflowed ends the connection of a subscriber that the hub has closed. It is safe for concurrent
// use.
func (p *pushes) overflowed(s *pubsub.Subscriber) {
	if s.Exhausted() && p.srv.bounds.patterns.due(p.srv.tick.Load()) {
		p.srv.cfg.Log.Warn("closing a subscriber whose patterns take too long to match; "+
			"use fewer patterns, or start them with a literal prefix",
			"client", p.id, "user", p.card.login.Load().name)
	}
	p.replies.closeSlow()
}

// deliver encodes the messages that wait, before what is answered later. If the client's user may
// not read them any more, the connection ends instead.
func (p *pushes) deliver(s *pubsub.Subscriber, spare []pubsub.Message) []pubsub.Message {
	messages := s.Take(spare)
	if !p.hears() {
		return messages
	}
	for i := range messages {
		m := &messages[i]
		parts := make([]resp.Value, 0, 4)
		parts = append(parts, resp.BulkString(topicKinds[m.Kind].message))
		if m.Kind == pubsub.ToPattern {
			parts = append(parts, resp.BulkString(m.Pattern))
		}
		p.replies.write(resp.Push(append(parts, resp.BulkString(m.Channel), resp.Bulk(m.Payload))...), false)
	}
	return messages
}

// subscribe answers once per channel. The subscriptions begin behind everything that this node has
// applied.
func (k *topicKind) subscribe(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	switch {
	case k.Kind == pubsub.ToShard && c.inExec():
		return resp.Err(resp.ErrShardInExec)
	case c.state.role.Loading:
		// Messages from before the start are still being applied. Many libraries would not subscribe
		// again on this connection.
		c.CloseUnanswered()
		return resp.Err(resp.ErrLoading)
	case !c.receive():
		return errInDoubtReply
	}
	audience := pubsub.Plain
	if c.Secure() {
		audience = pubsub.Secure
	}
	sub := c.pushes.subscriber(audience)
	c.pushes.heard = nil // the user's rules may have changed since this command was permitted
	for _, name := range args[1:] {
		sub.Join(k.Kind, string(name))
		k.confirm(c, k.add, bulkCopy(name))
	}
	return resp.None
}

// unsubscribe answers once per channel, whether the client was subscribed to it or not. Without
// arguments it ends all subscriptions of its kind, and answers once if there are none.
func (k *topicKind) unsubscribe(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	names := args[1:]
	if !c.receive() {
		return errInDoubtReply
	}
	if len(names) == 0 && c.pushes.sub != nil {
		for _, name := range c.pushes.sub.Names(k.Kind) {
			names = append(names, []byte(name))
		}
	}
	if len(names) == 0 {
		k.confirm(c, k.drop, resp.Null)
	}
	for _, name := range names {
		if c.pushes.sub != nil {
			c.pushes.sub.Leave(k.Kind, string(name))
			c.pushes.deliver(c.pushes.sub, nil) // the client may not expect messages behind the answer
		}
		k.confirm(c, k.drop, bulkCopy(name))
	}
	return resp.None
}

// receive writes the messages to the client of everything that this node has applied. So they come
// before the reply to a command that came later. It returns false if the connection ends.
func (c *client) receive() bool {
	if m := c.srv.cfg.Messages; m != nil && !c.state.wait(m.Settle) {
		return false
	}
	if c.pushes.sub != nil {
		c.pushes.deliver(c.pushes.sub, nil)
	}
	return true
}

// confirm answers one name of a command, even while replies are off, as in Redis. The answer has
// the number of subscriptions that the client has now: to channels and patterns together, or to
// shard channels.
func (k *topicKind) confirm(c *client, what string, name resp.Value) {
	if c.pushes.sub != nil {
		c.card.subs[k.Kind].Store(int32(c.pushes.sub.Len(k.Kind)))
	}
	n := c.card.subscriptions()
	if k.Kind == pubsub.ToShard {
		n = int(c.card.subs[pubsub.ToShard].Load())
	}
	v := resp.Push(resp.BulkString(what), name, resp.Int(int64(n)))
	if c.inExec() {
		c.replies.late = append(c.replies.late, v)
		return
	}
	c.replies.write(v, false)
}

// unsubscribeAll ends the subscriptions without an answer.
func (p *pushes) unsubscribeAll() {
	if p.sub == nil {
		return
	}
	p.sub.Close()
	p.sub = nil
	p.card.topics.Store(nil)
	for k := range p.card.subs {
		p.card.subs[k].Store(0)
	}
}

// subscribeSpec is the frame of a command about subscriptions.
func subscribeSpec(name string, arity int, do body, complexity string) *command.Spec {
	const flags = command.FlagPubSub | command.FlagNoScript | command.FlagSubscribed | flagsAnytime
	s := serverSpec(name, arity, flags, "2.0.0", do)
	s.Group, s.Complexity = "pubsub", complexity
	return s
}

// SubscribeSpecs are SUBSCRIBE, PSUBSCRIBE and their opposites. A server with them needs
// Config.Hub.
func SubscribeSpecs() []*command.Spec {
	channels, patterns := &topicKinds[pubsub.ToChannel], &topicKinds[pubsub.ToPattern]
	subscribe := subscribeSpec("subscribe", -2, channels.subscribe, "O(N) in the number of channels")
	subscribe.Channels = command.ManyChannels
	psubscribe := subscribeSpec("psubscribe", -2, patterns.subscribe, "O(N) in the number of patterns")
	psubscribe.Channels = command.ChannelPatterns
	return []*command.Spec{
		documented(subscribe, "channel [channel ...]", "Subscribes this connection to channels."),
		documented(subscribeSpec("unsubscribe", -1, channels.unsubscribe, "O(N) in the number of channels"),
			"[channel [channel ...]]", "Ends subscriptions to channels, all of them if none is named."),
		documented(psubscribe, "pattern [pattern ...]", "Subscribes this connection to all channels whose names match."),
		documented(subscribeSpec("punsubscribe", -1, patterns.unsubscribe, "O(N) in the number of patterns"),
			"[pattern [pattern ...]]", "Ends subscriptions to patterns, all of them if none is named."),
	}
}
