//go:build linux

package main

import (
	"crypto/sha1" //nolint:gosec // script names are SHA-1 digests
	"encoding/hex"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// release is the Lua script that lock libraries use to release a lock.
const release = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`

// releaseOps returns the two operations to compare: the release script and a plain DEL.
func releaseOps() []op {
	sum := sha1.Sum([]byte(release)) //nolint:gosec // script names are SHA-1 digests
	name := hex.EncodeToString(sum[:])
	return []op{
		{name: "DEL", build: func(b []byte, key, _ string) []byte { return testkit.AppendCommand(b, "DEL", key) }},
		{name: "EVALSHA", build: func(b []byte, key, token string) []byte {
			return testkit.AppendCommand(b, "EVALSHA", name, "1", key, token)
		}},
	}
}

func parseScripts(args []string, usage io.Writer) (options, error) {
	o := options{systems: []string{everysec, holdfast}, size: 20, host: "127.0.0.1", warmup: 300 * time.Millisecond}
	flags := flag.NewFlagSet("bench scripts", flag.ContinueOnError)
	flags.SetOutput(usage)
	flags.DurationVar(&o.duration, "duration", time.Second, "duration of each measurement")
	flags.IntVar(&o.rounds, "rounds", 5, "number of measurements per system; the median is reported")
	flags.IntVar(&o.keys, "locks", 200_000, "number of locks held initially; should be large enough that most remain at the end")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 || o.rounds < 1 || o.duration <= 0 || o.keys < 1 {
		return o, fmt.Errorf("-rounds, -duration and -locks must be positive, and no arguments are allowed")
	}
	return o, nil
}

// runScripts compares two ways of releasing a lock: a script and a plain DEL. Each measurement uses
// up the locks, so it starts with a fresh system.
func runScripts(opts options, out, progress io.Writer) error {
	var all []result
	for range opts.rounds {
		for _, o := range releaseOps() {
			once := opts
			once.rounds, once.cells = 1, cells([]string{o.name}, []int{50}, []int{1})
			results, err := measureRounds(once, progress)
			if err != nil {
				return err
			}
			all = append(all, results...)
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Median of %d rounds of %v; 50 connections release locks without pipelining.\n\n", opts.rounds, opts.duration)
	b.WriteString("| system | DEL/s | EVALSHA/s | ratio | CPU s per 100,000 DEL | EVALSHA |\n|---|---:|---:|---:|---:|---:|\n")
	for _, name := range opts.systems {
		var r [2]result
		for i, o := range releaseOps() {
			r[i], _ = median(all, name, cells([]string{o.name}, []int{50}, []int{1})[0])
		}
		fmt.Fprintf(&b, "| %s | %.0f | %.0f | %.2f | %.2f | %.2f |\n",
			name, r[0].perSecond, r[1].perSecond, r[1].perSecond/r[0].perSecond, r[0].cpu, r[1].cpu)
	}
	_, err := io.WriteString(out, b.String())
	return err
}
