//go:build linux

package durability_test

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1: strace shows that a majority of nodes write a SET to a log file and sync that file before the
// master replies.
func TestReplyComesAfterSyncOnMajority(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	for _, logStore := range []string{"wal", "boltdb"} {
		t.Run(logStore, func(t *testing.T) {
			t.Parallel()
			replyComesAfterSync(t, logStore)
		})
	}
}

func replyComesAfterSync(t *testing.T, logStore string) {
	t.Helper()
	c := testkit.NewCluster(t, testkit.ClusterOptions{OnDisk: true, Args: append(harness.StableFlags(), "--log-store", logStore)})
	var stops []func() []call
	for _, n := range c.Nodes {
		stops = append(stops, startTraced(t, n, "read,write,writev,pwrite64,pwritev,fsync,fdatasync,io_submit,io_getevents"))
	}
	at := c.WaitHealthy(2 * harness.Timeout)
	client := testkit.MustDial(t, c.Nodes[at].Addr())
	const sets = 20
	for i := range sets {
		client.MustDo(t, "SET", fmt.Sprintf("k%d", i), marker(i))
	}
	client.MustDo(t, "PING") // once this is answered, strace has recorded the last reply
	var calls [][]call
	for _, stop := range stops {
		calls = append(calls, stop())
	}
	for i := range sets {
		if err := syncedBeforeReply(c, calls, at, marker(i)); err != nil {
			t.Error(err)
		}
	}
}

func marker(i int) string { return fmt.Sprintf("durable-marker-%03d", i) }

// syncedBeforeReply returns an error unless a majority synced the marker before the master replied.
func syncedBeforeReply(c *testkit.Cluster, calls [][]call, master int, marker string) error {
	arrival, reply, ok := exchange(calls[master], marker)
	if !ok {
		return fmt.Errorf("%s: request or reply is missing from the master's trace", marker)
	}
	var synced, late []string
	for i, list := range calls {
		by, file, ok := syncedAt(list, c.Nodes[i].DataDir, marker)
		text := fmt.Sprintf("%s %s +%.1f ms", c.Nodes[i].ID, filepath.Base(file), (by-arrival)*1000)
		if ok && by > arrival && by <= reply {
			synced = append(synced, text)
		} else if ok {
			late = append(late, text)
		}
	}
	return testkit.Check(len(synced) > len(calls)/2, "%s: only %v had synced it when the reply was sent at +%.1f ms, %v later",
		marker, synced, (reply-arrival)*1000, late)
}

// exchange returns the times at which the command containing marker was read from a client
// connection and its reply was written, in seconds since the epoch.
func exchange(list []call, marker string) (arrival, reply float64, ok bool) {
	socket := ""
	for _, k := range list {
		switch {
		case socket == "" && k.name == "read" && strings.HasPrefix(k.target, "socket:") &&
			strings.Contains(k.rest, "SET") && strings.Contains(k.rest, marker):
			socket, arrival = k.fd, k.end
		case socket != "" && strings.HasPrefix(k.name, "write") && k.fd == socket && strings.Contains(k.rest, `"+OK\r\n`):
			return arrival, k.start, true
		}
	}
	return 0, 0, false
}

// syncedAt finds the first sync of a file under dir that follows a write of marker to that file.
func syncedAt(list []call, dir, marker string) (at float64, file string, ok bool) {
	written := map[string]float64{} // completion time of the write, by file
	for _, k := range list {
		if !strings.HasPrefix(k.target, dir) || k.failed {
			continue
		}
		switch k.name {
		case "write", "pwrite64", "writev", "pwritev":
			if _, before := written[k.target]; !before && strings.Contains(k.rest, marker) {
				written[k.target] = k.end
			}
		case "fsync", "fdatasync":
			if since, is := written[k.target]; is && k.start >= since {
				return k.end, k.target, true
			}
		}
	}
	return 0, "", false
}

// P1: a killed process may leave votes and entries that were written but not synced. After a
// restart, the node treats them as durable, so it must sync all files before reading them.
func TestFilesAreSyncedBeforeReadAfterCrash(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	for _, logStore := range []string{"wal", "boltdb"} {
		t.Run(logStore, func(t *testing.T) {
			t.Parallel()
			c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, OnDisk: true, Args: []string{"--log-store", logStore}})
			c.WaitMaster(harness.Timeout)
			n := c.Nodes[0]
			testkit.MustDial(t, n.Addr()).MustDo(t, "SET", "k", "v")
			n.Kill9()
			stop := startTraced(t, n, "pread64,fsync")
			c.WaitMaster(harness.Timeout)
			raft := filepath.Join(n.DataDir, "raft")
			synced, read := map[string]bool{}, map[string]bool{}
			for _, k := range stop() {
				switch {
				case k.failed || !strings.HasPrefix(k.target, raft):
				case k.name == "fsync":
					synced[k.target] = true
				case !synced[k.target] || !synced[filepath.Dir(k.target)]:
					t.Errorf("%s was read before it and its directory were synced", filepath.Base(k.target))
				default:
					read[filepath.Ext(k.target)] = true
				}
			}
			if !read[".db"] || read[".wal"] != (logStore == "wal") {
				t.Errorf("the trace shows reads of %v", read)
			}
		})
	}
}

