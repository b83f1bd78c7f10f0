package command

import (
	"slices"
	"strconv"
	"strings"
)

// RewriteNewer translates a command replicated by Redis 8.4 or Valkey 9 into equivalent commands
// that Holdfast supports. Other commands are returned unchanged. Conditions are dropped, because
// the command has already succeeded at the source.
func RewriteNewer(args [][]byte) [][][]byte {
	switch strings.ToLower(string(args[0])) {
	case "delex": // DELEX key [condition]
		if len(args) > 1 {
			return [][][]byte{{[]byte("DEL"), args[1]}}
		}
	case "set": // SET key value [condition] [options]
		if len(args) > 3 {
			return [][][]byte{append(args[:3:3], withoutConditions(args[3:])...)}
		}
	case "msetex": // MSETEX numkeys key value [key value ...] [condition] [options]
		n, err := strconv.Atoi(string(args[min(1, len(args)-1)]))
		if err != nil || n < 1 || n > (len(args)-2)/2 {
			break
		}
		options := withoutConditions(args[2+2*n:])
		var all [][][]byte
		for pair := range slices.Chunk(args[2:2+2*n], 2) {
			all = append(all, slices.Concat([][]byte{[]byte("SET")}, pair, options))
		}
		return all
	}
	return [][][]byte{args}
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
