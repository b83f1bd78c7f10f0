package testkit

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Disk is a small file system mounted in a Sandbox.
type Disk struct {
	tb   testing.TB
	dir  string
	fill string // path of the filler file
	Kind string // file system type
}

// Mount creates a file system of the given size and mounts it at dir for the duration of the test,
// creating dir if necessary. It uses a loop-mounted ext4 image if possible and falls back to tmpfs.
func Mount(tb testing.TB, dir string, bytes int64) *Disk {
	tb.Helper()
	needSandbox(tb)
	d := &Disk{tb: tb, dir: dir, fill: filepath.Join(dir, "fill"), Kind: "ext4"}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		tb.Fatal(err)
	}
	if err := d.mountImage(filepath.Join(tb.TempDir(), "image"), bytes); err != nil {
		tb.Logf("ext4 unavailable, using tmpfs: %v", err)
		d.Kind = "tmpfs"
		if err := unix.Mount("disk", dir, "tmpfs", 0, "size="+itoa(bytes)); err != nil {
			tb.Fatalf("mount tmpfs: %v", err)
		}
	}
	tb.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			tb.Errorf("unmount %s: %v", dir, err)
		}
	})
	return d
}

// mountImage mounts an ext4 image backed by a sparse file. The loop device is released on unmount,
// which happens at the latest when the sandbox's last process exits.
func (d *Disk) mountImage(image string, bytes int64) error {
	if os.Geteuid() != 0 {
		return os.ErrPermission
	}
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		return err
	}
	if err := os.Truncate(image, bytes); err != nil {
		return err
	}
	// Reserve no blocks for root and use a small journal, so that nearly all space is usable.
	if err := run("mkfs.ext4", "-q", "-m", "0", "-J", "size=4", image); err != nil {
		return err
	}
	if err := run("mount", "-o", "loop", image, d.dir); err != nil {
		return err
	}
	return os.Remove(filepath.Join(d.dir, "lost+found"))
}

// Free returns the free space in bytes.
func (d *Disk) Free() int64 {
	d.tb.Helper()
	var st unix.Statfs_t
	if err := unix.Statfs(d.dir, &st); err != nil {
		d.tb.Fatal(err)
	}
	return int64(st.Bavail) * st.Bsize
}

// SetFree grows or shrinks the filler file to leave the given number of bytes free.
func (d *Disk) SetFree(bytes int64) {
	d.tb.Helper()
	if err := d.setFree(bytes); err != nil {
		d.tb.Fatalf("set free space to %d bytes: %v", bytes, err)
	}
}

func (d *Disk) setFree(bytes int64) (err error) {
	const owner = 0o600
	f, err := os.OpenFile(d.fill, os.O_CREATE|os.O_RDWR, owner)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	size := info.Size() + d.Free() - bytes
	if size <= info.Size() {
		return f.Truncate(max(0, size))
	}
	return unix.Fallocate(int(f.Fd()), 0, info.Size(), size-info.Size())
}

// Fill uses up all but the last few blocks.
func (d *Disk) Fill() {
	d.tb.Helper()
	const smallest = 1 << 10
	for step := max(d.Free(), smallest); step >= smallest; {
		err := d.setFree(d.Free() - step)
		switch {
		case errors.Is(err, unix.ENOSPC):
			step /= 2
		case err != nil:
			d.tb.Fatalf("fill: %v", err)
		}
	}
}
