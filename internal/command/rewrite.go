package command

import (
	"slices"
	"strconv"
	"strings"
)

// RewriteNewer returns the commands to execute for a command that Redis or Valkey has replicated.
// It drops the conditions of SET and MSETEX, because the command has already succeeded at the
// source, and because Redis 8 accepts combinations of conditions that Holdfast rejects. It also
// drops the stream commands and options that Holdfast lacks, none of which changes the entries.
// Other commands are returned unchanged.
func RewriteNewer(args [][]byte) [][][]byte {
	switch strings.ToLower(string(args[0])) {
	case "set": // SET key value [condition] [options]
		if len(args) > 3 {
			return [][][]byte{append(args[:3:3], withoutConditions(args[3:])...)}
		}
	case "msetex": // MSETEX numkeys key value [key value ...] [condition] [options]
		n, err := strconv.Atoi(string(args[min(1, len(args)-1)]))
		if err != nil || n < 1 || n > (len(args)-2)/2 {
			break
		}
		return [][][]byte{slices.Concat(args[:2+2*n], withoutConditions(args[2+2*n:]))}
	}
	return rewriteStream(args)
}

func withoutConditions(options [][]byte) (rest [][]byte) {
	for i := 0; i < len(options); i++ {
		switch strings.ToLower(string(options[i])) {
		case "nx", "xx":
		case "ifeq", "ifne", "ifdeq", "ifdne":
			i++ // skip the comparison value
		default:
			rest = append(rest, options[i])
		}
	}
	return rest
}
