package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/testkit"
)

// localConfig returns the configuration of a node on loopback, with a temporary data directory.
func localConfig(t *testing.T, directives ...string) *config.Config {
	t.Helper()
	args := append([]string{"dir", testkit.MemoryDir(t), "bind", "127.0.0.1"}, directives...)
	var src config.Sources
	for i := 0; i < len(args); i += 2 {
		src.Flags = append(src.Flags, config.Setting{Name: args[i], Value: args[i+1]})
	}
	c, err := config.Load(src)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// openReady returns a ready node that is closed when the test finishes.
func openReady(t *testing.T, cfg Config) *Instance {
	t.Helper()
	cfg.Extensions, cfg.Tune = onDisk, smallFiles
	i, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := i.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()
	if err := i.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return i
}

func listenTCP(t testing.TB, addr string) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// When WaitReady times out, its error explains why the node is not ready.
func TestWaitReadyReportsReason(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "node-id", "a", "peers", "a=127.0.0.1:1,b=127.0.0.1:2,c=127.0.0.1:3", "cluster-secret", "s")
	i, err := Open(Config{Extensions: onDisk, Tune: smallFiles, Directives: cfg, Data: Disabled(), Sentinel: Disabled(), Metrics: Disabled(), Raft: []net.Listener{listenTCP(t, "127.0.0.1:0")}})
	if err != nil {
		t.Fatal(err)
	}
	defer i.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := i.WaitReady(ctx); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, monitor.ErrNotReady) {
		t.Errorf("got %v", err)
	}
	if !i.AwaitsPeers(t.Context()) {
		t.Error("the first node of three is not waiting for the others")
	}
}

// A node that its running peers reject must not complete its startup, or a rollout of a bad
// configuration would continue with the next node.
func TestRejectedNodeDoesNotAwaitPeers(t *testing.T) {
	t.Parallel()
	running := single(t, "cluster-secret", "right")

	m := running.startJoiner("cluster-secret", "wrong")
	i := &Instance{node: m.node}
	if i.AwaitsPeers(t.Context()) {
		t.Error("the node is waiting for a peer that is running")
	}

	running.halt()
	if !i.AwaitsPeers(t.Context()) {
		t.Error("the node is not waiting for a peer that is stopped")
	}
}

// A node that has stopped refreshing its role fails the liveness check.
func TestStuckNodeIsNotAlive(t *testing.T) {
	n := unstarted(t)
	if err := n.status.Alive(time.Millisecond); !errors.Is(err, monitor.ErrStuck) {
		t.Errorf("got %v", err)
	}
	n.controller.Refresh(raftnode.View{})
	if err := n.status.Alive(soon); err != nil {
		t.Errorf("got %v", err)
	}
}

// Run opens a node and closes it when ctx is canceled or the node stops. It returns an error if the
// node failed to start or stopped unexpectedly.
func Run(ctx context.Context, cfg *config.Config, log *slog.Logger, version string) error {
	i, err := Open(Config{Extensions: onDisk, Tune: smallFiles, Directives: cfg, Log: log, Version: version})
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-i.Done():
	}
	return i.Close()
}

func TestOpenValidatesDirectives(t *testing.T) {
	if _, err := Open(Config{Extensions: onDisk, Tune: smallFiles, Directives: &config.Config{}}); err == nil || !strings.Contains(err.Error(), "election-timeout: ") {
		t.Errorf("Open() = %v, want an error about election-timeout", err)
	}
}
