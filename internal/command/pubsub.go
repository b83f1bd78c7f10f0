package command

import (
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// PublishSpecs are PUBLISH and SPUBLISH. Messages go through the log, so that all nodes deliver
// them in one order. See Spec.Publishes for their replies.
func PublishSpecs() []*Spec {
	const flags = FlagPubSub | FlagLoading | FlagStale | FlagFast | FlagMayReplicate
	return grouped("pubsub", []*Spec{
		{
			Name: "publish", Arity: 3, Flags: flags, Channels: OneChannel, Since: "2.0.0",
			Complexity: "O(N+M) in the numbers of the channel's subscribers and of all patterns",
			Summary:    "Sends a message to the subscribers of a channel, on all nodes.", Syntax: "channel message",
			Do: Replicates(parseMessage(store.ClassMessage), publish),
		},
		{
			Name: "spublish", Arity: 3, Flags: flags, Channels: OneChannel, Since: "7.0.0",
			Keys:       []Keys{{Flags: KeyNotKey, First: 1, Step: 1}},
			Complexity: "O(N) in the number of the channel's subscribers",
			Summary:    "Sends a message to the subscribers of a shard channel, on all nodes.", Syntax: "shardchannel message",
			Do: Replicates(parseMessage(store.ClassShardMessage), publish),
		},
	}...)
}

// Publishes reports whether the command sends a message through the log. Subscribers are no part of
// the state, so the reply there is the number of the message. The node that was asked answers how
// many of its subscribers have got the message with that number.
func (s *Spec) Publishes() bool { return s.Channels == OneChannel && s.Do.Route == RouteReplicated }

type messageOp struct {
	class         store.Class
	channel, text []byte
}

func parseMessage(class store.Class) func(args [][]byte) (messageOp, error) {
	return func(args [][]byte) (messageOp, error) { return messageOp{class, args[1], args[2]}, nil }
}

func publish(tx *store.Tx, op messageOp) resp.Value {
	return resp.Int(int64(tx.Publish(op.class, op.channel, op.text)))
}
