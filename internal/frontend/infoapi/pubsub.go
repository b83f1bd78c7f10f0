package infoapi

import (
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// listTopics returns a handler that lists the channels that have local subscribers. Channel names
// can be as sensitive as key names, so users see only the channels that they may subscribe to.
func listTopics(kind pubsub.Kind) handler {
	return func(c Conn, args [][]byte) resp.Value {
		names, complete := c.Reporter().Hub.Names(kind), true
		switch {
		case len(args) > 3:
			return resp.Err(resp.SubcommandArity("pubsub", args[1]))
		case len(args) == 3:
			names, complete = pubsub.Matching(names, string(args[2]))
		}
		if !complete {
			return resp.Err(resp.ErrPattern)
		}
		if u := c.Rules(); u != nil && !u.Unrestricted() {
			names = slices.DeleteFunc(names, func(name string) bool { return !u.CanSubscribe(name, false) })
		}
		return resp.Array(resp.BulkStrings(names)...)
	}
}

func countSubscribers(kind pubsub.Kind) handler {
	return func(c Conn, args [][]byte) resp.Value {
		hub := c.Reporter().Hub
		return countsReply(args[2:], func(name []byte) int64 { return int64(hub.NumSubscribers(kind, string(name))) })
	}
}

// countSubscribersInScript returns a handler that counts the subscribers on all nodes, because a
// script must get the same reply on each of them.
func countSubscribersInScript(kind store.TopicKind) func(r *store.Reader, args [][]byte) resp.Value {
	return func(r *store.Reader, args [][]byte) resp.Value {
		if r.Spend(store.LookupWork * int64(len(args))); r.Left() < 0 {
			return resp.Err(resp.ErrWork)
		}
		all := r.System().Subscriptions
		return countsReply(args[2:], func(name []byte) int64 { return all.Count(&r.Meter, kind, name) })
	}
}

func countsReply(names [][]byte, count func(name []byte) int64) resp.Value {
	var pairs []resp.Value
	for _, name := range names {
		pairs = append(pairs, resp.BulkString(string(name)), resp.Int(count(name)))
	}
	return resp.Array(pairs...)
}

func countPatternsInScript(r *store.Reader, _ [][]byte) resp.Value {
	distinct := map[string]bool{}
	for _, t := range r.System().Subscriptions.All(store.TopicPattern) {
		if r.Spend(store.LookupWork + int64(len(t.Name))); r.Left() < 0 {
			break
		}
		distinct[string(t.Name)] = true
	}
	return resp.Int(int64(len(distinct)))
}

func countPatterns(c Conn, _ [][]byte) resp.Value {
	return resp.Int(int64(c.Reporter().Hub.Len(pubsub.ToPattern)))
}

// PubSubSpec returns PUBSUB, which requires Reporter.Hub.
func PubSubSpec() *command.Spec {
	sub := func(name string, arity int, since string, do handler, complexity string) *command.Spec {
		s := command.LocalSpec(name, arity, command.FlagPubSub|command.FlagsAnytime, since, do)
		s.Group, s.Complexity = "pubsub", complexity
		return s
	}
	const each, named = "O(N) in the number of channels with subscribers", "O(N) in the number of requested channels"
	numPat := sub("numpat", 2, "2.8.0", countPatterns, "O(1)").WithDocs("", "Returns the number of unique pattern subscriptions.")
	numSub := sub("numsub", -2, "2.8.0", countSubscribers(pubsub.ToChannel), named).WithDocs(
		"[channel [channel ...]]", "Counts the subscribers of channels, excluding pattern subscribers.")
	shardNumSub := sub("shardnumsub", -2, "7.0.0", countSubscribers(pubsub.ToShard), named).WithDocs(
		"[shardchannel [shardchannel ...]]", "Counts the subscribers of shard channels.")
	numPat.Do.InScript = countPatternsInScript
	numSub.Do.InScript, shardNumSub.Do.InScript = countSubscribersInScript(store.TopicChannel), countSubscribersInScript(store.TopicShard)
	return command.ContainerSpec("pubsub", "2.8.0", "6.2.0", "A container for Pub/Sub introspection commands.",
		sub("channels", -2, "2.8.0", listTopics(pubsub.ToChannel), each).WithDocs("[pattern]", "Lists the channels with subscribers."),
		numPat, numSub,
		sub("shardchannels", -2, "7.0.0", listTopics(pubsub.ToShard), each).WithDocs("[pattern]", "Lists the shard channels with subscribers."),
		shardNumSub,
	)
}
