package importer_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/migrate/importer"
	"github.com/holdfast/holdfast/internal/node"
	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) {
	importer.StartNode = startNode
	// Raft never resolves the futures of entries that were pending when it shut down.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/holdfast/holdfast/raftfsm.(*Proposer).await"))
}

func startNode(t *testing.T, opts importer.NodeOptions) (importer.Listener, *importer.Importer) {
	t.Helper()
	var src config.Sources
	args := append([]string{"dir", testkit.MemoryDir(t), "bind", "127.0.0.1"}, opts.Directives...)
	for pair := range slices.Chunk(args, 2) {
		src.Flags = append(src.Flags, config.Setting{Name: pair[0], Value: pair[1]})
	}
	directives, err := config.Load(src)
	if err != nil {
		t.Fatal(err)
	}
	cfg := node.Config{
		Directives: directives, Clock: opts.Clock,
		Data: node.AnyPort(), Sentinel: node.Disabled(), Metrics: node.Disabled(),
	}
	if opts.Sentinel {
		cfg.Sentinel = node.AnyPort()
	}
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := n.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return n, n.Importer()
}
