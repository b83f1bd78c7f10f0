package command

import "strings"

// rewriteStream is RewriteNewer for the stream commands.
func rewriteStream(args [][]byte) [][][]byte {
	switch strings.ToLower(string(args[0])) {
	case "xadd", "xtrim":
		return rewriteTrim(args)
	case "xcfgset", "xidmprecord": // these concern only idempotent producers
		return nil
	}
	return [][][]byte{args}
}

// rewriteTrim removes the options of XADD or XTRIM that do not affect the result. One of them is
// LIMIT, which Redis propagates even though it replaces an approximate threshold with the exact
// one.
func rewriteTrim(args [][]byte) [][][]byte {
	if len(args) < 2 {
		return [][][]byte{args}
	}
	out, rest := append(make([][]byte, 0, len(args)), args[:2]...), args[2:]
	idempotent := false
	for len(rest) > 0 {
		n, keep := 1, false // the number of arguments in the option
		switch option := strings.ToUpper(string(rest[0])); option {
		case "MAXLEN", "MINID":
			if n, keep = 2, true; len(rest) > 1 && (is(rest[1], "=") || is(rest[1], "~")) {
				n++
			}
		case "NOMKSTREAM", "KEEPREF", "DELREF", "ACKED":
			keep = true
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
	return [][][]byte{out}
}
