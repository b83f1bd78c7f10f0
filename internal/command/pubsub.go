package command

import (
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// PublishSpecs returns PUBLISH and SPUBLISH. Messages go through the log, so all nodes deliver them
// in the same order. See Spec.Publishes for their replies.
func PublishSpecs() []*Spec {
	const flags = FlagPubSub | FlagLoading | FlagStale | FlagFast | FlagMayReplicate
	return grouped("pubsub", []*Spec{
		{
			Name: "publish", Arity: 3, Flags: flags, Channels: OneChannel, Since: "2.0.0",
			Complexity: "O(N+M) with N subscribers to the channel and M subscribed patterns",
			Summary:    "Sends a message to the subscribers of a channel on all nodes.", Syntax: "channel message",
			Do: Replicates(parseMessage(store.ClassMessage), publish),
		},
		{
			Name: "spublish", Arity: 3, Flags: flags, Channels: OneChannel, Since: "7.0.0",
			Keys:       []Keys{{Flags: KeyNotKey, First: 1, Step: 1}},
			Complexity: "O(N) in the number of subscribers to the channel",
			Summary:    "Sends a message to the subscribers of a shard channel on all nodes.", Syntax: "shardchannel message",
			Do: Replicates(parseMessage(store.ClassShardMessage), publish),
		},
	}...)
}

// Publishes reports whether the command sends a message through the log. Subscribers are not part
// of the replicated state, so applying the command only yields a message number. The client's node
// replaces that number with the number of local subscribers that received the message.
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
