//go:build linux

package kernel

import (
	"bytes"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Disk is a file system with a volatile cache. The real files below Root play the part of the
// cache, so reads, renames and memory mappings need no simulation. The Disk records separately what
// has been synced, and rebuilds the files from that record when it loses power.
//
// Faults add to the exported counters and later subtract from them, so that they can overlap.
type Disk struct {
	Root string
	// Latency returns the duration of a sync on a healthy disk.
	Latency func() time.Duration
	// OnSync, if not nil, is called when a sync of the given file or directory starts.
	OnSync func(path string)

	Delay  time.Duration // added to each sync
	Hangs  int           // while positive, writes and syncs block
	Errors int           // while positive, writes and syncs fail with EIO
	Filled int64         // bytes taken by another program; at Capacity, files cannot grow

	inodes map[uint64]*inode // by the real inode number, which tmpfs never reuses
}

// Capacity is the size of a Disk in bytes. Only Disk.Filled counts against it.
const Capacity = 16 << 30

// NewDisk creates an empty disk at root, which must be an absolute path on tmpfs.
func (k *Kernel) NewDisk(root string, latency func() time.Duration) (*Disk, error) {
	d := &Disk{Root: root, Latency: latency}
	k.disks = append(k.disks, d)
	return d, d.Wipe()
}

// Wipe replaces the disk with an empty one. No process may have files open on it.
func (d *Disk) Wipe() error {
	d.inodes = map[uint64]*inode{}
	if err := os.RemoveAll(d.Root); err != nil {
		return err
	}
	return os.Mkdir(d.Root, 0o700)
}

// ready blocks while the disk hangs, and then returns the error of a failing disk.
func (d *Disk) ready() error {
	for d.Hangs > 0 {
		time.Sleep(20 * time.Millisecond)
	}
	if d.Errors > 0 {
		return syscall.EIO
	}
	return nil
}

func (k *Kernel) diskOf(path string) *Disk {
	if k.Current() == nil {
		return nil
	}
	for _, d := range k.disks {
		if strings.HasPrefix(path+"/", d.Root+"/") {
			return d
		}
	}
	return nil
}

// openFile is a descriptor for a file or directory on a Disk.
type openFile struct {
	*inode
	disk  *Disk
	owner *Process
	path  string // at the time it was opened
}

// file returns nil unless fd refers to a Disk.
func (k *Kernel) file(fd int) *openFile {
	if k.Current() == nil {
		return nil
	}
	return k.files[fd]
}

// closeFiles releases the locks and contents of the files that p has open. The descriptors stay
// allocated, because a finalizer may still close them.
func (k *Kernel) closeFiles(p *Process) {
	for fd, f := range k.files {
		if f.owner == p {
			_ = unix.Flock(fd, unix.LOCK_UN) // a memory mapping would keep the lock
			_ = unix.Dup3(unix.Stdin, fd, unix.O_CLOEXEC)
			delete(k.files, fd)
		}
	}
}

// The remaining functions implement the hooks in package syscall. Package unix bypasses the hooks.

func (k *Kernel) open(path string, flags int, perm uint32) (int, error) {
	fd, err := unix.Open(path, flags&^unix.O_DIRECT, perm)
	k.close(fd) // in case a finalizer closed the previous file with this descriptor
	d := k.diskOf(path)
	if err != nil || d == nil {
		return fd, err
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return -1, err
	}
	f := &openFile{d.inode(&st), d, k.Current(), path}
	if flags&unix.O_TRUNC != 0 {
		f.record(change{})
	}
	k.files[fd] = f
	return fd, nil
}

func (k *Kernel) close(fd int) {
	if k.file(fd) != nil {
		delete(k.files, fd)
	}
}

func (k *Kernel) write(fd int, p []byte, offset int64) (err error) {
	f := k.file(fd)
	if f == nil || len(p) == 0 {
		return nil
	}
	if offset < 0 {
		if offset, err = unix.Seek(fd, 0, io.SeekCurrent); err != nil {
			return err
		}
	}
	return f.modify(change{offset, bytes.Clone(p)})
}

func (k *Kernel) truncate(fd int, size int64) error {
	if f := k.file(fd); f != nil {
		return f.modify(change{offset: size})
	}
	return nil
}

func (f *openFile) modify(c change) error {
	if err := f.disk.ready(); err != nil {
		return err
	}
	if f.disk.Filled >= Capacity && c.end() > f.size {
		return syscall.ENOSPC
	}
	f.record(c)
	return nil
}

// sync makes durable the changes to a file that preceded the call, or the entries of a directory.
func (k *Kernel) sync(fd int) error {
	f := k.file(fd)
	if f == nil {
		return nil
	}
	d, covered := f.disk, f.synced+len(f.pending)
	if d.OnSync != nil {
		d.OnSync(f.path)
	}
	time.Sleep(d.Latency() + d.Delay)
	if err := d.ready(); err != nil {
		return err
	}
	if f.isDir {
		var err error
		f.entries, err = d.list(fd)
		return err
	}
	f.commit(covered)
	return nil
}

func (k *Kernel) statfs(path string, st *syscall.Statfs_t) error {
	const block = 4096
	var filled int64
	if d := k.diskOf(path); d != nil {
		filled = min(d.Filled, Capacity)
	}
	*st = syscall.Statfs_t{Bsize: block, Blocks: Capacity / block, Bavail: uint64(Capacity-filled) / block}
	return unix.Access(path, unix.F_OK)
}
