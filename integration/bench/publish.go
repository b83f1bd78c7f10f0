//go:build linux

package main

import (
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// The parameters of the PUBLISH workload.
const (
	publish            = "PUBLISH"
	channel            = "news"
	maxMessage         = 100 // bytes
	defaultSubscribers = 4
)

func buildPublish(b []byte, _, value string) []byte {
	return testkit.AppendCommand(b, publish, channel, value[:min(len(value), maxMessage)])
}

// subscribe starts n subscribers that run until h is closed. It returns a function that reports
// whether all of them are still subscribed.
func subscribe(h *host, addr string, n int) (check func() error) {
	for range n {
		c := testkit.MustDial(h, addr)
		c.MustDo(h, "SUBSCRIBE", channel)
		go func() { _ = c.WaitClosed(time.Hour) }() // discards all messages
	}
	return func() error {
		reply := testkit.MustDial(h, addr).MustDo(h, "PUBSUB", "NUMSUB", channel)
		return testkit.Check(reply.Elems[1].Int() >= int64(n), "a subscriber fell behind and was disconnected")
	}
}
