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

// channel is where PUBLISH sends messages, and where the subscribers listen.
const channel = "news"

func buildPublish(b []byte, _, value string) []byte {
	return testkit.AppendCommand(b, "PUBLISH", channel, value)
}

// parsePublish reads the command line after the word publish.
func parsePublish(args []string, usage io.Writer) (options, error) {
	o := options{
		cells: cells([]string{"PUBLISH"}, []int{50}, []int{1, 16}), systems: []string{everysec, holdfast},
		keys: 100, host: "127.0.0.1", warmup: 300 * time.Millisecond,
	}
	flags := flag.NewFlagSet("bench publish", flag.ContinueOnError)
	flags.SetOutput(usage)
	flags.DurationVar(&o.duration, "duration", time.Second, "length of each measurement")
	flags.IntVar(&o.rounds, "rounds", 5, "how often both systems are measured in turn; the median is shown")
	flags.IntVar(&o.size, "size", 100, "bytes in a message")
	flags.IntVar(&o.subscribers, "subscribers", 4, "connections on the master that get every message")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 || o.rounds < 1 || o.duration <= 0 || o.size < 1 || o.subscribers < 0 {
		return o, fmt.Errorf("-rounds, -duration and -size must be above 0, and nothing else is known")
	}
	return o, nil
}

// hear subscribes a connection, which reads until the host closes it.
func hear(h *host, addr string) {
	c := testkit.MustDial(h, addr)
	c.MustDo(h, "SUBSCRIBE", channel)
	go func() { _ = c.Closed(time.Hour) }() // it drops all that arrives
}

// runPublish compares PUBLISH of Redis with that of Holdfast.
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
