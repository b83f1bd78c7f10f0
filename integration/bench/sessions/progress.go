package sessions

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// progress prints a status line every second.
type progress struct {
	out    io.Writer
	live   bool
	events int // number of events already printed
	before counts
	length int // length of the line currently on the terminal
}

// showProgress prints a status line every second until ctx is done.
func showProgress(ctx context.Context, col *collector, o Options) {
	p := &progress{out: o.Progress, live: o.Live}
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			p.show(col, testkit.Now())
		case <-ctx.Done():
			p.show(col, testkit.Now())
			if p.live {
				fmt.Fprintln(p.out)
			}
			return
		}
	}
}

// show prints the events since the previous call, one per line, followed by a status line. On a
// terminal, the status line overwrites the previous one.
func (p *progress) show(col *collector, now time.Duration) {
	col.mu.Lock()
	events := col.mu.events[p.events:]
	p.events = len(col.mu.events)
	n := col.countLocked()
	since := n.finished() - p.before.finished()
	due := min(int(float64(col.rate)*(now-col.start).Seconds()), col.total)
	line := fmt.Sprintf("%5.0f s  %5d/s  reads p99 %s max %s  writes p99 %s max %s ms  retries %d  in doubt %d  failed %d  behind %d",
		(now - col.start).Seconds(), since,
		quantile(col.mu.recent[read], 99), quantile(col.mu.recent[read], 100),
		quantile(col.mu.recent[write], 99), quantile(col.mu.recent[write], 100),
		n.retries-p.before.retries, n.unknown-p.before.unknown, n.failed-p.before.failed, max(due-n.finished(), 0))
	for _, h := range col.mu.recent {
		h.Reset()
	}
	p.before = n
	var b strings.Builder
	for _, e := range events {
		p.line(&b, fmt.Sprintf("%7.1f s  %s", (e.at-col.start).Seconds(), e.name))
		if p.live {
			b.WriteByte('\n')
		}
	}
	col.mu.Unlock()
	p.line(&b, line)
	_, _ = io.WriteString(p.out, b.String())
}

// line appends text to b. On a terminal, the text overwrites the current line; otherwise it is
// followed by a newline.
func (p *progress) line(b *strings.Builder, text string) {
	if !p.live {
		b.WriteString(text + "\n")
		return
	}
	fmt.Fprintf(b, "\r%-*s", p.length, text)
	p.length = len(text)
}
