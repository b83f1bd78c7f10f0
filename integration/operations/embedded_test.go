package operations_test

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast"
	"github.com/holdfast/holdfast/internal/sys/slab"
	"github.com/holdfast/holdfast/internal/testkit"
)

// mappedKB returns the size of the process's mappings that hold slabs or files in dir. Slab
// mappings are the ones for which huge pages are disabled, except for the stacks of C threads and
// the guard page before each of them.
func mappedKB(t *testing.T, dir string) (total int) {
	t.Helper()
	smaps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	var size int
	var inDir, guard, stack bool
	for line := range strings.Lines(string(smaps)) {
		switch words := strings.Fields(line); {
		case !strings.HasSuffix(words[0], ":"):
			inDir = strings.Contains(line, dir)
			guard, stack = words[1] == "---p", guard && size <= 64
		case words[0] == "Size:":
			size, _ = strconv.Atoi(words[1])
		case words[0] == "VmFlags:" && (inDir || strings.Contains(line, " nh") && !guard && !stack):
			total += size
		}
	}
	return total
}

// Closing an embedded node releases all of its mappings, without help from the garbage collector.
// The test does not run in parallel, because it inspects the whole process.
func TestClosedNodesLeakNoMappings(t *testing.T) {
	nodes := 4
	if testkit.Full() {
		nodes = 1000
	}
	dir := testkit.MemoryDir(t)
	before := mappedKB(t, dir)
	var closed []*holdfast.Node
	for i := range nodes {
		off := holdfast.Disabled()
		n, err := holdfast.Open(holdfast.Options{
			Directives: []string{"dir " + dir + "/data", "bind 127.0.0.1", "election-timeout 50ms"},
			Data:       off, Sentinel: off, Metrics: off,
		})
		if err != nil {
			t.Fatal(err)
		}
		useEmbedded(t, n)
		if offHeap, _ := slab.OffHeap(); offHeap == 0 {
			t.Error("the node has no slabs")
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		closed = append(closed, n)
		if offHeap, _ := slab.OffHeap(); offHeap != 0 || mappedKB(t, dir) != before {
			t.Fatalf("after %d nodes, %d bytes are in slabs, and mappings have grown from %d to %d KB", i+1, offHeap, before, mappedKB(t, dir))
		}
		if i%2 == 1 { // otherwise the next node restores the snapshot
			if err := os.RemoveAll(dir + "/data"); err != nil {
				t.Fatal(err)
			}
		}
		closed = closed[max(0, len(closed)-2):]
	}
	runtime.KeepAlive(closed)
}

// useEmbedded writes to several databases, flushes one of them, and takes a snapshot.
func useEmbedded(t *testing.T, n *holdfast.Node) {
	t.Helper()
	if err := n.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	conn, err := n.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := testkit.NewClient(conn, time.Minute)
	for _, command := range []string{"SET a 1 EX 100", "SELECT 1", "HSET b f 1", "FLUSHDB", "SADD c 1", "SAVE"} {
		c.MustDo(t, strings.Fields(command)...)
	}
}
