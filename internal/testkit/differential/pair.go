package differential

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
)

// CommandsPerRound is the number of commands in a round. After each round, the datasets are
// compared and flushed.
const CommandsPerRound = 2000

// Pair holds one connection to Holdfast and one to redis-server.
type Pair struct {
	Holdfast, Redis *testkit.Client
	Origin          Origin // of the data that DiffDatabase compares
}

// Do sends the same commands to both servers and returns their replies.
func (p Pair) Do(t testing.TB, commands ...[]string) (holdfast, redis []testkit.Reply) {
	t.Helper()
	return p.DoEach(t, commands, commands)
}

// DoEach sends separate command lists to the two servers and returns their replies.
func (p Pair) DoEach(t testing.TB, toHoldfast, toRedis [][]string) (holdfast, redis []testkit.Reply) {
	t.Helper()
	done := make(chan error, 1)
	go func() {
		var err error
		redis, err = p.Redis.Pipeline(toRedis...)
		done <- err
	}()
	holdfast, err := p.Holdfast.Pipeline(toHoldfast...)
	if err2 := <-done; err != nil || err2 != nil {
		t.Fatalf("Holdfast: %v; redis-server: %v", err, err2)
	}
	return holdfast, redis
}

// Diff flushes both servers, runs the commands and compares the replies and the resulting data. It
// describes the first difference, or returns "" if there is none.
func (p Pair) Diff(t testing.TB, commands [][]string) string {
	t.Helper()
	p.Do(t, []string{"FLUSHALL"}, []string{"SELECT", "0"})
	if _, diff := p.Compare(t, commands); diff != "" {
		return diff
	}
	for _, db := range []string{"0", "1", "2"} {
		keys, diff := p.DiffDatabase(t, db)
		if diff != "" {
			return diff
		}
		if diff := p.exchange(t, keys); diff != "" {
			return "database " + db + ": " + diff
		}
		var inspectCopies [][]string
		for _, key := range keys {
			inspectCopies = append(append(inspectCopies, InspectCommands(copyKey(key))...), []string{"OBJECT", "ENCODING", copyKey(key)})
		}
		if _, diff := p.Compare(t, inspectCopies); diff != "" {
			return "database " + db + ", after DUMP and RESTORE: " + diff
		}
	}
	return ""
}

// DiffDatabase selects db and compares its contents. It returns the keys and a description of the
// first difference, or "" if there is none.
func (p Pair) DiffDatabase(t testing.TB, db string) (keys []string, diff string) {
	t.Helper()
	replies, diff := p.Compare(t, [][]string{{"SELECT", db}, {"DBSIZE"}, {"KEYS", "*"}})
	if diff != "" {
		return nil, diff
	}
	keys = replies[2].Strings()
	var inspect [][]string
	for _, key := range keys {
		inspect = append(inspect, InspectCommands(key)...)
	}
	if _, diff := p.Compare(t, inspect); diff != "" {
		return nil, "database " + db + ": " + diff
	}
	if diff := p.DiffStreams(t, keys...); diff != "" {
		return nil, "database " + db + ": " + diff
	}
	return keys, ""
}

// exchange copies each server's values to the other with DUMP and RESTORE. Redis chooses the
// encoding of a restored value from its contents alone, regardless of how large the original once
// was. exchange returns a description of the first failed RESTORE or inexact copy of a stream,
// or "" if there is none.
func (p Pair) exchange(t testing.TB, keys []string) string {
	t.Helper()
	var dumps, toHoldfast, toRedis [][]string
	var copies []string
	for _, key := range keys {
		dumps, copies = append(dumps, []string{"DUMP", key}), append(copies, copyKey(key))
	}
	holdfast, redis := p.Do(t, dumps...)
	for i, key := range keys {
		toHoldfast = append(toHoldfast, []string{"RESTORE", copyKey(key), "0", string(redis[i].Text)})
		toRedis = append(toRedis, []string{"RESTORE", copyKey(key), "0", string(holdfast[i].Text)})
	}
	holdfast, redis = p.DoEach(t, toHoldfast, toRedis)
	for i, key := range keys {
		if holdfast[i].Err() != nil || redis[i].Err() != nil {
			return fmt.Sprintf("RESTORE of %s: Holdfast %s, redis-server %s", key, holdfast[i], redis[i])
		}
	}
	return cmp.Or(p.diffStreams(t, keys, copies), p.diffStreams(t, copies, keys))
}

// Compare runs commands on both servers. It returns Redis's replies, or a description of the first
// difference.
func (p Pair) Compare(t testing.TB, commands [][]string) ([]testkit.Reply, string) {
	t.Helper()
	holdfast, redis := p.Do(t, commands...)
	for i, args := range commands {
		if !dice.Equivalent(args, holdfast[i], redis[i]) {
			return nil, fmt.Sprintf("%q:\n got %s\nwant %s", args, dice.Normalize(args, holdfast[i]), dice.Normalize(args, redis[i]))
		}
	}
	return redis, ""
}

// copyKey returns the key under which exchange stores the copy of key.
func copyKey(key string) string { return "copy of " + key }

// InspectCommands returns commands that together reveal the type, expire time and value of key.
func InspectCommands(key string) [][]string {
	return [][]string{
		{"TYPE", key},
		{"PEXPIRETIME", key},
		{"GET", key},
		{"LRANGE", key, "0", "-1"},
		{"HGETALL", key},
		{"SMEMBERS", key},
		{"ZRANGE", key, "0", "-1", "WITHSCORES"},
	}
}
