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

// Equivalent reports whether Holdfast's reply to a command is equivalent to the Redis reply.
func Equivalent(args []string, ours, redis testkit.Reply) bool {
	got, want := Normalize(args, ours), Normalize(args, redis)
	// If one key is not a HyperLogLog and another is a corrupt HyperLogLog, either error is
	// correct.
	corrupt := strings.HasPrefix(want, "-INVALIDOBJ") && strings.HasPrefix(got, "-")
	return got == want || corrupt || hasInvalidArgs(args) && isEarlyReply(want)
}

// Normalize returns the canonical form of a reply for comparison. It sorts unordered replies and
// masks expire times derived from a TTL, because the servers' clocks differ.
func Normalize(args []string, r testkit.Reply) string {
	called := unwrapScript(args)
	name := strings.ToUpper(called[0])
	inScript := len(called) < len(args) // in scripts, RESP3 coordinates are returned as doubles
	if strings.HasPrefix(name, "Z") || strings.HasPrefix(name, "BZ") || inScript && strings.HasPrefix(name, "GEO") {
		r = normalizeFloats(r)
	}
	switch {
	case name == "XINFO" || name == "XPENDING":
		r = maskStreamInfo(r)
	case name == "HSCAN": // compared in order
	case name == "HGETALL" && !fitsListpack(r):
		return renderUnordered(name, r)
	case strings.HasSuffix(name, "SCAN") && len(r.Elems) == 2:
		return script.Render(r.Elems[0]) + " " + renderUnordered(name, r.Elems[1])
	case slices.Contains(unordered, name):
		return renderUnordered(name, r)
	case strings.HasSuffix(name, "EXPIRETIME") && len(r.Text) >= 10 && !isExplicitTime(string(r.Text)):
		return "some time"
	}
	return script.Render(r)
}

// unordered lists the commands, other than the SCAN family, whose replies are unordered. Hash
// commands are not among them, because the generated hashes are small enough to keep their order.
var unordered = strings.Fields("KEYS SMEMBERS SUNION SINTER SDIFF SPOP SRANDMEMBER ZRANDMEMBER")

// fitsListpack reports whether the hash in an HGETALL reply is within Redis's default limits for
// keeping insertion order.
func fitsListpack(r testkit.Reply) bool {
	const maxFields, maxBytes = 512, 64
	return len(r.Elems) <= 2*maxFields && !slices.ContainsFunc(r.Elems, func(e testkit.Reply) bool { return len(e.Text) > maxBytes })
}

// normalizeFloats rewrites numbers in a canonical format. Redis 7.0 formats scores with 17 digits,
// whereas later versions use the shortest representation.
func normalizeFloats(r testkit.Reply) testkit.Reply {
	if f, err := strconv.ParseFloat(string(r.Text), 64); err == nil && (r.Type == '$' || r.Type == ',') {
		r.Text = strconv.AppendFloat(nil, f+0, 'g', -1, 64)
	}
	r.Elems = slices.Clone(r.Elems)
	for i := range r.Elems {
		r.Elems[i] = normalizeFloats(r.Elems[i])
	}
	return r
}

// renderUnordered renders a reply with its elements, or element pairs, sorted.
func renderUnordered(name string, r testkit.Reply) string {
	together := 1
	if name == "HGETALL" || name == "ZSCAN" {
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

// isExplicitTime reports whether timestamp is one of the absolute times used in generated commands,
// as opposed to one derived from a TTL.
func isExplicitTime(timestamp string) bool {
	return slices.ContainsFunc([]string{"33177", "44177", "92233"}, func(p string) bool { return strings.HasPrefix(timestamp, p) })
}

var table = sync.OnceValues(func() (*command.Table, error) { return command.Join(command.DataSpecs()) })

// hasInvalidArgs reports whether the arguments are rejected regardless of the key's value.
func hasInvalidArgs(args []string) bool {
	args = unwrapScript(args)
	t, err := table()
	if err != nil {
		return false
	}
	argv := make([][]byte, len(args))
	for i, arg := range args {
		argv[i] = []byte(arg)
	}
	spec, err := t.Lookup(argv)
	return err == nil && spec.Do.Check(argv) != nil
}

// isEarlyReply reports whether reply is one that Redis may send before validating all arguments,
// when the key is missing or has the wrong type.
func isEarlyReply(reply string) bool {
	reply, _, _ = strings.Cut(reply, " script: ") // strip the location that script errors append
	return strings.HasPrefix(reply, "-WRONGTYPE ") || strings.HasPrefix(reply, "-ERR The specified keys must ") ||
		strings.HasPrefix(reply, "-BUSYKEY ") || strings.HasPrefix(reply, "-NOGROUP ") || strings.HasPrefix(reply, "-ERR The XGROUP ") ||
		strings.ReplaceAll(reply, " :-1", "") == "[:-1]" ||
		slices.Contains([]string{"null", "[]", ":0", ":-1", "-ERR no such key", "-ERR could not decode requested zset member", `"0" []`}, reply)
}
