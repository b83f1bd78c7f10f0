package store_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store"
)

// P7: Matching patterns has a bounded cost, and never misses a subscriber to stay within it.
func TestPatternCountsErrOnTheHighSide(t *testing.T) {
	long := strings.Repeat("x", 2*store.MaxTopicName)
	for _, c := range []struct {
		others           int
		pattern, channel string
		want             int64
	}{
		{1000, "z*", "zebra", 1},
		{1000, "z*", "yak", 0},
		{50_000, "z*", "zebra", 1},
		{0, long + "*", long + "y", 1},
	} {
		topics := []store.Topic{{Kind: store.TopicPattern, Name: store.TopicName(store.TopicPattern, []byte(c.pattern)), Subscribers: 1}}
		for i := range c.others {
			topics = append(topics, store.Topic{Kind: store.TopicPattern, Name: fmt.Appendf(nil, "other:%d:*", i), Subscribers: 1})
		}
		var m store.Meter
		if got := (*store.Subscriptions)(nil).With(7, topics).CountMatching(&m, []byte(c.channel)); got != c.want || m.Work() > 250_000 {
			t.Errorf("%.9s among %d: got %d for %d work units, want %d", c.pattern, c.others, got, m.Work(), c.want)
		}
	}
}
