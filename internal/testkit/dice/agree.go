package dice

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// Agree reports whether the reply to a command counts as equal to that of Redis.
func Agree(args []string, ours, redis testkit.Reply) bool {
	got, want := Outcome(args, ours), Outcome(args, redis)
	// If one key of a command is no HyperLogLog and another is a damaged one, either error is right.
	damaged := strings.HasPrefix(want, "-INVALIDOBJ") && strings.HasPrefix(got, "-")
	return got == want || damaged || refused(args) && lookedFirst(want)
}

// Outcome is a reply as it is compared: without order where there is none, and without the instants
// that follow from a life, because clocks differ.
func Outcome(args []string, r testkit.Reply) string {
	called := scripted(args)
	name := strings.ToUpper(called[0])
	inScript := len(called) < len(args) // where RESP3 has doubles for places
	if strings.HasPrefix(name, "Z") || strings.HasPrefix(name, "BZ") || inScript && strings.HasPrefix(name, "GEO") {
		r = sameNumbers(r)
	}
	switch {
	case strings.HasSuffix(name, "SCAN") && len(r.Elems) == 2:
		return script.Render(r.Elems[0]) + " " + unsorted(name, r.Elems[1])
	case slices.Contains(unordered, name):
		return unsorted(name, r)
	case strings.HasSuffix(name, "EXPIRETIME") && len(r.Text) >= 10 && !stated(string(r.Text)):
		return "some time"
	}
	return script.Render(r)
}

// unordered are the commands whose replies have no order, beside those that scan.
var unordered = strings.Fields("KEYS HGETALL HKEYS HVALS HRANDFIELD " +
	"SMEMBERS SUNION SINTER SDIFF SPOP SRANDMEMBER ZRANDMEMBER")

// sameNumbers writes each number in one way: redis-server 7.0 writes scores with 17 digits, later
// ones with as many as needed.
func sameNumbers(r testkit.Reply) testkit.Reply {
	if f, err := strconv.ParseFloat(string(r.Text), 64); err == nil && (r.Type == '$' || r.Type == ',') {
		r.Text = strconv.AppendFloat(nil, f+0, 'g', -1, 64)
	}
	r.Elems = slices.Clone(r.Elems)
	for i := range r.Elems {
		r.Elems[i] = sameNumbers(r.Elems[i])
	}
	return r
}

// unsorted shows a reply whose elements, or pairs of elements, have no order.
func unsorted(name string, r testkit.Reply) string {
	together := 1
	if slices.Contains([]string{"HGETALL", "HSCAN", "ZSCAN"}, name) {
		together = 2
	}
	parts := make([]string, 0, len(r.Elems))
	for elems := range slices.Chunk(r.Elems, together) {
		parts = append(parts, script.Render(testkit.Reply{Type: '*', Elems: elems}))
	}
	slices.Sort(parts)
	r.Elems = nil
	return script.Render(r) + strings.Join(parts, " ")
}

// stated reports whether an instant is one that commands name, and not one that follows from a
// life.
func stated(instant string) bool {
	return slices.ContainsFunc([]string{"33177", "44177", "92233"}, func(p string) bool { return strings.HasPrefix(instant, p) })
}

var table = sync.OnceValues(func() (*command.Table, error) { return command.Join(command.DataSpecs()) })

// refused reports whether the arguments are refused whatever the key holds.
func refused(args []string) bool {
	args = scripted(args)
	t, err := table()
	if err != nil {
		return false
	}
	words := make([][]byte, len(args))
	for i, arg := range args {
		words[i] = []byte(arg)
	}
	spec, err := t.Lookup(words)
	return err == nil && spec.Do.Check(words) != nil
}

// lookedFirst reports whether Redis may have answered before it read all arguments: that the key is
// missing, or has another type.
func lookedFirst(reply string) bool {
	reply, _, _ = strings.Cut(reply, " script: ") // a script adds where it was
	return strings.HasPrefix(reply, "-WRONGTYPE ") || strings.HasPrefix(reply, "-ERR The specified keys must ") ||
		strings.HasPrefix(reply, "-BUSYKEY ") ||
		slices.Contains([]string{"null", "[]", ":0", ":-1", "-ERR no such key", "-ERR could not decode requested zset member", `"0" []`}, reply)
}
