package command

import (
	"slices"
	"strconv"
	"strings"
)

// Settled returns commands that do the same as one of Redis 8.4 or Valkey 9, and that Holdfast has. Any
// other command is returned as it is. The command has succeeded in Redis, so its conditions do not matter.
func Settled(args [][]byte) [][][]byte {
	switch strings.ToLower(string(args[0])) {
	case "delex": // key [condition]
		if len(args) > 1 {
			return [][][]byte{{[]byte("DEL"), args[1]}}
		}
	case "set": // key value [condition] [options]
		if len(args) > 3 {
			return [][][]byte{append(args[:3:3], unconditional(args[3:])...)}
		}
	case "msetex": // number, keys and values, [condition] [options]
		n, err := strconv.Atoi(string(args[min(1, len(args)-1)]))
		if err != nil || n < 1 || n > (len(args)-2)/2 {
			break
		}
		options := unconditional(args[2+2*n:])
		var all [][][]byte
		for pair := range slices.Chunk(args[2:2+2*n], 2) {
			all = append(all, slices.Concat([][]byte{[]byte("SET")}, pair, options))
		}
		return all
	}
	return [][][]byte{args}
}

// unconditional are the options of a command that sets strings, without the conditions.
func unconditional(options [][]byte) (rest [][]byte) {
	for i := 0; i < len(options); i++ {
		switch strings.ToLower(string(options[i])) {
		case "nx", "xx":
		case "ifeq", "ifne", "ifdeq", "ifdne":
			i++ // with a value
		default:
			rest = append(rest, options[i])
		}
	}
	return rest
}
