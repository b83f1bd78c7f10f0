package applyguard

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

const (
	markerFile  = datadir.ApplyMarkerFile
	skippedFile = datadir.SkippedFile

	skippedFormat = 1
)

// A position encodes the state machine's progress in one word, so that it is updated atomically:
//
//	log index (48 bits), unit (15 bits), 0 while the unit is executing or 1 once it has finished
//
// If all low bits are set, the whole entry has been applied. Entries have far fewer than 2^15
// units.
const (
	indexShift = 16
	entryDone  = 1<<indexShift - 1
	unitDone   = 1
)

// Request identifies one unit of a committed log entry.
type Request struct {
	Term uint64 `json:"term"`
	Pos  uint64 `json:"position"`
}

// Index returns the log index of the request's entry.
func (r Request) Index() uint64 { return r.Pos >> indexShift }

// Unit returns the zero-based position of the request within its entry.
func (r Request) Unit() int { return int(r.Pos & entryDone >> 1) }

// String returns the request ID shown to operators: term-index-unit.
func (r Request) String() string { return fmt.Sprintf("%d-%d-%d", r.Term, r.Index(), r.Unit()) }

// ParseRequest parses the result of Request.String.
func ParseRequest(text string) (Request, error) {
	var n []uint64
	for _, part := range strings.SplitN(text, "-", 3) {
		v, _ := strconv.ParseUint(part, 10, 64) // errors are caught by the round-trip check below
		n = append(n, v)
	}
	if len(n) == 3 {
		if r := (Request{n[0], n[1]<<indexShift | n[2]<<1}); r.Index() > 0 && r.String() == text {
			return r, nil
		}
	}
	return Request{}, errors.New("invalid request ID: copy it from the node's log")
}

// compare orders by term first, because "holdfast recover" can reuse indexes in a later term.
func (r Request) compare(other Request) int {
	return cmp.Or(cmp.Compare(r.Term, other.Term), cmp.Compare(r.Pos, other.Pos))
}

func (r Request) in(term, index uint64) bool { return r.Term == term && r.Index() == index }

// Layout of the marker file, in 64-bit words of native byte order.
const (
	wordTerm = iota // position of the running or most recent process
	wordPos
	wordFurthestTerm // furthest position reached by any earlier process
	wordFurthestPos
	wordSuspectTerm
	wordSuspectPos
	wordCrashes
	wordPinned
	markerWords

	markerBytes = 8 * markerWords
)

// Record is a node's persistent history of executed, fatal and skipped requests.
type Record struct {
	// Suspect is the request that was executing when the process crashed, and Crashes is the number
	// of such crashes. Crashes is 0 if there is no suspect or the node has since applied it.
	Suspect Request
	Crashes uint64

	pinned   bool      // the node has promised not to execute Suspect
	furthest Request   // the furthest position that the node has ever reached
	skipped  []Request // in log order
}

type skippedObject struct {
	Format  int       `json:"format"`
	Skipped []Request `json:"skipped"`
}

// Read returns the record in a stopped node's data directory, or an empty record if there is none.
func Read(dir string) (*Record, error) {
	var stored skippedObject
	err := raftlog.ReadObject(filepath.Join(dir, skippedFile), skippedFormat, &stored)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	raw, err := os.ReadFile(filepath.Join(dir, markerFile)) //nolint:gosec // in the data directory
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	raw = append(raw, make([]byte, markerBytes)...)
	word := func(i int) uint64 { return binary.NativeEndian.Uint64(raw[8*i:]) }
	r := &Record{
		Suspect:  Request{word(wordSuspectTerm), word(wordSuspectPos)},
		Crashes:  word(wordCrashes),
		pinned:   word(wordPinned) != 0,
		furthest: Request{word(wordFurthestTerm), word(wordFurthestPos)},
		skipped:  stored.Skipped,
	}
	r.addProcess(Request{word(wordTerm), word(wordPos)})
	return r, nil
}

// addProcess updates the record for a process that exited at the given position.
func (r *Record) addProcess(last Request) {
	if last.compare(r.furthest) > 0 {
		r.furthest = last
	}
	if last.compare(r.Suspect) > 0 || slices.Contains(r.skipped, r.Suspect) {
		r.Suspect, r.Crashes, r.pinned = Request{}, 0, false
	}
	switch executing := last.Pos != 0 && last.Pos&unitDone == 0; {
	case !executing:
	case last == r.Suspect:
		r.Crashes++
	case !r.Fatal(): // keep a fatal suspect even if the node later crashes on an earlier request
		r.Suspect, r.Crashes = last, 1
	}
}

// Furthest returns the furthest position that the node has reached. Its entry is committed.
func (r *Record) Furthest() Request { return r.furthest }

// Fatal reports whether the node has crashed at least twice on Suspect.
func (r *Record) Fatal() bool { return r.Crashes >= 2 }

// Blocked returns the index of an entry that the node crashed on and has never applied, or 0.
func (r *Record) Blocked() uint64 {
	if r.furthest.compare(r.Suspect) > 0 {
		return 0
	}
	return r.Suspect.Index()
}

// Skipped returns the units to skip when applying the entry at the given term and index.
func (r *Record) Skipped(term, index uint64) (units []int) {
	for _, s := range r.skipped {
		if s.in(term, index) {
			units = append(units, s.Unit())
		}
	}
	return units
}

// Remove deletes the record from the data directory of a node that no longer belongs to a cluster.
func Remove(dir string) error {
	return errors.Join(
		os.RemoveAll(filepath.Join(dir, markerFile)), os.RemoveAll(filepath.Join(dir, skippedFile)))
}
