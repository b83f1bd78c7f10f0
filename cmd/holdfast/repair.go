package main

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
)

// repair carries out a command that changes the files of a stopped node, and prints its report. do
// gets the value of the option that only this command has, "" if it is not given.
func (p program) repair(name string, args []string, option string, do func(cfg *config.Config, logger *slog.Logger, value string) (report string, err error)) int {
	value, rest := cutOption(args, option)
	return p.withConfig(rest, func(cfg *config.Config) int {
		logger := p.warnings()
		report, err := do(cfg, logger, value)
		fmt.Fprint(p.stdout, report)
		if err != nil {
			fmt.Fprintf(p.stderr, "holdfast: %s: %v\n", name, err)
			return exitFailed
		}
		return exitOK
	})
}

// cutOption takes an option that is no directive out of the arguments: "--name value" or
// "--name=value". The last one counts.
func cutOption(args []string, name string) (value string, rest []string) {
	values, rest := cutOptions(args, name)
	if len(values) > 0 {
		value = values[len(values)-1]
	}
	return value, rest
}

// cutFlag removes an option without a value from the arguments, and reports whether it was there.
func cutFlag(args []string, name string) (given bool, rest []string) {
	rest = slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == name })
	return len(rest) < len(args), rest
}

// cutOptions is cutOption for an option that may be repeated.
func cutOptions(args []string, name string) (values, rest []string) {
	for i := 0; i < len(args); i++ {
		v, joined := strings.CutPrefix(args[i], name+"=")
		switch {
		case joined:
			values = append(values, v)
		case args[i] == name && i+1 < len(args):
			i++
			values = append(values, args[i])
		default:
			rest = append(rest, args[i])
		}
	}
	return values, rest
}
