package cluster_test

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

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/testkit"
)

// apartEnv has this test program do something else than its tests: what an order says, as
// a process of its own that can be stopped at any moment.
const apartEnv = "HOLDFAST_TEST_APART"

// order is what such a process does with a data directory.
type order struct {
	ID, Dir, Bind, Store string
	Peers                []cluster.Peer
	Join                 []string
	Together             bool
	Key                  string // file of the key
	Rekey                bool   // encrypt the files with it, instead of running the node
	Leave                bool   // leave the cluster, instead of running the node
	Recover              string // the cluster to recover, instead of running the node
	Rounds               int    // of writes and a snapshot, after which the process ends; 0 to run until it is killed
}

func (o *order) config() cluster.Config {
	cfg := cluster.Config{
		NodeID: o.ID, Dir: o.Dir, Bind: o.Bind, Peers: o.Peers, Join: o.Join, Secret: "open sesame", Together: o.Together,
		ElectionTimeout:   2 * time.Second, // it is stopped again and again
		EncryptionKeyFile: o.Key,
	}
	if len(o.Join) > 0 {
		cfg.Announce = o.Bind
	}
	if o.Rounds > 0 {
		cfg.ElectionTimeout = testElection
	}
	cfg.Log.Store, cfg.Log.TrailingBytes = o.Store, 1
	return cfg
}

// apart carries an order out and returns the exit code.
func apart(text string) int {
	var o order
	err := json.Unmarshal([]byte(text), &o)
	m := member{id: o.ID, cfg: o.config()}
	switch {
	case err != nil:
	case o.Rekey:
		_, err = datadir.Rekey(dirOptions(m.cfg), "")
	case o.Leave:
		err = datadir.Leave(o.Dir)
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

// progressFile says which round was acknowledged last.
const progressFile = "progress"

// round writes so much that a snapshot cuts the log, and makes one.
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

// steps are system calls that change what the next process finds. A file that is written
// by others is whole when it is synced.
const steps = "mkdirat,renameat,unlinkat,pwrite64,ftruncate,fallocate,io_submit,fsync"

// states has a process of its own carry an order out. It stops it behind each step, and
// copies the data directory: what a node would find that was killed there. A write that
// makes a file is also shown half done. It returns when the process has ended, or kills
// it when done is true.
func states(t testing.TB, o order, done func() bool) (dirs []string) {
	t.Helper()
	if testkit.UnderRace {
		t.Skip("the race detector sees nothing of other processes; make test runs this without it")
	}
	text, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "strace", "-D", "-f", "-qq", "-o", "/dev/null",
		"-e", "trace="+steps, "-e", "inject="+steps+":signal=SIGSTOP", os.Args[0])
	cmd.Env = append(os.Environ(), apartEnv+"="+string(text))
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatalf("strace must be installed: %v", err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // it is killed
	}()
	defer func() {
		_ = cmd.Process.Kill() // it may have ended
		<-ended
	}()
	root := testkit.MemoryDir(t)
	keep := func() string {
		dir := filepath.Join(root, strconv.Itoa(len(dirs)))
		copyDir(t, o.Dir, dir)
		dirs = append(dirs, dir)
		return dir
	}
	for last := look(t, o.Dir); !done(); {
		select {
		case <-ended:
			keep()
			return dirs
		case <-time.After(200 * time.Microsecond):
		}
		if !stopped(cmd.Process.Pid) {
			continue
		}
		if now := look(t, o.Dir); !maps.Equal(now, last) {
			keep()
			for _, name := range written(last, now) {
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

// stopped reports whether all threads of a process are, until they get a signal. At each system call
// they also stop for strace, which then lets them go on: it is not asleep meanwhile.
func stopped(pid int) bool {
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is right
	for _, task := range tasks {
		if state := stateIn(task); state != "t" && state != "T" {
			return false
		}
	}
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // none of a process that has ended
	_, tracer, _ := strings.Cut(string(status), "TracerPid:")
	tracer, _, _ = strings.Cut(strings.TrimSpace(tracer), "\n")
	return len(tasks) > 1 && stateIn("/proc/"+tracer+"/stat") == "S"
}

// stateIn is the letter for the state of a thread, "" if it has ended.
func stateIn(stat string) string {
	text, _ := os.ReadFile(stat) // none then
	_, state, _ := strings.Cut(string(text), ") ")
	return state[:min(len(state), 1)]
}

func copyDir(t testing.TB, from, to string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", "--sparse=always", from, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// written are the files that were made since the last look, not renamed. Those of the log
// are all zeros then.
func written(last, now map[string]string) (names []string) {
	whole := strings.NewReplacer(".tmp", "", ".rewritten", "", ".replaced", "").Replace
	known := map[string]bool{}
	for name := range last {
		known[whole(name)] = true
	}
	for name := range now {
		if !known[whole(name)] && !strings.HasSuffix(name, ".wal") {
			names = append(names, name)
		}
	}
	return names
}

// halve cuts off the second half of a file.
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

// look is what there is to see of the files below dir. Of a database it is the pages that
// say which others count.
func look(t testing.TB, dir string) map[string]string {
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
