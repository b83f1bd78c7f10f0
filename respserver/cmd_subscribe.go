package respserver

import (
	"context"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/infoapi"
	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/slotmap"
)

type topicKind struct {
	pubsub.Kind

	// Push types for subscribe confirmations, unsubscribe confirmations and messages.
	add, drop, message string
}

var topicKinds = [pubsub.Kinds]topicKind{
	{pubsub.ToChannel, "subscribe", "unsubscribe", "message"},
	{pubsub.ToPattern, "psubscribe", "punsubscribe", "pmessage"},
	{pubsub.ToShard, "ssubscribe", "sunsubscribe", "smessage"},
}

// subscriber returns the client's message queue. The first call creates the queue and starts its
// delivery goroutine.
func (p *pushes) subscriber(audience pubsub.Audience) *pubsub.Subscriber {
	if p.sub == nil {
		var s *pubsub.Subscriber
		s = p.srv.cfg.Hub.NewSubscriber(audience, func() { p.onOverflow(s) })
		p.start(s.Ready(), func() { p.spare.messages = p.deliver(s, p.spare.messages) })
		p.sub = s
		p.info.topics.Store(s)
	}
	return p.sub
}

// onOverflow disconnects a subscriber that the hub has dropped. It is safe for concurrent use.
func (p *pushes) onOverflow(s *pubsub.Subscriber) {
	if s.Exhausted() && p.srv.limits.patterns.allow(p.srv.tick.Load()) {
		p.srv.cfg.Log.Warn("closing a subscriber whose patterns take too long to match; "+
			"use fewer patterns, or start them with a literal prefix",
			"client", p.id, "user", p.info.login.Load().name)
	}
	p.replies.closeSlow()
}

// deliver encodes the queued messages so that they precede any later reply. If the client has lost
// permission to read them, it closes the connection instead.
func (p *pushes) deliver(s *pubsub.Subscriber, spare []pubsub.Message) []pubsub.Message {
	messages := s.Take(spare)
	if !p.isAuthorized() {
		return messages
	}
	for i := range messages {
		m := &messages[i]
		if kind := topicKinds[m.Kind].message; m.Kind == pubsub.ToPattern {
			p.replies.writeMessage(m.Payload, kind, m.Pattern, m.Channel)
		} else {
			p.replies.writeMessage(m.Payload, kind, m.Channel)
		}
	}
	return messages
}

// subscribe subscribes to the given channels or patterns and confirms each one. Messages that the
// node applied before the call are not delivered.
func (k *topicKind) subscribe(c *client, args [][]byte) resp.Value {
	switch {
	case k.Kind == pubsub.ToShard && c.inExec():
		return resp.Err(resp.ErrShardInExec)
	case c.state.role.Loading:
		// The node is still replaying messages from before its restart. Close the connection,
		// because many libraries resubscribe only after reconnecting.
		c.CloseUnanswered()
		return resp.Err(resp.ErrLoading)
	case c.state.role.Forward && c.state.role.Isolated: // no message would arrive
		return errNoMasterReply
	case !c.syncMessages():
		return errInDoubtReply
	}
	audience := pubsub.Plain
	if c.Secure() {
		audience = pubsub.TLS
	}
	sub := c.pushes.subscriber(audience)
	c.pushes.checkedUsers = nil // the ACL rules may have changed since the command was checked
	for _, name := range args[1:] {
		sub.Subscribe(k.Kind, string(name))
		k.confirm(c, k.add, bulkCopy(name))
	}
	k.greet(c, args[1:])
	if k.Kind == pubsub.ToShard && !c.srv.slotMap().Serves(slotmap.SlotOf(args[1])) { // it has just moved
		dropMovedChannels(c)
	}
	c.pushes.unregistered = c.srv.cfg.Registered != nil
	return resp.None
}

// greet sends Config.Greeting through the first of the new subscriptions that matches its channel.
func (k *topicKind) greet(c *client, names [][]byte) {
	g := &c.srv.cfg.Greeting
	if g.Payloads == nil {
		return
	}

	for _, name := range names {
		var header []string
		switch {
		case k.Kind == pubsub.ToPattern && glob.Match(name, g.Channel):
			header = []string{k.message, string(name), g.Channel}
		case k.Kind == pubsub.ToChannel && string(name) == g.Channel:
			header = []string{k.message, g.Channel}
		default:
			continue
		}

		for _, payload := range g.Payloads(c.Secure()) {
			c.replies.writeMessage([]byte(payload), header...)
		}
		return
	}
}

// awaitRegistered waits until scripts count the client's subscriptions. It is called before the
// confirmations are sent and before other commands, so that a pipeline of subscriptions waits once.
func (p *pushes) awaitRegistered() {
	if p.unregistered {
		p.unregistered = false
		p.srv.cfg.Registered(p.lc.ctx)
	}
}

// unsubscribe sends one confirmation per named channel, whether or not the client was subscribed to
// it. Without arguments, it removes all subscriptions of kind k; if there were none, it still sends
// one confirmation.
func (k *topicKind) unsubscribe(c *client, args [][]byte) resp.Value {
	names := args[1:]
	if !c.syncMessages() {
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
			c.pushes.sub.Unsubscribe(k.Kind, string(name))
			c.pushes.deliver(c.pushes.sub, nil) // no message may follow the confirmation
		}
		k.confirm(c, k.drop, bulkCopy(name))
	}
	return resp.None
}

