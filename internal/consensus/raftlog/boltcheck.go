package raftlog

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
)

// checkBolt refuses a damaged bolt file before bolt opens it, for two reasons. A file has two
// headers, written in turn. If the newer one is damaged bolt silently uses the older one, and so
// forgets the last vote or the last entries. Other damage makes bolt panic in a goroutine of its
// own, which ends the process. A header is smaller than a sector, so a crash leaves none half
// written.
func checkBolt(path string) (err error) {
	f, err := os.Open(path) //nolint:gosec // in our own directory
	if errors.Is(err, fs.ErrNotExist) {
		return nil // bolt makes it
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
	if err := guarded(func() error { return checkPages(data) }); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// The layout of bolt's files: each page begins with a header. In the first two pages a boltMeta
// follows, in the others a table of elements.
const (
	boltMagic      = 0xED0CDAED
	boltPageHead   = 16
	boltElement    = 16
	boltBranch     = 1
	boltLeaf       = 2
	boltBucketHead = 16
)

// boltBuckets are the names of all buckets that the stores make. A store would replace a missing
// one by an empty one.
var boltBuckets = []string{"conf", "logs", metadb.MetaBucket, metadb.StableBucket}

// boltMeta is a header of a file.
type boltMeta struct {
	Magic, Version, PageSize, Flags uint32
	Root, Sequence, Freelist, Pages uint64
	Transaction, Sum                uint64
}

// boltPages are the pages that belong to one header.
type boltPages struct {
	data []byte
	size int
	end  uint64          // the first page that is not used
	seen map[uint64]bool // a page has one place in the tree
	last []byte          // key in the bucket
}

var errPage = fmt.Errorf("%w: a page has changed", ErrDamaged)

// checkPages checks both headers, and the tree of the newer one.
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
	text := page[boltPageHead:]
	n, err := binary.Decode(text, binary.NativeEndian, &m)
	if err != nil {
		return m, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	sum := fnv.New64a()
	_, _ = sum.Write(text[:n-8]) // it has no errors
	if m.Magic != boltMagic || m.Sum != sum.Sum64() {
		return m, fmt.Errorf("%w: the checksum of a header does not match", ErrDamaged)
	}
	return m, nil
}

// visit checks a page and those below it. It panics if something is out of range, see guarded.
func (p *boltPages) visit(id uint64) error {
	if id < 2 || id >= p.end || p.seen[id] {
		return errPage
	}
	p.seen[id] = true
	page := p.data[int(id)*p.size:]
	if binary.NativeEndian.Uint64(page) != id {
		return errPage
	}
	more := int(binary.NativeEndian.Uint32(page[12:]))
	return p.elements(page[:(more+1)*p.size])
}

// elements checks the contents of a page, or of a small bucket within one: the keys are in order,
// and each is followed by its value and then by the next key.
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
