//go:build linux

package kernel

import (
	"slices"

	"golang.org/x/sys/unix"
)

// Image is an immutable copy of the synced contents of a Disk, like a volume snapshot.
type Image struct{ root *inode }

// Snapshot returns an image of the disk, which may be in use.
func (d *Disk) Snapshot() (*Image, error) {
	var st unix.Stat_t
	if err := unix.Stat(d.Root, &st); err != nil {
		return nil, err
	}
	return &Image{d.inode(&st).cloneDurable()}, nil
}

func (n *inode) cloneDurable() *inode {
	clone := &inode{isDir: n.isDir, entries: map[string]*inode{}}
	clone.durable = contents{slices.Clone(n.durable.data), n.durable.size}
	for name, entry := range n.entries {
		clone.entries[name] = entry.cloneDurable()
	}
	return clone
}

// Restore replaces the contents of the disk with an image of any disk. No process may have files
// open on it.
func (d *Disk) Restore(image *Image) (err error) {
	as(0, func() {
		err = d.Wipe()
		if err == nil {
			err = (&powerLoss{Disk: d}).rebuild(d.Root, image.root)
		}
	})
	return err
}
