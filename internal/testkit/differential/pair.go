package differential

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
)

var Seed = flag.Uint64("dice", rand.Uint64(), "the seed of the random commands that are compared with redis-server")

// CommandsPerRound is the number of commands after which all data are compared, and removed.
const CommandsPerRound = 2000

// Pair is a connection to Holdfast, and one to redis-server.
type Pair struct{ Holdfast, Redis *testkit.Client }

// Do sends the same commands to both, and returns the replies.
func (p Pair) Do(t testing.TB, commands ...[]string) (ours, redis []testkit.Reply) {
	t.Helper()
	return p.DoEach(t, commands, commands)
}

// DoEach sends some commands to Holdfast, and others to redis-server.
func (p Pair) DoEach(t testing.TB, toOurs, toRedis [][]string) (ours, redis []testkit.Reply) {
	t.Helper()
	done := make(chan error, 1)
	go func() {
		var err error
		redis, err = p.Redis.Pipeline(toRedis...)
		done <- err
	}()
	ours, err := p.Holdfast.Pipeline(toOurs...)
	if err2 := <-done; err != nil || err2 != nil {
		t.Fatalf("Holdfast: %v; redis-server: %v", err, err2)
	}
	return ours, redis
}

// Diff runs the commands on empty servers, and then looks at all data. It returns the first
// difference, "" if there is none.
func (p Pair) Diff(t testing.TB, commands [][]string) string {
	t.Helper()
	p.Do(t, []string{"FLUSHALL"}, []string{"SELECT", "0"})
	if _, why := p.Compare(t, commands); why != "" {
		return why
	}
	for _, db := range []string{"0", "1", "2"} {
		keys, why := p.DiffDatabase(t, db)
		if why != "" {
			return why
		}
		if why := p.exchange(t, keys); why != "" {
			return "database " + db + ": " + why
		}
		var looksAtCopies [][]string
		for _, key := range keys {
			looksAtCopies = append(append(looksAtCopies, InspectCommands(copyKey(key))...), []string{"OBJECT", "ENCODING", copyKey(key)})
		}
		if _, why := p.Compare(t, looksAtCopies); why != "" {
			return "database " + db + ", after DUMP and RESTORE: " + why
		}
	}
	return ""
}

// DiffDatabase selects a database and looks at all its data. It returns the keys, and the first
// difference, "" if there is none.
func (p Pair) DiffDatabase(t testing.TB, db string) (keys []string, why string) {
	t.Helper()
	replies, why := p.Compare(t, [][]string{{"SELECT", db}, {"DBSIZE"}, {"KEYS", "*"}})
	if why != "" {
		return nil, why
	}
	keys = replies[2].Strings()
	var looks [][]string
	for _, key := range keys {
		looks = append(looks, InspectCommands(key)...)
	}
	if _, why := p.Compare(t, looks); why != "" {
		return nil, "database " + db + ": " + why
	}
	return keys, ""
}

// exchange gives each server copies of the other's values, by DUMP and RESTORE. These have never
// been larger than they are, so that Redis chooses their encodings by their contents. It returns
// the first refusal, "" if there is none.
func (p Pair) exchange(t testing.TB, keys []string) string {
	t.Helper()
	var dumps, toOurs, toRedis [][]string
	for _, key := range keys {
		dumps = append(dumps, []string{"DUMP", key})
	}
	ours, redis := p.Do(t, dumps...)
	for i, key := range keys {
		toOurs = append(toOurs, []string{"RESTORE", copyKey(key), "0", string(redis[i].Text)})
		toRedis = append(toRedis, []string{"RESTORE", copyKey(key), "0", string(ours[i].Text)})
	}
	ours, redis = p.DoEach(t, toOurs, toRedis)
	for i, key := range keys {
		if ours[i].Err() != nil || redis[i].Err() != nil {
			return fmt.Sprintf("RESTORE of %s: Holdfast %s, redis-server %s", key, ours[i], redis[i])
		}
	}
	return ""
}

// Compare runs commands on both servers. It returns the replies, and the first difference.
func (p Pair) Compare(t testing.TB, commands [][]string) ([]testkit.Reply, string) {
	t.Helper()
	ours, redis := p.Do(t, commands...)
	for i, args := range commands {
		if !dice.Agree(args, ours[i], redis[i]) {
			return nil, fmt.Sprintf("%q:\n got %s\nwant %s", args, dice.Outcome(args, ours[i]), dice.Outcome(args, redis[i]))
		}
	}
	return redis, ""
}

// copyKey is the key at which exchange leaves the value of a key.
func copyKey(key string) string { return "copy of " + key }

// InspectCommands are commands that show all of a key, whatever its type.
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
