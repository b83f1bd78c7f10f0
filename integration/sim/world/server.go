//go:build linux

package world

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/integration/sim/kernel"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/node"
	"github.com/holdfast/holdfast/internal/node/full"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// The default ports.
const (
	dataPort     = 6379
	raftPort     = 16379
	sentinelPort = 26379
)

const (
	restartDelay = time.Second      // after a node has exited with an error
	stopTimeout  = 30 * time.Second // between SIGTERM and SIGKILL
)

// server is a host that runs a node under a supervisor such as systemd.
type server struct {
	verify.Node
	cluster    *cluster
	host       *kernel.Host
	disk       *kernel.Disk
	directives []string // in addition to the cluster's
	oldRelease bool     // of the installed binary
	configFile string   // "" until install is called
	files      revision // the content of configFile

	losingPower bool // the simulator is rewriting the disk's files, so they must not be read

	// While these are set, applying an entry or loading a snapshot does not finish.
	slowApply, slowRestore bool
	failure                error // why the node last exited by itself; nil after a wipe

	life   *life // nil while the node is not running
	holds  int   // the node is kept down while this is positive
	pauses int   // the node is kept paused while this is positive
	// mayFail is positive while the node may legitimately exit with an error.
	mayFail int
	// silentSince is when the node last stopped running or was paused.
	silentSince time.Duration
}

// life is one execution of the node's process.
type life struct {
	*kernel.Process
	node      *node.Instance // nil during startup
	terminate chan struct{}  // closed to send SIGTERM
}

func (s *server) addr(port uint16) string { return netip.AddrPortFrom(s.host.Addr, port).String() }

func (s *server) dataDir() string { return filepath.Join(s.disk.Root, "data") }

// silent reports whether the node is down or paused.
func (s *server) silent() bool { return s.life == nil || s.pauses > 0 }

// writable reports whether the node is running and considers itself the master.
func (s *server) writable() bool {
	return !s.silent() && s.life.node != nil && s.life.node.State().Writable
}

// applied returns the node's applied index, or 0 if it is down or paused.
func (s *server) applied() uint64 {
	if s.silent() || s.life.node == nil {
		return 0
	}
	return s.life.node.State().Applied
}

func (s *server) failedWith(cause error) bool { return errors.Is(s.failure, cause) }

func (s *server) checkFailure(cause error) error {
	return expect(s.failedWith(cause), fmt.Sprint("its last error is ", s.failure))
}

func (s *server) noteSilence() {
	if !s.silent() {
		s.silentSince = clock.Mono()
	}
}

// config parses the node's configuration.
func (s *server) config() *config.Config {
	lines := append(s.cluster.directives(), "node-id "+s.ID, "dir "+s.dataDir())
	c, err := config.Load(config.Sources{File: s.configFile, Lines: append(lines, s.directives...), ReadFile: os.ReadFile})
	s.cluster.must(err)
	return c
}

func (s *server) logger() *slog.Logger {
	return slog.New(logHandler{recorder: s.cluster.recorder, node: s.ID, observe: s.observe})
}

// start starts the node, unless it is running or held down.
func (s *server) start() {
	if s.life != nil || s.holds > 0 {
		return
	}
	if c := s.cluster; c.wrongTime && !c.plan.wrongClocks && c.needsWallClocks() {
		c.correctClocks()
	}
	l, exited := &life{terminate: make(chan struct{})}, make(chan error, 1)
	s.life = l
	l.Process = s.host.Start(func() { exited <- s.serve(l) })
	s.cluster.oldReleases[l.Process] = s.oldRelease
	if s.pauses > 0 {
		l.Pause()
	}
	s.cluster.Event(s.ID, "process started")
	go func() {
		select {
		case <-l.Done():
		case err := <-exited:
			s.exited(l, err)
		}
	}()
}

// serve is the main function of the node's process.
func (s *server) serve(l *life) error {
	p := s.cluster.plan
	n, err := full.Open(node.Config{
		Directives: s.config(), Metrics: node.Disabled(), Log: s.logger(), Version: "simulated", Clock: s.host.Clock,
		Tune: func(c *raftnode.Config) {
			c.Log.SnapshotBytes, c.Log.TrailingBytes, c.Log.SegmentBytes = p.snapshotBytes, p.trailingBytes, p.segmentBytes
			c.FSM = slowFSM{c.FSM, s}
		},
	})
	if err != nil {
		return err
	}
	l.node = n
	select {
	case <-l.terminate:
	case <-n.Done():
	}
	return n.Close()
}

// slowFSM stands in for a large dataset, because computation takes no simulated time.
type slowFSM struct {
	raft.FSM
	server *server
}

func (f slowFSM) Apply(e *raft.Log) any {
	sleepWhile(&f.server.slowApply)
	return f.FSM.Apply(e)
}

func (f slowFSM) Restore(snapshot io.ReadCloser) error {
	sleepWhile(&f.server.slowRestore)
	return f.FSM.Restore(snapshot)
}

func sleepWhile(condition *bool) {
	for *condition {
		time.Sleep(100 * time.Millisecond)
	}
}

// exited handles a process that has ended by itself.
func (s *server) exited(l *life, err error) {
	if s.life != l {
		return
	}
	s.kill()
	s.failure = err
	s.cluster.record(s.ID, "process exited", fmt.Sprint(": ", err))
	if err == nil {
		return
	}
	if removed := errors.Is(err, roster.ErrRemoved) && s.cluster.surplus; !removed && s.mayFail == 0 {
		s.cluster.Violation("crash", fmt.Sprintf("%s exited: %v", s.ID, err))
	}
	s.cluster.Count("path: node exited with an error")
	time.Sleep(restartDelay)
	s.start()
}

func (s *server) kill() {
	if s.life != nil {
		s.noteSilence()
		s.life.Kill()
		s.life = nil
	}
}

// crash kills the node and keeps it down until release is called.
func (s *server) crash() {
	s.holds++
	s.kill()
}

// stop is like crash, but lets the node shut down gracefully first. It reports whether it did.
func (s *server) stop() bool {
	s.holds++
	l := s.life
	if l == nil {
		return true
	}
	if s.holds == 1 {
		close(l.terminate)
	}
	select {
	case <-l.Done():
		return true
	case <-time.After(stopTimeout):
		s.kill()
		return false
	}
}

// losePower is like crash, but the host goes silent and its disk loses unsynced writes.
func (s *server) losePower(survival float64) {
	s.host.PowerOff()
	s.crash()

	s.losingPower = true
	lost, err := s.disk.LosePower(survival)
	s.losingPower = false

	s.cluster.must(err)
	if lost > 0 {
		s.cluster.Count("path: unsynced writes lost or torn")
	}
}

// release undoes crash, stop or losePower.
func (s *server) release() {
	s.holds--
	s.start()
}

func (s *server) pause() {
	s.noteSilence()
	if s.pauses++; s.life != nil {
		s.life.Pause()
	}
}

func (s *server) resume() {
	if s.pauses--; s.pauses == 0 && s.life != nil {
		s.life.Resume()
	}
}