// startTraced starts n under strace, which records the given system calls. The returned function
// kills the node and returns the calls in order of completion. Unlike attaching to a process, this
// misses no thread. The test must run in a Sandbox: a node is not dumpable, so strace can read its
// memory only as the root of its user namespace.
func startTraced(t testing.TB, n *testkit.Node, names string) (stop func() []call) {
	t.Helper()
	testkit.Need(t, "strace")
	dir := t.TempDir()
	wrapper, out := filepath.Join(dir, "traced"), filepath.Join(dir, "trace")
	harness.WriteExecutable(t, wrapper, fmt.Appendf(nil,
		"#!/bin/sh\nexec strace -D -f --seccomp-bpf -ttt -T -y -s 20000 -o '%s' -e trace=%s '%s' \"$@\"\n", out, names, testkit.Binary(t)))
	n.SetPath(wrapper)
	n.Start()
	return func() []call {
		n.Kill9()
		exited := regexp.MustCompile(fmt.Sprintf(`(?m)^%d +\S+ \+\+\+ killed`, n.Pid()))
		testkit.Eventually(t, harness.Timeout, "the trace is complete", func() error {
			text, err := os.ReadFile(out)
			return testkit.Check(exited.Match(text[max(0, len(text)-4096):]), "%d bytes, %v", len(text), err)
		})
		return readCalls(t, out)
	}
}

// call is a completed system call.
type call struct {
	name       string
	start, end float64 // seconds since the epoch
	fd, target string  // the descriptor, and the path or socket:[…] that it refers to
	rest       string  // remaining arguments and result
	failed     bool
}

var (
	completeCall = regexp.MustCompile(`^(\d+) +(\d+\.\d+) (\w+)\((\d+)<([^>]*)>(.*) = (-?\d+).*<(\d+\.\d+)>$`)
	unfinished   = regexp.MustCompile(`^(\d+) +(\d+\.\d+) (\w+)\((\d+)<([^>]*)>(.*)<unfinished \.\.\.>$`)
	resumed      = regexp.MustCompile(`^(\d+) +(\d+\.\d+) <\.\.\. (\w+) resumed>(.*) = (-?\d+).*<(\d+\.\d+)>$`)

	// Asynchronous I/O: submissions to a kernel queue, and their completions.
	aioSubmit     = regexp.MustCompile(`^(\d+) +(\d+\.\d+) io_submit\((\w+), 1, \[\{.*aio_lio_opcode=(\w+), aio_fildes=(\d+)<([^>]*)>(.*)`)
	aioPoll       = regexp.MustCompile(`^(\d+) +(\d+\.\d+) io_getevents\((\w+), `)
	aioCompletion = regexp.MustCompile(`^(\d+) +(\d+\.\d+) (io_getevents|<).*\[\{.* res=(-?\d+), .*\) = 1 <(\d+\.\d+)>$`)
)

// aioCalls maps each asynchronous I/O opcode to the equivalent system call.
var aioCalls = map[string]string{"IOCB_CMD_PWRITE": "pwrite64", "IOCB_CMD_FDSYNC": "fdatasync"}

