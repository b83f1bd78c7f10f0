package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"slices"

	"github.com/hashicorp/raft-wal/metadb"
	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

// checkBolt validates a bbolt file before bbolt opens it, for two reasons. First, a file has two
// meta pages that are written alternately; if the newer one is corrupt, bbolt silently falls back
// to the older one and loses the last commit. Second, other corruption makes bbolt panic in a
// background goroutine, which kills the process. A meta page's contents fit in one sector, so a
// crash cannot tear them.
func checkBolt(path string) (err error) {
	f, err := os.Open(path) //nolint:gosec // in the data directory
	if errors.Is(err, fs.ErrNotExist) {
		return nil // bbolt will create it
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("map %s: %w", path, err)
	}
	defer func() { err = errors.Join(err, unix.Munmap(data)) }()
	if err := raftlog.RecoverCorrupt(func() error { return checkPages(data) }); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// These constants describe bbolt's file layout. Every page starts with a header. In the first two
// pages the header is followed by a boltMeta, and in all others by an element table.
const (
	boltMagic      = 0xED0CDAED
	boltPageHead   = 16
	boltElement    = 16
	boltBranch     = 1
	boltLeaf       = 2
	boltBucketHead = 16
)

// boltBuckets lists every bucket that the stores create. Any other name indicates corruption, which
// a store would mask by recreating the missing bucket as an empty one.
var boltBuckets = []string{"conf", "logs", metadb.MetaBucket, metadb.StableBucket}

type boltMeta struct {
	Magic, Version, PageSize, Flags uint32
	Root, Sequence, Freelist, Pages uint64
	Transaction, Sum                uint64
}

// boltPages walks the page tree that one meta page points to.
type boltPages struct {
	data []byte
	size int
	end  uint64          // first unused page
	seen map[uint64]bool // each page may appear only once in the tree
	last []byte          // previous key in the current bucket
}

var errPage = fmt.Errorf("%w: invalid bbolt page", raftlog.ErrCorrupt)

// checkPages checks both meta pages and the newer one's page tree.
func checkPages(data []byte) error {
	newest, err := readMeta(data)
	if err != nil {
		return err
	}
	other, err := readMeta(data[newest.PageSize:])
	if err != nil {
		return err
	}
	if other.Transaction > newest.Transaction {
		newest = other
	}
	p := boltPages{data: data, size: int(newest.PageSize), end: newest.Pages, seen: map[uint64]bool{}}
	return p.visit(newest.Root)
}

func readMeta(page []byte) (m boltMeta, err error) {
	data := page[boltPageHead:]
	n, err := binary.Decode(data, binary.NativeEndian, &m)
	if err != nil {
		return m, fmt.Errorf("%w: %w", raftlog.ErrCorrupt, err)
	}
	sum := fnv.New64a()
	_, _ = sum.Write(data[:n-8]) // never fails
	if m.Magic != boltMagic || m.Sum != sum.Sum64() {
		return m, fmt.Errorf("%w: bbolt meta page checksum mismatch", raftlog.ErrCorrupt)
	}
	return m, nil
}

// visit checks a page and its descendants. It panics on out-of-range offsets; see
// raftlog.RecoverCorrupt.
func (p *boltPages) visit(id uint64) error {
	if id < 2 || id >= p.end || p.seen[id] {
		return errPage
	}
	p.seen[id] = true
	page := p.data[int(id)*p.size:]
	if binary.NativeEndian.Uint64(page) != id {
		return errPage
	}
	overflow := int(binary.NativeEndian.Uint32(page[12:]))
	return p.elements(page[:(overflow+1)*p.size])
}

// elements checks that a page or inline bucket has sorted keys and contiguous keys and values.
func (p *boltPages) elements(page []byte) error {
	kind, count := binary.NativeEndian.Uint16(page[8:]), int(binary.NativeEndian.Uint16(page[10:]))
	if kind != boltBranch && kind != boltLeaf {
		return errPage
	}
	if count == 0 && len(bytes.TrimRight(page[boltPageHead:min(len(page), boltPageHead+boltElement)], "\x00")) > 0 {
		return errPage
	}
	next := boltPageHead + count*boltElement
	for at := boltPageHead; at < boltPageHead+count*boltElement; at += boltElement {
		if kind == boltBranch {
			if err := p.visit(binary.NativeEndian.Uint64(page[at+8:])); err != nil {
				return err
			}
			continue
		}
		field := func(i int) int { return int(binary.NativeEndian.Uint32(page[at+4*i:])) }
		end := next + field(2)
		key, value := page[next:end], page[end:end+field(3)]
		if at+field(1) != next || p.last != nil && bytes.Compare(p.last, key) >= 0 {
			return errPage
		}
		p.last, next = key, end+len(value)
		if field(0) != 0 {
			if err := p.bucket(string(key), value); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *boltPages) bucket(name string, head []byte) error {
	if !slices.Contains(boltBuckets, name) {
		return errPage
	}
	before := p.last
	defer func() { p.last = before }()
	p.last = nil
	if root := binary.NativeEndian.Uint64(head); root != 0 {
		return p.visit(root)
	}
	return p.elements(head[boltBucketHead:])
}
