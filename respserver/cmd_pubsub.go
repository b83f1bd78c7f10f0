package respserver

import (
	"context"
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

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

// listTopics returns a handler that lists the channels that have local subscribers. Channel names
// can be as sensitive as key names, so users see only the channels that they may subscribe to.
func listTopics(kind pubsub.Kind) handler {
	return func(conn command.Conn, args [][]byte) resp.Value {
		c := conn.(*client)
		names, complete := c.srv.cfg.Hub.Names(kind), true
		switch {
		case len(args) > 3:
			return resp.Err(resp.SubcommandArity("pubsub", args[1]))
		case len(args) == 3:
			names, complete = pubsub.Matching(names, string(args[2]))
		}
		if !complete {
			return resp.Err(resp.ErrPattern)
		}
		if u := c.sess.identity.user; u != nil && !u.Unrestricted() {
			names = slices.DeleteFunc(names, func(name string) bool { return !u.CanSubscribe(name, false) })
		}
		return resp.Array(bulks(names)...)
	}
}

func countSubscribers(kind pubsub.Kind) handler {
	return func(conn command.Conn, args [][]byte) resp.Value {
		hub := conn.(*client).srv.cfg.Hub
		var pairs []resp.Value
		for _, name := range args[2:] {
			pairs = append(pairs, bulkCopy(name), resp.Int(int64(hub.NumSubscribers(kind, string(name)))))
		}
		return resp.Array(pairs...)
	}
}

func countPatterns(conn command.Conn, _ [][]byte) resp.Value {
	return resp.Int(int64(conn.(*client).srv.cfg.Hub.Len(pubsub.ToPattern)))
}

// PubSubSpecs returns the Pub/Sub commands that the Sentinel port lacks: PUBSUB, SSUBSCRIBE and
// SUNSUBSCRIBE. They require Config.Hub.
func PubSubSpecs() []*command.Spec {
	sub := func(name string, arity int, since string, do handler, complexity string) *command.Spec {
		s := serverSpec(name, arity, command.FlagPubSub|flagsAnytime, since, do)
		s.Group, s.Complexity = "pubsub", complexity
		return s
	}
	const each, named = "O(N) in the number of channels with subscribers", "O(N) in the number of requested channels"
	container := &command.Spec{
		Name: "pubsub", Arity: -2, Group: "pubsub", Since: "2.8.0", Complexity: dependsOnSubcommand,
		Summary: "A container for Pub/Sub introspection commands.",
		Sub: []*command.Spec{
			withDocs(sub("channels", -2, "2.8.0", listTopics(pubsub.ToChannel), each), "[pattern]", "Lists the channels with subscribers."),
			withDocs(sub("numpat", 2, "2.8.0", countPatterns, "O(1)"), "", "Returns the number of unique pattern subscriptions."),
			withDocs(sub("numsub", -2, "2.8.0", countSubscribers(pubsub.ToChannel), named),
				"[channel [channel ...]]", "Counts the subscribers of channels, excluding pattern subscribers."),
			withDocs(sub("shardchannels", -2, "7.0.0", listTopics(pubsub.ToShard), each), "[pattern]", "Lists the shard channels with subscribers."),
			withDocs(sub("shardnumsub", -2, "7.0.0", countSubscribers(pubsub.ToShard), named),
				"[shardchannel [shardchannel ...]]", "Counts the subscribers of shard channels."),
		},
	}
	container.Sub = append(container.Sub, command.HelpSpec(container, "6.2.0"))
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
		container,
		withDocs(subscribe, "shardchannel [shardchannel ...]", "Subscribes to shard channels."),
		withDocs(shard("sunsubscribe", -1, shards.unsubscribe),
			"[shardchannel [shardchannel ...]]", "Unsubscribes from the given shard channels, or from all of them."),
	}
}
