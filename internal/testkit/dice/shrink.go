package dice

import (
	"fmt"
	"slices"
	"strings"
)

// Commands returns n random commands.
func (d Dice) Commands(n int) [][]string {
	out := make([][]string, 0, n)
	for len(out) < n {
		command := d.Command()
		out = append(append(out, d.prerequisites(command)...), command)
	}
	return out[:n]
}

// Shrink removes commands as long as the sequence still fails. In the result, removing any single
// command would make the failure go away.
func Shrink(commands [][]string, fails func(commands [][]string) bool) [][]string {
	for size := (len(commands) + 1) / 2; size > 0; {
		before := len(commands)
		for at := 0; at < len(commands); {
			rest := slices.Concat(commands[:at], commands[min(at+size, len(commands)):])
			if fails(rest) {
				commands = rest
			} else {
				at += size
			}
		}
		if size > 1 || len(commands) == before {
			size /= 2
		}
	}
	return commands
}

// Format formats commands one per line.
func Format(commands [][]string) string {
	var b strings.Builder
	for _, args := range commands {
		fmt.Fprintf(&b, "%q\n", args)
	}
	return b.String()
}
