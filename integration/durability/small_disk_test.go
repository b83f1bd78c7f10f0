//go:build linux

package durability_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1: a node on a 256 MiB disk keeps accepting writes while the same 16 MiB of values is
// overwritten eight times, because it truncates its log in time. The data survives a kill.
func TestSmallVolumeKeepsAcceptingWrites(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	const (
		volume = 256 << 20
		size   = 128 << 10
		keys   = 128
		writes = volume / size / 2
	)
	c := testkit.NewCluster(t, testkit.ClusterOptions{Size: 1})
	n := c.Nodes[0]
	testkit.Mount(t, n.DataDir, volume)
	n.Start()
	m := harness.DialMaster(t, c)
	value := strings.Repeat("x", size)
	for i := range writes {
		m.MustDo(t, "SET", fmt.Sprintf("key:%d", i%keys), value)
	}
	m.MustDo(t, "SET", "last", "value")
	n.Kill9()
	n.Start()
	if got := harness.DialMaster(t, c).MustDo(t, "GET", "last"); string(got.Text) != "value" {
		t.Errorf("value after restart = %v", got)
	}
	harness.DialMaster(t, c).MustDo(t, "SET", "last", "another")
}
