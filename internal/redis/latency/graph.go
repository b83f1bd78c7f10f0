package latency

import (
	"fmt"
	"strings"
	"time"
)

const (
	graphWidth = 80
	graphRows  = 4
	levels     = "_o#" // characters for a low, medium and full bar within a row
)

// Graph renders an event's samples as an ASCII bar chart, with the age of each sample below its
// bar. It returns "" if there are no samples.
func (e *Events) Graph(name string) string {
	samples, worst := e.History(name)
	if len(samples) == 0 {
		return ""
	}
	now := e.second()
	low, high := samples[0].Took, samples[0].Took
	for _, s := range samples {
		low, high = min(low, s.Took), max(high, s.Took)
	}
	var text strings.Builder
	fmt.Fprintf(&text, "%s - high %d ms, low %d ms (all time high %d ms)\n%s\n",
		name, high.Milliseconds(), low.Milliseconds(), worst.Milliseconds(), strings.Repeat("-", graphWidth))
	for from := 0; from < len(samples); from += graphWidth {
		if from > 0 {
			text.WriteByte('\n')
		}
		drawChart(&text, samples[from:min(from+graphWidth, len(samples))], now, low, high)
	}
	return text.String()
}

// drawChart writes a chart of up to graphWidth samples.
func drawChart(text *strings.Builder, samples []Sample, now int64, low, high time.Duration) {
	const steps = graphRows * len(levels)
	heights, ages, longest := make([]int, len(samples)), make([]string, len(samples)), 0
	for i, s := range samples {
		if high > low {
			heights[i] = min(int(float64(s.Took.Milliseconds()-low.Milliseconds())/float64(max(high.Milliseconds()-low.Milliseconds(), 1))*float64(steps)), steps-1)
		}
		ages[i] = age(now - s.Second)
		longest = max(longest, len(ages[i]))
	}
	for row := graphRows - 1; row >= 0; row-- {
		writeRow(text, len(samples), func(i int) byte {
			switch above := heights[i] - row*len(levels); {
			case above < 0:
				return ' '
			case above < len(levels):
				return levels[above]
			}
			return '|'
		})
	}
	text.WriteByte('\n')
	for at := range longest {
		writeRow(text, len(samples), func(i int) byte {
			if at < len(ages[i]) {
				return ages[i][at]
			}
			return ' '
		})
	}
}

func writeRow(text *strings.Builder, width int, letter func(i int) byte) {
	for i := range width {
		text.WriteByte(letter(i))
	}
	text.WriteByte('\n')
}

// age formats a number of seconds in the largest unit that fits, such as "5m" or "2h".
func age(seconds int64) string {
	const minute, hour, day = 60, 60 * 60, 24 * 60 * 60
	switch {
	case seconds < minute:
		return fmt.Sprintf("%ds", seconds)
	case seconds < hour:
		return fmt.Sprintf("%dm", seconds/minute)
	case seconds < day:
		return fmt.Sprintf("%dh", seconds/hour)
	}
	return fmt.Sprintf("%dd", seconds/day)
}