// readCalls parses strace output.
func readCalls(t testing.TB, path string) []call {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var list []call
	started := map[string]call{} // unfinished calls by thread ID
	async := operations{inFlight: map[string]call{}, polling: map[string]string{}}
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		if k, ok := async.read(line); ok {
			list = append(list, k)
		} else if m := completeCall.FindStringSubmatch(line); m != nil {
			k := call{name: m[3], start: number(m[2]), fd: m[4], target: m[5], rest: m[6], failed: m[7][0] == '-'}
			k.end = k.start + number(m[8])
			list = append(list, k)
		} else if m := unfinished.FindStringSubmatch(line); m != nil {
			started[m[1]] = call{name: m[3], start: number(m[2]), fd: m[4], target: m[5], rest: m[6]}
		} else if m := resumed.FindStringSubmatch(line); m != nil {
			k, ok := started[m[1]]
			if !ok || k.name != m[3] {
				continue
			}
			k.rest += m[4]
			k.end, k.failed = k.start+number(m[6]), m[5][0] == '-'
			list = append(list, k)
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return list
}

// operations tracks asynchronous I/O that has not completed.
type operations struct {
	inFlight map[string]call   // by kernel queue; each queue runs one operation at a time
	polling  map[string]string // the queue that each thread is polling
}

// read parses one line. If the line completes an operation, read returns it as a call.
func (o *operations) read(line string) (call, bool) {
	if m := aioSubmit.FindStringSubmatch(line); m != nil {
		o.inFlight[m[3]] = call{name: aioCalls[m[4]], start: number(m[2]), fd: m[5], target: m[6], rest: m[7]}
		return call{}, false
	}
	if m := aioPoll.FindStringSubmatch(line); m != nil {
		o.polling[m[1]] = m[3]
	}
	m := aioCompletion.FindStringSubmatch(line)
	if m == nil {
		return call{}, false
	}
	queue := o.polling[m[1]]
	k, ok := o.inFlight[queue]
	delete(o.inFlight, queue)
	// The timestamp is the start of the call, so add its duration.
	if k.end = number(m[2]); m[3] != "<" {
		k.end += number(m[5])
	}
	k.failed = m[4][0] == '-'
	return k, ok
}

func number(text string) float64 {
	n, _ := strconv.ParseFloat(text, 64)
	return n
}

// The strace parser distinguishes a timely sync from a late one.
func TestStraceParser(t *testing.T) {
	t.Parallel()
	t.Run("system calls", func(t *testing.T) {
		checkTraceParser(t, []string{
			`11 100.000100 read(7<socket:[5]>, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$4\r\nmark\r\n", 4096) = 30 <0.000010>`,
			`12 100.000200 pwrite64(9</d/log.wal>, "..mark..", 8, 0) = 8 <0.000010>`,
			`12 100.000300 fdatasync(9</d/log.wal> <unfinished ...>`,
			`11 100.000310 fsync(10</d/other>) = 0 <0.000001>`,
			`12 100.001300 <... fdatasync resumed>) = 0 <0.001000>`,
			`11 100.002000 write(7<socket:[5]>, "+OK\r\n", 5) = 5 <0.000010>`,
		})
	})
	t.Run("asynchronous I/O", func(t *testing.T) {
		checkTraceParser(t, []string{
			`11 100.000100 read(7<socket:[5]>, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$4\r\nmark\r\n", 4096) = 30 <0.000010>`,
			`12 100.000200 io_submit(0x7f01, 1, [{aio_data=0, aio_rw_flags=RWF_NOWAIT, aio_lio_opcode=IOCB_CMD_PWRITE, aio_fildes=9</d/log.wal>, aio_buf="..mark..", aio_nbytes=8, aio_offset=0, aio_resfd=11<anon_inode:[eventfd]>}]) = 1 <0.000010>`,
			`13 100.000220 io_getevents(0x7f01, 1, 1, [{data=0, obj=0x17, res=8, res2=0}], NULL) = 1 <0.000030>`,
			`13 100.000300 io_submit(0x7f01, 1, [{aio_data=0, aio_lio_opcode=IOCB_CMD_FDSYNC, aio_fildes=9</d/log.wal>}] <unfinished ...>`,
			`11 100.000310 fsync(10</d/other>) = 0 <0.000001>`,
			`13 100.000320 <... io_submit resumed>)      = 1 <0.000020>`,
			`12 100.001300 io_getevents(0x7f01, 1, 1,  <unfinished ...>`,
			`12 100.001350 <... io_getevents resumed>[{data=0, obj=0x17, res=0, res2=0}], NULL) = 1 <0.000050>`,
			`11 100.002000 write(7<socket:[5]>, "+OK\r\n", 5) = 5 <0.000010>`,
		})
	})
}

func checkTraceParser(t *testing.T, lines []string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "trace")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	list := readCalls(t, path)
	if len(list) != 5 {
		t.Fatalf("%d calls read, want 5: %+v", len(list), list)
	}
	arrival, reply, ok := exchange(list, "mark")
	if !ok || arrival >= reply {
		t.Errorf("exchange from %v to %v, %v", arrival, reply, ok)
	}
	if at, file, ok := syncedAt(list, "/d", "mark"); !ok || file != "/d/log.wal" || at <= arrival || at > reply {
		t.Errorf("synced %s at %v, %v", file, at, ok)
	}
	if _, _, ok := syncedAt(list[:2], "/d", "mark"); ok {
		t.Error("a write without a sync counts as synced")
	}
	if _, _, ok := syncedAt(list, "/elsewhere", "mark"); ok {
		t.Error("a file in another directory counts as synced")
	}
}
