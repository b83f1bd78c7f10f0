package differential

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
)

// Seed seeds the random commands. Set it with -dice to reproduce a failure.
var Seed = flag.Uint64("dice", rand.Uint64(), "seed for the random commands that are compared with redis-server")

// CommandsPerRound is the number of commands after which the datasets are compared and flushed.
const CommandsPerRound = 2000

// Pair holds one connection to Holdfast and one to redis-server.
type Pair struct{ Holdfast, Redis *testkit.Client }

// Do sends the same commands to both servers and returns their replies.
func (p Pair) Do(t testing.TB, commands ...[]string) (ours, redis []testkit.Reply) {
	t.Helper()
	return p.DoEach(t, commands, commands)
}

// DoEach sends separate command lists to the two servers and returns their replies.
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

// Diff flushes both servers, runs the commands and compares the replies and the resulting data. It
// describes the first difference, or returns "" if there is none.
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

// DiffDatabase selects db and compares its contents. It returns the keys and a description of the
// first difference, or "" if there is none.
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

// exchange copies each server's values to the other with DUMP and RESTORE. A restored value has
// never been larger than it is now, so Redis picks its encoding from the contents alone. exchange
// describes the first failed RESTORE, or returns "".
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

// Compare runs commands on both servers. It returns Redis's replies, or a description of the first
// difference.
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
