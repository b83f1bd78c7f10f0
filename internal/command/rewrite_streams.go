package command

import (
	"slices"
	"strings"
)

// rewriteStream is RewriteNewer for the stream commands. An option whose effect Holdfast cannot
// reproduce is appended to the command name, so that the command fails as unsupported.
func rewriteStream(args [][]byte) [][][]byte {
	switch strings.ToLower(string(args[0])) {
	case "xadd", "xtrim":
		return rewriteTrim(args)
	case "xdelex": // XDELEX key [KEEPREF] IDS count id [id ...]
		if len(args) > 2 && is(args[2], "keepref") {
			args = slices.Delete(slices.Clone(args), 2, 3)
		}
		if len(args) > 4 && is(args[2], "ids") && !slices.ContainsFunc(args[4:], changesReferences) {
			ids := slices.DeleteFunc(slices.Clone(args[4:]), func(arg []byte) bool { return is(arg, "keepref") })
			return [][][]byte{slices.Concat([][]byte{[]byte("XDEL"), args[1]}, ids)}
		}
	case "xcfgset", "xidmprecord": // these concern only idempotent producers
		return nil
	}
	return [][][]byte{args}
}

// changesReferences reports whether a deletion option involves the pending entries of groups.
func changesReferences(option []byte) bool { return is(option, "delref") || is(option, "acked") }

// rewriteTrim removes the options of XADD or XTRIM that do not affect the result. One of them is
// LIMIT, which Redis propagates even though it replaces an approximate threshold with the exact
// one.
func rewriteTrim(args [][]byte) [][][]byte {
	if len(args) < 2 {
		return [][][]byte{args}
	}
	out, rest := append(make([][]byte, 0, len(args)), args[:2]...), args[2:]
	trims, idempotent, unsupported := false, false, ""
	for len(rest) > 0 {
		n, keep := 1, false // the number of arguments in the option
		switch option := strings.ToUpper(string(rest[0])); option {
		case "MAXLEN", "MINID":
			if n, keep, trims = 2, true, true; len(rest) > 1 && (is(rest[1], "=") || is(rest[1], "~")) {
				n++
			}
		case "NOMKSTREAM":
			keep = true
		case "KEEPREF":
		case "DELREF", "ACKED":
			unsupported = option
		case "LIMIT":
			n = 2
		case "IDMPAUTO":
			n, idempotent = 2, true
		case "IDMP":
			n, idempotent = 3, true
		default: // the ID and the fields
			if idempotent && option == "*" {
				return nil // a duplicate message, which the source did not add
			}
			n, keep = len(rest), true
		}
		if n = min(n, len(rest)); keep {
			out = append(out, rest[:n]...)
		}
		rest = rest[n:]
	}
	if trims && unsupported != "" {
		out[0] = []byte(strings.ToUpper(string(args[0])) + "..." + unsupported)
	}
	return [][][]byte{out}
}
