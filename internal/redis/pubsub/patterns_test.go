package pubsub_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/redis/pubsub"
)

// These tests run under synctest, where matching takes no time and so does not refill the budget.

const sessionEvent = "__keyspace@0__:spring:session:expires:0123456789abcdef0123456789abcdef"

// subscribe returns a subscriber with n patterns, which it builds by substituting consecutive
// numbers into format.
func subscribe(hub *pubsub.Hub, format string, first, n int) *pubsub.Subscriber {
	s := hub.NewSubscriber(pubsub.Plain, nil)
	for i := range n {
		s.Subscribe(pubsub.ToPattern, fmt.Sprintf(format, first+i))
	}
	return s
}

// A subscriber with expensive patterns of any kind is closed early in a burst of messages. Other
// subscribers receive every message, even if they have many patterns.
func TestExpensivePatternsCostOnlyTheirSubscriber(t *testing.T) {
	for name, tc := range map[string]struct {
		format   string
		patterns int
	}{
		"many cheap patterns":    {"?%d", 50_000},
		"many matching patterns": {"[_%d]*", 10_000},
		"backtracking":           {"*" + strings.Repeat("?", 35) + "!%d", 100},
		"long class":             {"*[" + strings.Repeat("!", 4000) + "]%d", 1},
		"trailing stars":         {sessionEvent + strings.Repeat("*", 1<<20) + "%d", 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hub := pubsub.NewHub(pubsub.Limits{})
				bad, good := subscribe(hub, tc.format, 0, tc.patterns), subscribe(hub, "*:user%d:*", 0, 15)
				good.Subscribe(pubsub.ToPattern, "*:expires:*")
				const burst = 100
				for range burst {
					hub.Publish(sessionEvent, nil)
				}
				check(t, "expensive subscriber closed", bad.Exhausted(), true)
				check(t, "patterns left", hub.Len(pubsub.ToPattern), 16)
				check(t, "messages for the other subscriber", len(good.Take(nil)), burst)
			})
		})
	}
}

// Opening more connections does not multiply the budget. A subscriber with an ordinary pattern is
// unaffected when others exhaust the shared budget.
func TestSubscribersShareAMatchingBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := pubsub.NewHub(pubsub.Limits{})
		for i := range 1000 { // each subscriber's own budget would last for 20 messages
			subscribe(hub, "*["+strings.Repeat("!", 4000)+"]%d", i, 1)
		}
		good := hub.NewSubscriber(pubsub.Plain, nil)
		good.Subscribe(pubsub.ToPattern, "__keyspace@*__:*:expires:*")
		hub.Publish(sessionEvent, nil)
		hub.Publish(sessionEvent, nil)
		check(t, "patterns left", hub.Len(pubsub.ToPattern), 1)
		check(t, "messages for the ordinary subscriber", len(good.Take(nil)), 2)
	})
}

// Ordinary workloads stay within the budget: patterns with distinct prefixes, a shared pattern, a
// long channel name, and many wildcards at a moderate message rate.
func TestOrdinaryPatternsAreNeverClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := pubsub.NewHub(pubsub.Limits{})
		subscribe(hub, "user:%d:*", 0, 50_000)
		for range 1000 {
			subscribe(hub, "*:room%d", 0, 1)
		}
		for range 10_000 {
			check(t, "receivers in a burst", hub.Publish("user:7:login", nil), 1)
		}
		check(t, "receivers of a long name", hub.Publish(strings.Repeat("x", 8<<20)+":room0", nil), 1000)
		subscribe(hub, "*:user%d:*", 0, 1000)
		for range 200 {
			time.Sleep(10 * time.Millisecond) //nolint:forbidigo // advances the fake clock
			check(t, "receivers at 100 messages per second", hub.Publish("app:user7:login", nil), 1)
		}
	})
}

// No channel name can cause a subscriber with a few ordinary patterns to be closed or to miss a
// message, even while the shared budget is empty.
func TestPublishersCannotCloseOrdinarySubscribers(t *testing.T) {
	for _, filler := range []string{"x", ":create", "_", "7"} {
		for _, size := range []int{0, 200, 1 << 20} {
			synctest.Test(t, func(t *testing.T) {
				hub := pubsub.NewHub(pubsub.Limits{})
				for i := range 8 {
					subscribe(hub, "*["+strings.Repeat("!", 1<<16)+"]%d", i, 1)
				}
				hub.Publish(strings.Repeat("x", 200), nil) // empties the shared budget
				s := hub.NewSubscriber(pubsub.Plain, nil)
				for _, pattern := range []string{"*:created", "*__:expired", "*[0-9]:*:x", "*:end"} {
					s.Subscribe(pubsub.ToPattern, pattern)
				}
				channel := strings.Repeat(filler, size/len(filler)) + ":end"
				for range 3 {
					check(t, fmt.Sprintf("receivers of %d bytes of %q", size, filler),
						hub.Publish(channel, nil), 1)
				}
				check(t, "messages", len(s.Take(nil)), 3)
			})
		}
	}
}

func BenchmarkPublishToPatterns(b *testing.B) {
	for _, format := range []string{"user:%d:*", "*:user%d:*"} {
		b.Run(format, func(b *testing.B) {
			hub := pubsub.NewHub(pubsub.Limits{})
			for i := range 100 {
				subscribe(hub, format, i, 1)
			}
			for b.Loop() {
				hub.Publish(sessionEvent, nil)
			}
		})
	}
}
