package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// ConfigNode is a node started from a config file that the test can change between starts.
type ConfigNode struct {
	*testkit.Process
	Conf, Dir, Addr string
	Port            int
}

// Configure writes the config file: the given lines, followed by the port and directory settings.
func (n *ConfigNode) Configure(t *testing.T, lines ...string) {
	t.Helper()
	lines = append(lines, fmt.Sprintf("port %d\nsentinel-port 0\nmetrics-port 0\ndir %s\n", n.Port, n.Dir))
	if err := os.WriteFile(n.Conf, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
}

// NewConfigNode prepares a ConfigNode without starting it.
func NewConfigNode(t *testing.T) *ConfigNode {
	t.Helper()
	root, port := t.TempDir(), testkit.Ports(t)
	n := &ConfigNode{Conf: filepath.Join(root, "holdfast.conf"), Dir: filepath.Join(root, "data"), Addr: testkit.Loopback(port), Port: port}
	n.Process = testkit.NewProcess(t, testkit.Command{Name: "node", Path: testkit.Binary(t), Args: []string{n.Conf}, Dir: root})
	return n
}
