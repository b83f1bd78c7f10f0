//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/testkit"
)

// The properties of a network volume, which are those of a basic gp3 volume on AWS.
const (
	volumeBytes     = 12 << 30
	volumeLatency   = time.Millisecond
	volumeBandwidth = 125_000_000 // bytes per second
	volumeIOPS      = 3000
	volumeBurst     = 50 * time.Millisecond // how much unused capacity a volume saves up
	volumeQueue     = 32                    // concurrent requests
)

// volumeServer is the internal subcommand that runs serveVolume.
const volumeServer = "volume-server"

// imageName is the name of the file that holds a volume's contents.
const imageName = "image"

// mountVolume mounts a new network volume at dir until h is closed. The volume is an ext4 file
// system on a loop device, whose image is served through FUSE. It requires root and a sandbox.
func mountVolume(h *host, dir string) {
	image := filepath.Join(h.TempDir(), imageName)
	h.must(os.WriteFile(image, nil, 0o600))
	h.must(os.Truncate(image, volumeBytes))

	// Lazy initialization would write to the volume during the measurements.
	h.run("mkfs.ext4", "-q", "-T", "largefile", "-E", "lazy_itable_init=0,lazy_journal_init=0,nodiscard", image)

	slowImage := startVolumeServer(h, image)
	defer slowImage.Close()
	device := attachLoopDevice(h, slowImage)
	defer device.Close()

	h.must(unix.Mount(device.Name(), dir, "ext4", 0, ""))
	h.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

// startVolumeServer serves an image until h is closed, and opens the file that the server provides.
//
// The server has its own mount namespace. If it were the last process to leave a namespace in which
// the volume is mounted, the kernel would wait forever for the server to complete the unmount.
func startVolumeServer(h *host, image string) (served *os.File) {
	self, err := os.Executable()
	h.must(err)

	dir := h.TempDir()
	server := testkit.SandboxCommand(h.Context(), self, volumeServer, image, dir)
	server.Stderr = h.out
	h.must(server.Start())
	h.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})

	path := fmt.Sprintf("/proc/%d/root%s/%s", server.Process.Pid, dir, imageName)
	testkit.Eventually(h, stallTimeout, "the volume is served (requires root and FUSE)", func() error {
		served, err = os.OpenFile(path, os.O_RDWR, 0) //nolint:gosec // a temporary file
		return err
	})
	return served
}

// attachLoopDevice opens a new loop device for an image. The kernel releases the device once it is
// neither open nor mounted, so an interrupted benchmark leaves no device behind.
func attachLoopDevice(h *host, image *os.File) *os.File {
	control, err := os.Open("/dev/loop-control")
	h.must(err)
	defer control.Close()

	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	h.must(err)
	device, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", number), os.O_RDWR, 0)
	h.must(err)

	// Without direct I/O, the device would execute one request at a time.
	config := unix.LoopConfig{Fd: uint32(image.Fd())}
	config.Info.Flags = unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO
	h.must(unix.IoctlLoopConfigure(int(device.Fd()), &config))
	return device
}

// serveVolume mounts a file system at dir, whose only file is the image with the delays of a
// network volume. It runs until the process is killed.
func serveVolume(image, dir string) error {
	runtime.GOMAXPROCS(volumeQueue) // see sleepUntil

	file, err := os.OpenFile(image, os.O_RDWR, 0) //nolint:gosec // a temporary file
	if err != nil {
		return err
	}
	defer file.Close()

	root := &fs.Inode{}
	server, err := fs.Mount(dir, root, &fs.Options{
		AttrTimeout: new(time.Hour),
		MountOptions: fuse.MountOptions{
			DirectMount:       true,
			DisableXAttrs:     true,
			MaxWrite:          256 << 10,
			MaxBackground:     volumeQueue,
			ExtraCapabilities: fuse.CAP_ASYNC_DIO,
		},
		OnAdd: func(ctx context.Context) {
			root.AddChild(imageName, root.NewPersistentInode(ctx, &volume{image: file}, fs.StableAttr{}), true)
		},
	})
	if err != nil {
		return fmt.Errorf("mount a FUSE file system: %w", err)
	}

	server.Wait()
	return nil
}

// volume is a FUSE file with the timing of a network volume. Requests queue for the bandwidth and
// the IOPS, and then wait for a fixed latency concurrently.
type volume struct {
	fs.Inode
	image *os.File

	mu        sync.Mutex
	busyUntil time.Time // when the requests so far have left the queue
}

var _ interface {
	fs.NodeGetattrer
	fs.NodeOpener
	fs.NodeReader
	fs.NodeWriter
	fs.NodeFsyncer
} = (*volume)(nil)

// enqueue accounts for a request that arrives now, and returns the time at which it completes.
func (v *volume) enqueue(now time.Time, bytes int) time.Time {
	v.mu.Lock()
	defer v.mu.Unlock()

	cost := max(time.Duration(bytes)*time.Second/volumeBandwidth, time.Second/volumeIOPS)
	backlog := max(v.busyUntil.Sub(now), -volumeBurst) + cost
	v.busyUntil = now.Add(backlog)

	return now.Add(max(backlog, 0) + volumeLatency)
}

// Getattr implements fs.NodeGetattrer.
func (v *volume) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Size, out.Mode = volumeBytes, 0o600
	return fs.OK
}

// Open implements fs.NodeOpener. It bypasses the page cache, so that every request is delayed.
func (v *volume) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES, fs.OK
}

// Read implements fs.NodeReader.
func (v *volume) Read(_ context.Context, _ fs.FileHandle, p []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	done := v.enqueue(time.Now(), len(p))
	n, err := v.image.ReadAt(p, offset)
	sleepUntil(done)
	return fuse.ReadResultData(p[:n]), fs.ToErrno(err)
}

// Write implements fs.NodeWriter.
func (v *volume) Write(_ context.Context, _ fs.FileHandle, p []byte, offset int64) (uint32, syscall.Errno) {
	done := v.enqueue(time.Now(), len(p))
	n, err := v.image.WriteAt(p, offset)
	sleepUntil(done)
	return uint32(n), fs.ToErrno(err)
}

// Fsync implements fs.NodeFsyncer. It takes no time, because a network volume has no write cache.
func (v *volume) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return fs.OK }

// sleepUntil sleeps in a system call, because Go timers round short delays up to a millisecond. The
// caller may keep its processor meanwhile, so GOMAXPROCS must allow for all concurrent callers.
func sleepUntil(t time.Time) {
	const slack = 60 * time.Microsecond // by which the kernel usually oversleeps
	for left := time.Until(t); left > slack; left = time.Until(t) {
		interval := unix.NsecToTimespec(int64(left - slack))
		_ = unix.Nanosleep(&interval, nil) // fails if a signal interrupts it
	}
}
