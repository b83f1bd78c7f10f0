package importer

import (
	"net"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// soon is a generous timeout for anything that takes milliseconds on an idle machine.
const soon = 20 * time.Second

// NodeOptions configures the single-node cluster of a test.
type NodeOptions struct {
	Directives []string // pairs of name and value
	Sentinel   bool     // open the Sentinel port
	Clock      clock.Clock
}

// Listener is the part of a running node that the tests use besides its Importer.
type Listener interface {
	DataAddr() net.Addr
	SentinelAddr() net.Addr
}

// StartNode starts a node that runs until the test ends. It is set by the external test package,
// which can import package node without creating a cycle.
var StartNode func(t *testing.T, opts NodeOptions) (Listener, *Importer)

type testNode struct {
	Listener
	importer *Importer
}

func startNode(t *testing.T, opts NodeOptions) *testNode {
	t.Helper()
	l, m := StartNode(t, opts)
	return &testNode{l, m}
}

func listenTCP(t testing.TB) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}