// syncMessages delivers all messages that the node has applied, ensuring that they arrive before
// any later reply. It returns false if the connection is closing.
func (c *client) syncMessages() bool {
	if m := c.srv.cfg.Messages; m != nil && !c.state.wait(m.Settle) {
		return false
	}
	if c.pushes.sub != nil {
		c.pushes.deliver(c.pushes.sub, nil)
	}
	return true
}

// confirm sends the confirmation for one channel or pattern. As in Redis, it does so even if
// replies are off. The confirmation includes a subscription count, in which shard channels are
// counted separately from other channels and patterns.
func (k *topicKind) confirm(c *client, what string, name resp.Value) {
	if sub := c.info.topics.Load(); sub != nil {
		c.info.subs[k.Kind].Store(int32(sub.Len(k.Kind)))
	}
	n := c.info.subscriptions()
	if k.Kind == pubsub.ToShard {
		n = int(c.info.subs[pubsub.ToShard].Load())
	}
	v := resp.Push(resp.BulkString(what), name, resp.Int(int64(n)))
	if c.inExec() {
		c.replies.deferred = append(c.replies.deferred, v)
		return
	}
	c.replies.write(v, false)
}

func (p *pushes) unsubscribeAll() {
	if p.sub == nil {
		return
	}
	p.sub.Close()
	p.sub = nil
	p.info.topics.Store(nil)
	for k := range p.info.subs {
		p.info.subs[k].Store(0)
	}
}

func subscribeSpec(name string, arity int, do handler, complexity string) *command.Spec {
	const flags = command.FlagPubSub | command.FlagNoScript | command.FlagSubscribed | command.FlagsAnytime
	s := command.LocalSpec(name, arity, flags, "2.0.0", do)
	s.Group, s.Complexity = "pubsub", complexity
	return s
}

// SubscribeSpecs returns SUBSCRIBE, PSUBSCRIBE, UNSUBSCRIBE and PUNSUBSCRIBE. They require
// Config.Hub.
func SubscribeSpecs() []*command.Spec {
	channels, patterns := &topicKinds[pubsub.ToChannel], &topicKinds[pubsub.ToPattern]
	subscribe := subscribeSpec("subscribe", -2, channels.subscribe, "O(N) in the number of channels")
	subscribe.Channels = command.ManyChannels
	psubscribe := subscribeSpec("psubscribe", -2, patterns.subscribe, "O(N) in the number of patterns")
	psubscribe.Channels = command.ChannelPatterns
	return []*command.Spec{
		subscribe.WithDocs("channel [channel ...]", "Subscribes to channels."),
		subscribeSpec("unsubscribe", -1, channels.unsubscribe, "O(N) in the number of channels").WithDocs(
			"[channel [channel ...]]", "Unsubscribes from the given channels, or from all of them."),
		psubscribe.WithDocs("pattern [pattern ...]", "Subscribes to the channels that match the given patterns."),
		subscribeSpec("punsubscribe", -1, patterns.unsubscribe, "O(N) in the number of patterns").WithDocs(
			"[pattern [pattern ...]]", "Unsubscribes from the given patterns, or from all of them."),
	}
}

// publishReply converts a publish command's result, which is a message sequence number, into the
// number of local receivers. Other replies are returned unchanged. A publisher that is also
// subscribed receives the message before the reply.
func (c *client) publishReply(q *call, reply resp.Value) resp.Value {
	if !q.Spec.Publishes() || reply.Kind() != resp.KindInt {
		return reply
	}
	receivers := 0
	known := c.state.wait(func(ctx context.Context) (err error) {
		receivers, err = c.srv.cfg.Messages.Receivers(ctx, uint64(reply.Int64()))
		return err
	})
	if !known || c.pushes.sub != nil && !c.syncMessages() {
		return errInDoubtReply
	}
	return resp.Int(int64(receivers))
}

// PubSubSpecs returns the Pub/Sub commands that the Sentinel port lacks: PUBSUB, SSUBSCRIBE and
// SUNSUBSCRIBE. They require Config.Hub.
func PubSubSpecs() []*command.Spec {
	shards := &topicKinds[pubsub.ToShard]
	shard := func(name string, arity int, do handler) *command.Spec {
		s := subscribeSpec(name, arity, do, "O(N) in the number of channels")
		s.Since = "7.0.0"
		s.Keys = []command.Keys{{Flags: command.KeyNotKey, First: 1, Last: -1, Step: 1}}
		return s
	}
	subscribe := shard("ssubscribe", -2, shards.subscribe)
	subscribe.Channels = command.ManyChannels
	return []*command.Spec{
		infoapi.PubSubSpec(),
		subscribe.WithDocs("shardchannel [shardchannel ...]", "Subscribes to shard channels."),
		shard("sunsubscribe", -1, shards.unsubscribe).WithDocs(
			"[shardchannel [shardchannel ...]]", "Unsubscribes from the given shard channels, or from all of them."),
	}
}
