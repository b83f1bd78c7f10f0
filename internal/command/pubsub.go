package command

import (
	"math"
	"slices"
	"strconv"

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
// replaces that number with the number of local subscribers that received the message. In a script,
// the reply is the replicated count instead; see receivers.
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

// receivers returns the number of subscriptions on all nodes that a call of PUBLISH or SPUBLISH
// matches, according to the replicated state.
func receivers(r *store.Reader, c *Call) resp.Value {
	all, channel := r.System().Subscriptions, c.Args[1]
	if len(c.Spec.Keys) > 0 { // a shard channel is a key
		return resp.Int(all.Count(&r.Meter, store.TopicShard, channel))
	}
	return resp.Int(all.Count(&r.Meter, store.TopicChannel, channel) + all.CountMatching(&r.Meter, channel))
}

const setSubscribersName = "setsubscribers"

func setSubscribersSpec() *Spec {
	return &Spec{
		Name: setSubscribersName, Arity: -2, Flags: FlagInternal | FlagAdmin, Group: "server", Since: "7.0.0",
		Summary: "Sets subscriber counts of a node's process, or removes all of them.", Complexity: "O(log N) for each count",
		Syntax: "process [kind name count [kind name count ...]]", Do: Replicates(parseSetSubscribers, setSubscribers),
	}
}

// SetSubscribers returns the arguments for the operation that updates a process's part of
// store.Subscriptions. Without topics, the operation removes that part.
func SetSubscribers(process uint64, topics []store.Topic) []string {
	args := []string{setSubscribersName, strconv.FormatUint(process, 10)}
	for _, t := range topics {
		args = append(args, strconv.Itoa(int(t.Kind)), string(t.Name), strconv.FormatInt(t.Subscribers, 10))
	}
	return args
}

type subscribersOp struct {
	process uint64
	topics  []store.Topic
}

func parseSetSubscribers(args [][]byte) (op subscribersOp, err error) {
	if op.process, err = strconv.ParseUint(string(args[1]), 10, 64); err != nil || len(args[2:])%3 != 0 {
		return op, resp.ErrSyntax
	}
	for t := range slices.Chunk(args[2:], 3) {
		kind, badKind := parseUpTo(int64(store.TopicKinds-1), t[0], resp.ErrSyntax)
		count, badCount := parseUpTo(math.MaxInt32, t[2], resp.ErrSyntax)
		if badKind != nil || badCount != nil || len(t[1]) > store.MaxTopicName {
			return op, resp.ErrSyntax
		}
		op.topics = append(op.topics, store.Topic{Kind: store.TopicKind(kind), Name: t[1], Subscribers: count})
	}
	return op, nil
}

func setSubscribers(tx *store.Tx, op subscribersOp) resp.Value {
	tx.SpendChanges(4 * (1 + len(op.topics))) // the blocks are copied, not changed in place
	tx.ChangeSystem(func(s *store.System) {
		if len(op.topics) == 0 {
			s.Subscriptions = s.Subscriptions.Without(op.process)
		} else {
			s.Subscriptions = s.Subscriptions.With(op.process, op.topics)
		}
	})
	return resp.OK
}
