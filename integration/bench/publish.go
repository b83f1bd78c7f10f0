//go:build linux

package main

import (
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

const channel = "news"

func buildPublish(b []byte, _, value string) []byte {
	return testkit.AppendCommand(b, "PUBLISH", channel, value)
}

func parsePublish(args []string, usage io.Writer) (options, error) {
	o := options{
		cells: cells([]string{"PUBLISH"}, []int{50}, []int{1, 16}), systems: []string{everysec, holdfast},
		keys: 100, host: "127.0.0.1", warmup: 300 * time.Millisecond,
	}
	flags := flag.NewFlagSet("bench publish", flag.ContinueOnError)
	flags.SetOutput(usage)
	flags.DurationVar(&o.duration, "duration", time.Second, "duration of each measurement")
	flags.IntVar(&o.rounds, "rounds", 5, "number of measurements per system; the median is reported")
	flags.IntVar(&o.size, "size", 100, "message size in bytes")
	flags.IntVar(&o.subscribers, "subscribers", 4, "number of subscribers connected to the master")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 || o.rounds < 1 || o.duration <= 0 || o.size < 1 || o.subscribers < 0 {
		return o, fmt.Errorf("-rounds, -duration and -size must be positive, and no arguments are allowed")
	}
	return o, nil
}

// subscribe starts a subscriber that runs until h is closed.
func subscribe(h *host, addr string) {
	c := testkit.MustDial(h, addr)
	c.MustDo(h, "SUBSCRIBE", channel)
	go func() { _ = c.WaitClosed(time.Hour) }() // discards all messages
}

// runPublish compares PUBLISH performance in Redis and Holdfast.
func runPublish(opts options, out, progress io.Writer) error {
	all, err := measureRounds(opts, progress)
	if err != nil {
		return err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Median of %d rounds of %v; %d connections publish messages of %d bytes to %d subscribers.\n\n",
		opts.rounds, opts.duration, opts.cells[0].connections, opts.size, opts.subscribers)
	b.WriteString("| system | pipeline | messages/s | p50 ms | p99 ms | CPU s per 100,000 |\n|---|---:|---:|---:|---:|---:|\n")
	for _, c := range opts.cells {
		for _, name := range opts.systems {
			r, _ := median(all, name, c)
			fmt.Fprintf(&b, "| %s | %d | %.0f | %s | %s | %.2f |\n", name, c.pipeline, r.perSecond, millis(r.p50), millis(r.p99), r.cpu)
		}
	}
	_, err = io.WriteString(out, b.String())
	return err
}
