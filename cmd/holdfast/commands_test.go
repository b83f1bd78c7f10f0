package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// forEachCommand calls fn for every runnable subcommand, with the arguments that select it.
func forEachCommand(parent *cobra.Command, fn func(cmd *cobra.Command, path []string)) {
	for _, cmd := range parent.Commands() {
		if cmd.Runnable() {
			fn(cmd, strings.Fields(cmd.CommandPath())[1:])
		}
		forEachCommand(cmd, fn)
	}
}

func TestEveryCommandAndFlagIsDocumented(t *testing.T) {
	forEachCommand(program{}.rootCommand(), func(cmd *cobra.Command, path []string) {
		if cmd.Short == "" || !strings.Contains(cmd.Example, cmd.CommandPath()) {
			t.Errorf("%s lacks a summary or an example", path)
		}
		o := runProgram(t, nil, nil, append(path, "--help")...)
		if o.code != exitOK || !strings.Contains(o.stdout, cmd.Example) || !strings.Contains(o.stdout, cmd.Long) {
			t.Errorf("%s --help: %+v", path, o)
		}
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if flag.Usage == "" || !strings.Contains(o.stdout, "--"+flag.Name) {
				t.Errorf("%s --%s has no description", path, flag.Name)
			}
		})
		for line := range strings.Lines(o.stdout) {
			if len(line) > 101 {
				t.Errorf("%s --help has a line longer than 100 columns: %s", path, line)
			}
		}
	})
}

func TestRootHelpFitsOnOneScreen(t *testing.T) {
	help := runProgram(t, nil, nil, "--help").stdout
	lines := strings.Split(help, "\n") // the empty last element leaves a line for the shell prompt
	if len(lines) > 24 || slices.ContainsFunc(lines, func(line string) bool { return len(line) > 80 }) {
		t.Errorf("the help exceeds 80x24:\n%s", help)
	}
	for _, cmd := range (program{}).rootCommand().Commands() {
		if !strings.Contains(help, " "+cmd.Name()) {
			t.Errorf("the help does not mention %s", cmd.Name())
		}
	}
}

func TestUsageErrorsDoNotEchoValues(t *testing.T) {
	forEachCommand(program{}.rootCommand(), func(cmd *cobra.Command, path []string) {
		if cmd.Name() == "runbook" { // every argument is valid search text
			return
		}
		invalid := []string{"-as3cret", "--s3cret", "---x=s3cret", "--password=s3cret", "--password s3cret"}
		if !slices.Contains([]string{"version", "help", "check-config"}, cmd.Name()) {
			invalid = append(invalid, "s3cret s3cret")
		}
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if !strings.HasPrefix(flag.Value.Type(), "string") {
				invalid = append(invalid, "--"+flag.Name+"=s3cret")
			}
		})
		for _, args := range invalid {
			o := runProgram(t, nil, nil, slices.Concat(path, strings.Fields(args))...)
			if o.code != exitUsage || strings.Contains(o.stdout+o.stderr, "s3cret") {
				t.Errorf("%s %s: %+v", path, args, o)
			}
		}
	})
}

// Directives are parsed with redis-server's syntax, even if a value is also the name of a command
// or flag.
func TestRedisServerSyntax(t *testing.T) {
	o := runProgram(t, nil, nil, os.DevNull, "--port", "7000", "--bind", "a", "b")
	if o.cfg == nil || o.cfg.Port != 7000 || len(o.cfg.Bind) != 2 {
		t.Errorf("got %+v", o)
	}
	o = runProgram(t, nil, nil, "--bind", "a", "backup", "--dir", "status", "--requirepass", "-v")
	if o.cfg == nil || len(o.cfg.Bind) != 2 || o.cfg.Dir != "status" {
		t.Errorf("got %+v", o)
	}
	for _, flag := range []string{"-v", "--version"} {
		if o := runProgram(t, nil, nil, flag); o.cfg != nil || !strings.HasPrefix(o.stdout, "holdfast v1.2.3") {
			t.Errorf("%s: %+v", flag, o)
		}
	}
}

func TestShellCompletion(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if o := runProgram(t, nil, nil, "completion", shell); o.code != exitOK || !strings.Contains(o.stdout, "__complete") {
			t.Errorf("%s: %+v", shell, o)
		}
	}
	for typed, want := range map[string]string{
		"rek": "rekey", "standby pro": "promote", "status --wat": "--watch", "rekey --old": "--old-key",
		"--sentinel-po": "--sentinel-port", "redis.conf --port 1 --maxcl": "--maxclients",
	} {
		o := runProgram(t, nil, nil, append([]string{"__complete"}, strings.Fields(typed)...)...)
		if !strings.HasPrefix(o.stdout, want+"\t") {
			t.Errorf("%s: got %q, want %s", typed, o.stdout, want)
		}
	}
}
