package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/config"
)

// directiveArgs is the synopsis of the arguments that configure a node.
const directiveArgs = "[FILE] [--DIRECTIVE VALUE]..."

// withDirectives makes cmd accept directives in addition to its own flags. pflag cannot parse
// redis-server's syntax (--bind a b), so run receives the directives unparsed and passes them to
// config.Args.
func withDirectives(cmd *cobra.Command, run func(ctx context.Context, args []string) error) *cobra.Command {
	cmd.DisableFlagParsing, cmd.DisableFlagsInUseLine = true, true
	cmd.ValidArgsFunction = completeDirectives
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		rest, err := parseOwnFlags(cmd.Flags(), args)
		if err != nil {
			return err
		}
		return run(cmd.Context(), rest)
	}
	return cmd
}

// parseOwnFlags parses the flags in args that the flag set defines and returns the remaining
// arguments.
func parseOwnFlags(flags *pflag.FlagSet, args []string) (rest []string, err error) {
	if slices.Contains(args, "--help") || slices.Contains(args, "-h") {
		return nil, pflag.ErrHelp
	}
	if len(args) > 0 && args[0] == "--" { // added by normalizeArgs
		args = args[1:]
	}
	var own []string
	for i := 0; i < len(args); i++ {
		name, isFlag := strings.CutPrefix(args[i], "--")
		name, _, hasValue := strings.Cut(name, "=")
		flag := flags.Lookup(name)
		switch {
		case !isFlag || flag == nil:
			rest = append(rest, args[i])
		case hasValue || flag.NoOptDefVal != "" || i+1 == len(args):
			own = append(own, args[i])
		default:
			own = append(own, args[i], args[i+1])
			i++
		}
	}
	if err := flags.Parse(own); err != nil {
		return nil, flagError(err)
	}
	return rest, nil
}

func completeDirectives(_ *cobra.Command, _ []string, typed string) (list []cobra.Completion, _ cobra.ShellCompDirective) {
	for _, d := range config.Directives() {
		if typed != "" && strings.HasPrefix("--"+d.Name, typed) {
			list = append(list, cobra.CompletionWithDesc("--"+d.Name, d.Short))
		}
	}
	return list, cobra.ShellCompDirectiveDefault
}

// loadConfig loads the configuration from the environment and from args, whose syntax is given by
// directiveArgs.
func (p program) loadConfig(args []string) (*config.Config, error) {
	file, flags, err := parseDirectiveArgs(args)
	if err != nil {
		return nil, err
	}
	src := p.baseSources()
	src.File, src.Flags = file, flags
	cfg, err := config.Load(src)
	if err != nil {
		return nil, usageError{err}
	}
	return cfg, nil
}

// parseDirectiveArgs splits args into the config file ("" if there is none) and the directives.
func parseDirectiveArgs(args []string) (file string, flags []config.Setting, err error) {
	files, flags, err := config.Args(args)
	switch {
	case err != nil:
		return "", nil, usageError{err}
	case len(files) > 1:
		return "", nil, usagef("expected at most one config file; directives start with two dashes, as in --port 6379")
	case len(files) == 1:
		file = files[0]
	}
	return file, flags, nil
}

// baseSources returns the configuration sources that do not depend on the arguments.
func (p program) baseSources() config.Sources {
	return config.Sources{Environ: p.environ, Hosts: localHosts(), ReadFile: os.ReadFile, Glob: filepath.Glob}
}

// localHosts returns this machine's host name and IP addresses, on a best-effort basis.
func localHosts() (hosts []string) {
	if name, err := os.Hostname(); err == nil {
		hosts = append(hosts, name)
	}
	// If this fails, the operator may have to set master-name explicitly.
	addrs, _ := net.InterfaceAddrs()
	for _, addr := range addrs {
		if ip, ok := addr.(*net.IPNet); ok {
			hosts = append(hosts, ip.IP.String())
		}
	}
	return hosts
}

func directivesTopic() *cobra.Command {
	var b strings.Builder
	b.WriteString(`A node reads directives from config files, environment variables (HOLDFAST_PORT)
and flags (--port 7000). Flags override the environment, which overrides files.

The config file can be an existing redis.conf; pass the matching sentinel.conf
with --sentinel-config. Without any configuration, a node forms a single-node
cluster with its data in ./data. Defaults are shown in brackets.
`)
	group := ""
	for _, d := range config.Directives() {
		if d.Group != group {
			group = d.Group
			fmt.Fprintf(&b, "\n%s\n", group)
		}
		value := ""
		if d.Default != "" {
			value = " [" + d.Default + "]"
		}
		fmt.Fprintf(&b, "  --%-28s %s%s\n", d.Name, d.Short, value)
	}
	return &cobra.Command{Use: "directives", Short: "Configuration directives", Long: b.String()}
}
