package dice

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestSeedsAreReproducible(t *testing.T) {
	if a, b := New(7).Commands(1000), New(7).Commands(1000); Format(a) != Format(b) || Format(a) == Format(New(8).Commands(1000)) {
		t.Error("commands are not determined by the seed")
	}
}

// Shrink reduces a failing sequence to the commands that cause the failure.
func TestShrinkFindsMinimalSequence(t *testing.T) {
	var commands [][]string
	for i := range 1000 {
		commands = append(commands, []string{fmt.Sprint(i)})
	}
	tries := 0
	left := Shrink(commands, func(c [][]string) bool {
		tries++
		has := func(name string) bool {
			return slices.ContainsFunc(c, func(args []string) bool { return args[0] == name })
		}
		return has("17") && has("18") && has("900")
	})
	if Format(left) != "[\"17\"]\n[\"18\"]\n[\"900\"]\n" || tries > 200 {
		t.Errorf("after %d tries\n%s", tries, Format(left))
	}
}

// Different replies are detected, and element order is ignored only for unordered commands.
func TestEquivalentDetectsDifferences(t *testing.T) {
	bulk := func(s string) testkit.Reply { return testkit.Reply{Type: '$', Text: []byte(s)} }
	list := func(words ...string) testkit.Reply {
		r := testkit.Reply{Type: '*'}
		for _, w := range words {
			r.Elems = append(r.Elems, bulk(w))
		}
		return r
	}
	long := strings.Repeat("v", 65)
	null, failed := testkit.Reply{Type: '$', Null: true}, testkit.Reply{Type: '-', Text: []byte("ERR value is not an integer or out of range")}
	for _, c := range []struct {
		args        []string
		ours, redis testkit.Reply
		agree       bool
	}{
		{[]string{"GET", "k"}, bulk("1"), bulk("1"), true},
		{[]string{"GET", "k"}, bulk("1"), bulk("2"), false},
		{[]string{"LRANGE", "k", "0", "1"}, list("1", "2"), list("2", "1"), false},
		{[]string{"SMEMBERS", "k"}, list("1", "2"), list("2", "1"), true},
		{[]string{"SMEMBERS", "k"}, list("1", "2"), list("2", "3"), false},
		{[]string{"HGETALL", "k"}, list("a", "1", "b", "2"), list("b", "2", "a", "1"), false},
		{[]string{"HGETALL", "k"}, list("a", long, "b", "2"), list("b", "2", "a", long), true},
		{[]string{"HGETALL", "k"}, list("a", long, "b", "2"), list("b", long, "a", "2"), false},
		{[]string{"HKEYS", "k"}, list("a", "b"), list("b", "a"), false},
		{[]string{"HGETALL", "k"}, list("a", "1", "b", "2"), list("b", "1", "a", "2"), false},
		{[]string{"LINDEX", "k", "x"}, failed, null, true},
		{[]string{"LINDEX", "k", "0"}, failed, null, false},
	} {
		if Equivalent(c.args, c.ours, c.redis) != c.agree {
			t.Errorf("%q: equivalence of %s and %s = %v", c.args, c.ours, c.redis, !c.agree)
		}
	}
}
