package raftnode_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/testkit"
)

// childEnv is the environment variable that makes the test binary run a childTask instead of the
// tests. The task runs in a separate process so that it can be stopped at any point.
const childEnv = "HOLDFAST_TEST_APART"

// childTask describes what a child process does with a data directory.
type childTask struct {
	ID, Dir, Bind, Store string
	Peers                []datadir.Peer
	Join                 []string
	Together             bool
	Key                  string // path of the encryption key file
	Rekey                bool   // encrypt the files with Key instead of running the node
	Leave                bool   // leave the cluster instead of running the node
	Discard              bool   // call Discard with Peers instead of running the node
	Recover              string // recover this cluster instead of running the node
	// Rounds is how many times to write entries and take a snapshot before exiting. If it is 0, the
	// node runs until it is killed.
	Rounds int
}

func (o *childTask) config() raftnode.Config {
	cfg := raftnode.Config{
		Log:    raftnode.LogConfig{Driver: logstore.Driver{}},
		NodeID: o.ID, Dir: o.Dir, Bind: o.Bind, Peers: o.Peers, Join: o.Join, Secret: "open sesame", Together: o.Together, Size: 2,
		ElectionTimeout:   2 * time.Second, // long, because the process is paused repeatedly
		EncryptionKeyFile: o.Key,
	}
	if o.Bind == "" {
		cfg.Bind = "127.0.0.1:0"
	}
	if len(o.Join) > 0 {
		cfg.Advertise = o.Bind
	}
	if o.Rounds > 0 {
		cfg.ElectionTimeout = testElection
	}
	cfg.Log.Store, cfg.Log.TrailingBytes = o.Store, 1
	return cfg
}

// runChild executes a JSON-encoded childTask and returns the exit code.
func runChild(text string) int {
	var o childTask
	err := json.Unmarshal([]byte(text), &o)
	m := member{id: o.ID, cfg: o.config()}
	switch {
	case err != nil:
	case o.Rekey:
		_, err = datadir.Rekey(dirOptions(m.cfg), "")
	case o.Leave:
		err = datadir.Leave(o.Dir)
	case o.Discard:
		err = datadir.Discard(o.Dir, o.Peers)
	case o.Recover != "":
		m.cfg.FSM = &machine{data: map[string]string{}}
		_, err = datadir.Recover(dirOptions(m.cfg), o.Recover)
	default:
		err = m.start()
		for i := 1; i <= o.Rounds && err == nil; i++ {
			err = m.round(i)
		}
		if err == nil && o.Rounds == 0 {
			<-m.ended
			err = m.result
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// progressFile records the last acknowledged round.
const progressFile = "progress"

// round writes enough entries for a snapshot to truncate the log and then takes a snapshot.
func (m *member) round(i int) error {
	for m.node.Confirm(context.Background()) != nil {
		pause(time.Millisecond)
	}
	var wg sync.WaitGroup
	for k := range 200 {
		wg.Go(func() { m.node.Apply(fmt.Appendf(nil, "%d=%d", k, i), time.Minute).Error() })
	}
	wg.Wait()
	if err := m.node.Apply(fmt.Appendf(nil, "round=%d", i), time.Minute).Error(); err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(m.cfg.Dir, progressFile), []byte(strconv.Itoa(i)), 0o600),
		m.node.Snapshot(context.Background()))
}

// steps lists the system calls that change the on-disk state seen after a restart. Files written
// with other system calls are captured when they are synced.
const steps = "mkdirat,renameat,unlinkat,pwrite64,ftruncate,fallocate,io_submit,fsync"

// crashStates runs a task in a child process, pausing it after each step to copy its data
// directory. The copies are the states that a kill could leave behind, including ones in which a
// new file is only half written. crashStates kills the process once done returns true, and returns
// when the process has exited.
func crashStates(t testing.TB, o childTask, done func() bool) (dirs []string) {
	t.Helper()
	if testkit.RaceEnabled {
		t.Skip("the race detector does not cover child processes")
	}
	testkit.Need(t, "strace")
	text, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "strace", "-D", "-f", "-qq", "-o", "/dev/null",
		"-e", "trace="+steps, "-e", "inject="+steps+":signal=SIGSTOP", os.Args[0])
	cmd.Env = append(os.Environ(), childEnv+"="+string(text))
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatalf("start strace: %v", err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // killed on purpose
	}()
	defer func() {
		_ = cmd.Process.Kill() // it may have exited
		<-ended
	}()
	root := testkit.MemoryDir(t)
	keep := func() string {
		dir := filepath.Join(root, strconv.Itoa(len(dirs)))
		copyDir(t, o.Dir, dir)
		dirs = append(dirs, dir)
		return dir
	}
	for last := scanDir(t, o.Dir); !done(); {
		select {
		case <-ended:
			keep()
			return dirs
		case <-time.After(200 * time.Microsecond):
		}
		if !stopped(cmd.Process.Pid) {
			continue
		}
		if now := scanDir(t, o.Dir); !maps.Equal(now, last) {
			keep()
			for _, name := range createdFiles(last, now) {
				halve(t, filepath.Join(keep(), name))
			}
			last = now
		}
		if err := cmd.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}
	return dirs
}

// stopped reports whether all threads of a process are stopped by a signal. Threads also stop
// briefly for strace at each system call; those stops are ruled out by checking that strace is
// idle.
func stopped(pid int) bool {
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
	for _, task := range tasks {
		if state := stateIn(task); state != "t" && state != "T" {
			return false
		}
	}
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty if the process has exited
	_, tracer, _ := strings.Cut(string(status), "TracerPid:")
	tracer, _, _ = strings.Cut(strings.TrimSpace(tracer), "\n")
	return len(tasks) > 1 && stateIn("/proc/"+tracer+"/stat") == "S"
}

// stateIn returns a thread's state letter, or "" if it has exited.
func stateIn(stat string) string {
	text, _ := os.ReadFile(stat) // empty if the thread has exited
	_, state, _ := strings.Cut(string(text), ") ")
	return state[:min(len(state), 1)]
}

func copyDir(t testing.TB, from, to string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", "--sparse=always", from, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// createdFiles returns the files that were created, rather than renamed, between two scans. It
// skips log segments, which start out as zeros.
func createdFiles(last, now map[string]string) (names []string) {
	finalName := strings.NewReplacer(".tmp", "", ".rewritten", "", ".replaced", "").Replace
	known := map[string]bool{}
	for name := range last {
		known[finalName(name)] = true
	}
	for name := range now {
		if !known[finalName(name)] && !strings.HasSuffix(name, ".wal") {
			names = append(names, name)
		}
	}
	return names
}

func halve(t testing.TB, path string) {
	t.Helper()
	info, err := os.Stat(path)
	if err == nil {
		err = os.Truncate(path, info.Size()/2)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// scanDir returns a fingerprint of each file under dir. For a bolt database, the meta pages serve
// as the fingerprint.
func scanDir(t testing.TB, dir string) map[string]string {
	t.Helper()
	seen := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		seen[path] = fmt.Sprint(info.Size(), info.ModTime())
		if strings.Contains(path, ".db") {
			f, err := os.Open(filepath.Join(dir, path))
			if err != nil {
				return err
			}
			defer f.Close()
			meta, err := io.ReadAll(io.LimitReader(f, 2*4096))
			seen[path] = string(meta)
			return err
		}
		return nil
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return seen
}
