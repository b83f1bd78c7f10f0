//go:build linux

package kernel

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

const sector = 512 // the unit that a disk writes atomically

// change is a write or, if data is nil, a change of the file's size to offset.
type change struct {
	offset int64
	data   []byte
}

func (c change) end() int64 { return c.offset + int64(len(c.data)) }

// contents is a file's data without the zeros that follow its last write.
type contents struct {
	data []byte
	size int64
}

func (f *contents) apply(c change) {
	if c.data == nil {
		f.data, f.size = f.data[:min(int64(len(f.data)), c.offset)], c.offset
		return
	}
	f.data = append(f.data, make([]byte, max(0, int(c.end())-len(f.data)))...)
	copy(f.data[c.offset:], c.data)
	f.size = max(f.size, c.end())
}

// inode is the durable state of a file or directory.
type inode struct {
	isDir   bool
	entries map[string]*inode // as of the directory's last sync

	durable contents
	pending []change // not yet synced
	synced  int      // number of changes so far that are no longer pending
	size    int64    // including pending changes
}

func (d *Disk) inode(st *unix.Stat_t) *inode {
	if d.inodes[st.Ino] == nil {
		d.inodes[st.Ino] = &inode{isDir: st.Mode&unix.S_IFMT == unix.S_IFDIR}
	}
	return d.inodes[st.Ino]
}

func (n *inode) record(c change) {
	n.pending = append(n.pending, c)
	if c.data == nil || c.end() > n.size {
		n.size = c.end()
	}
}

// commit makes the first count changes since the file was created durable.
func (n *inode) commit(count int) {
	for ; n.synced < count; n.synced++ {
		n.durable.apply(n.pending[0])
		n.pending = n.pending[1:]
	}
}

// list returns the current entries of an open directory.
func (d *Disk) list(fd int) (map[string]*inode, error) {
	return d.listPath("/proc/self/fd/" + strconv.Itoa(fd))
}

func (d *Disk) listPath(dir string) (map[string]*inode, error) {
	list, err := os.ReadDir(dir)
	entries := map[string]*inode{}
	for _, e := range list {
		var st unix.Stat_t
		err = errors.Join(err, unix.Lstat(filepath.Join(dir, e.Name()), &st))
		n := d.inode(&st)
		if entries[e.Name()] = n; !n.isDir && n.size != st.Size {
			panic(fmt.Sprintf("%s was written by a system call that is not simulated", e.Name())) //nolint:forbidigo // the model would be wrong
		}
	}
	return entries, err
}

// LosePower discards unsynced changes, and returns how many sectors and directories were affected.
// Each unsynced sector, and the set of unsynced entries in each directory, survives independently
// with the given probability. No process may have files open on the disk.
func (d *Disk) LosePower(survival float64) (lost int, err error) {
	as(0, func() {
		var st unix.Stat_t
		if err = unix.Stat(d.Root, &st); err != nil {
			return
		}
		loss := powerLoss{Disk: d, survival: survival}
		root := d.inode(&st)
		if err = errors.Join(loss.flushDirectories(d.Root, root), d.Wipe()); err == nil {
			err = loss.rebuild(d.Root, root)
		}
		lost = loss.lost
	})
	return lost, err
}

type powerLoss struct {
	*Disk
	survival float64
	lost     int
}

func (p *powerLoss) survives() bool {
	if rand.Float64() < p.survival {
		return true
	}
	p.lost++
	return false
}

// flushDirectories decides which directories at or below path reached the disk in their current
// state.
func (p *powerLoss) flushDirectories(path string, dir *inode) error {
	current, err := p.listPath(path)
	if !maps.Equal(current, dir.entries) && p.survives() {
		dir.entries = current
	}
	for _, name := range slices.Sorted(maps.Keys(current)) {
		if n := current[name]; n.isDir {
			err = errors.Join(err, p.flushDirectories(filepath.Join(path, name), n))
		}
	}
	return err
}

// rebuild creates the real file or directory at path from what remains of old.
func (p *powerLoss) rebuild(path string, old *inode) error {
	n := &inode{isDir: old.isDir, entries: map[string]*inode{}}
	var err error
	if n.isDir {
		err = os.MkdirAll(path, 0o700)
		for _, name := range slices.Sorted(maps.Keys(old.entries)) {
			err = errors.Join(err, p.rebuild(filepath.Join(path, name), old.entries[name]))
		}
		if err == nil {
			n.entries, err = p.listPath(path)
		}
	} else {
		n.durable = p.tear(old)
		n.size = n.durable.size
		err = errors.Join(os.WriteFile(path, n.durable.data, 0o600), os.Truncate(path, n.size))
	}
	var st unix.Stat_t
	err = errors.Join(err, unix.Stat(path, &st))
	p.inodes[st.Ino] = n
	return err
}

// tear returns the durable contents of a file together with the pending sectors that survive.
func (p *powerLoss) tear(n *inode) contents {
	f := contents{slices.Clone(n.durable.data), n.durable.size}
	for _, c := range n.pending {
		if c.data == nil && p.survives() {
			f.apply(c)
		}
		for len(c.data) > 0 {
			size := min(int64(len(c.data)), sector-c.offset%sector)
			if p.survives() {
				f.apply(change{c.offset, c.data[:size]})
			}
			c = change{c.offset + size, c.data[size:]}
		}
	}
	return f
}
