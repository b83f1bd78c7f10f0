package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"filippo.io/age"
)

type kind string

const (
	kindManifest kind = "state" // manifest that marks a snapshot as complete
	kindPart     kind = "part"  // chunk of a snapshot
	kindLog      kind = "log"   // log entries
)

// file holds the fields of a file name:
//
//	CLUSTER/BACKUP/DAY/KIND-FIRST-LAST-TERM-TIME-BEFORE-SUM
//
// A backup can span years, with thousands of files per day. Each day has its own directory, so that
// the latest files can be found without listing all of them.
type file struct {
	dir  string // CLUSTER/BACKUP
	kind kind
	// For a log file, first and last are the indexes of its first and last entries. For a snapshot
	// file, last is the index of the last entry included, and first is the 1-based part number (or,
	// for the manifest, the number of parts).
	first, last uint64
	term        uint64 // term of the last entry
	at          int64  // cluster time of the last entry, in ms
	before      sum    // checksum of the previous log file or part; noSum for the first
	sum         sum    // checksum of the stored contents

	unfinished bool  // temporary file of an incomplete write
	size       int64 // in bytes; not part of the name
}

const (
	timeInNames = "20060102T150405.000Z"
	dayInNames  = len("20060102")
	unfinished  = ".tmp" // suffix used by durable.WriteFile
)

// copiedMark is the name suffix of backups made by a Writer with Copied set.
const copiedMark = "-copy"

func isCopied(backup string) bool { return strings.HasSuffix(backup, copiedMark) }

// recipientsMark returns the part of a backup's name that identifies its recipients, regardless of
// their order.
func recipientsMark(to []age.Recipient) string {
	if len(to) == 0 {
		return "-plain"
	}
	keys := make([]string, len(to))
	for i, r := range to {
		keys[i] = fmt.Sprint(r) // the public key
	}
	slices.Sort(keys)
	hash := sumOf([]byte(strings.Join(slices.Compact(keys), " ")))
	return fmt.Sprintf("-%x", hash[:8])
}

// startOf returns the time of the first snapshot of the backup in dir, in ms.
func startOf(dir string) int64 {
	text, _, _ := strings.Cut(path.Base(dir), "-")
	when, err := time.Parse(timeInNames, text)
	if err != nil {
		return 0 // not a name that a Writer would create
	}
	return when.UnixMilli()
}

// sum is a truncated SHA-256 hash.
type sum [16]byte

// noSum is the predecessor checksum of a file that has no predecessor.
var noSum sum

func sumOf(contents []byte) sum {
	whole := sha256.Sum256(contents)
	return sum(whole[:])
}

func formatTime(at int64) string { return time.UnixMilli(at).UTC().Format(timeInNames) }
func dayOf(at int64) string      { return formatTime(at)[:dayInNames] }

// day returns the per-day directory that contains the file.
func (f *file) day() string { return f.dir + "/" + dayOf(f.at) }

// head returns the file's name without the checksum. The same string is the first line of the file.
func (f *file) head() string {
	return fmt.Sprintf("%s/%s-%012d-%012d-%d-%s-%x", f.day(), f.kind, f.first, f.last, f.term, formatTime(f.at), f.before)
}

func (f *file) name() string {
	name := fmt.Sprintf("%s-%x", f.head(), f.sum)
	if f.unfinished {
		name += unfinished
	}
	return name
}

// parse parses a file name and reports whether it names a backup file. The result holds no
// reference to the name string, which saves memory when there are millions of files.
func parse(name string) (f file, ok bool) {
	whole, tmp := strings.CutSuffix(name, unfinished)
	day, base := path.Split(whole)
	fields := strings.Split(base, "-")
	kinds := []kind{kindManifest, kindPart, kindLog}
	known := slices.Index(kinds, kind(fields[0]))
	if len(fields) != 7 || known < 0 {
		return f, false
	}
	f = file{dir: strings.Clone(path.Dir(path.Clean(day))), kind: kinds[known], unfinished: tmp}
	for i, number := range []*uint64{&f.first, &f.last, &f.term} {
		*number, _ = strconv.ParseUint(fields[1+i], 10, 64) // the round trip below catches errors
	}
	at, _ := time.Parse(timeInNames, fields[4])
	f.at = at.UnixMilli()
	for i, s := range []*sum{&f.before, &f.sum} {
		text, _ := hex.DecodeString(fields[5+i])
		copy(s[:], text)
	}
	// Rejecting reversed index ranges prevents cycles among log files.
	forward := f.kind != kindLog || 0 < f.first && f.first <= f.last
	return f, forward && strings.Count(f.dir, "/") == 1 && f.name() == name
}

// contradicts reports whether two files cannot belong to the same log. Within one log, neither time
// nor term ever decreases.
func (f *file) contradicts(other *file) bool {
	return f.last <= other.last && (f.at > other.at || f.term > other.term) ||
		f.last >= other.last && (f.at < other.at || f.term < other.term)
}

// isSaved reports whether f proves that a backup once reached f.last. A part does not, because its
// snapshot may never have been completed.
func (f *file) isSaved() bool { return !f.unfinished && f.kind != kindPart }

func (f *file) cluster() string { return path.Dir(f.dir) }
