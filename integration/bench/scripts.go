//go:build linux

package main

import (
	"crypto/sha1" //nolint:gosec // the names of scripts are SHA-1 in Redis's protocol
	"encoding/hex"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// release is the script with which libraries for locks give a lock back.
const release = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`

// releases are the two ways to remove the key of a lock that are compared.
func releases() []op {
	sum := sha1.Sum([]byte(release)) //nolint:gosec // see the import
	name := hex.EncodeToString(sum[:])
	return []op{
		{name: "DEL", build: func(b []byte, key, _ string) []byte { return testkit.AppendCommand(b, "DEL", key) }},
		{name: "EVALSHA", build: func(b []byte, key, token string) []byte {
			return testkit.AppendCommand(b, "EVALSHA", name, "1", key, token)
		}},
	}
}

// parseScripts reads the command line after the word scripts.
func parseScripts(args []string, usage io.Writer) (options, error) {
	o := options{systems: []string{everysec, holdfast}, size: 20, host: "127.0.0.1", warmup: 300 * time.Millisecond}
	flags := flag.NewFlagSet("bench scripts", flag.ContinueOnError)
	flags.SetOutput(usage)
	flags.DurationVar(&o.duration, "duration", time.Second, "length of each measurement")
	flags.IntVar(&o.rounds, "rounds", 5, "how often both systems are measured in turn; the median is shown")
	flags.IntVar(&o.keys, "locks", 200_000, "how many are held at the beginning; most should still be there at the end")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 || o.rounds < 1 || o.duration <= 0 || o.keys < 1 {
		return o, fmt.Errorf("-rounds, -duration and -locks must be above 0, and nothing else is known")
	}
	return o, nil
}

// runScripts compares giving back locks by a script with removing their keys by DEL. Each measurement
// has a system of its own, because it uses up the locks.
func runScripts(opts options, out, progress io.Writer) error {
	var all []result
	for range opts.rounds {
		for _, o := range releases() {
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
	fmt.Fprintf(&b, "Median of %d rounds of %v; 50 connections give back locks, one after the other.\n\n", opts.rounds, opts.duration)
	b.WriteString("| system | DEL/s | EVALSHA/s | ratio | CPU s per 100,000 DEL | EVALSHA |\n|---|---:|---:|---:|---:|---:|\n")
	for _, name := range opts.systems {
		var r [2]result
		for i, o := range releases() {
			r[i], _ = median(all, name, cells([]string{o.name}, []int{50}, []int{1})[0])
		}
		fmt.Fprintf(&b, "| %s | %.0f | %.0f | %.2f | %.2f | %.2f |\n",
			name, r[0].perSecond, r[1].perSecond, r[1].perSecond/r[0].perSecond, r[0].cpu, r[1].cpu)
	}
	_, err := io.WriteString(out, b.String())
	return err
}
