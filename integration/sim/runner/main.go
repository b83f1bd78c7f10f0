//go:build linux

// Runner simulates one seed and prints the result as JSON. It works only when built by package
// overlay; use "make sim" instead of running it directly.
package main

import (
	"encoding/json"
	"log"
	"os"
	"runtime/debug"
	"syscall"

	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/integration/sim/report"
	"github.com/holdfast/holdfast/integration/sim/world"
)

func main() {
	var opts world.Options
	pflag.Uint64Var(&opts.Seed, "seed", 1, "the seed")
	pflag.IntSliceVar(&opts.Omit, "omit", nil, "indexes of the steps to omit")
	pflag.StringVar(&opts.Dir, "dir", "", "an empty directory on tmpfs")
	timeline := pflag.String("timeline", "", "write the timeline to this file")
	plans := pflag.Uint64("plans", 0, "only print the plans of this many seeds")
	pflag.Parse()

	out := json.NewEncoder(os.Stdout)
	if *plans > 0 {
		for i := range *plans {
			must(out.Encode(world.Plan(opts.Seed + i)))
		}
		return
	}
	// The plan comes first, so that the driver can shrink a run that panics.
	must(out.Encode(world.Plan(opts.Seed)))
	if *timeline != "" {
		f, err := os.Create(*timeline) // unbuffered, for the same reason
		must(err)
		opts.Timeline = f
	}
	debug.SetGCPercent(400)
	syscall.Umask(0o022) // a node does extra work for each file that other users can read
	world.Run(opts, func(r report.Run) {
		must(out.Encode(r))
		os.Exit(0)
	})
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
