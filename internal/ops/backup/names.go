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
	"unique"
)

// kind is what a file is.
type kind string

const (
	kindState kind = "state" // says that a state is complete
	kindPart  kind = "part"  // a part of a state
	kindLog   kind = "log"   // entries of the log
)

// file is what the name of a file says:
//
//	CLUSTER/BACKUP/DAY/KIND-FIRST-LAST-TERM-TIME-BEFORE-SUM
//
// A backup can go on for years, with thousands of files a day. The day, which is that of the time, has a
// directory of its own, so that nobody must read all names to find the last ones.
type file struct {
	dir  string // CLUSTER/BACKUP
	kind kind
	// first and last are the indexes of the entries in a log file. Of a state, last is the index of its
	// last entry. first is then the number of a part, from 1 on, or how many parts the state has.
	first, last uint64
	term        uint64 // of the entry last
	at          int64  // its cluster time, ms
	before      sum    // of the file before: of the log, or the last part; none for the first
	sum         sum    // of the contents, as they are stored

	unfinished bool  // the folder's own file for a write that has not ended
	size       int64 // bytes; not in the name
}

const (
	timeInNames = "20060102T150405.000Z"
	dayInNames  = len("20060102")
	unfinished  = ".tmp" // what durable.WriteFile adds
)

// copiedMark ends the name of a backup that a Writer with Copied has made.
const copiedMark = "-copy"

func isCopied(backup string) bool { return strings.HasSuffix(backup, copiedMark) }

// aloneMark ends the name of a backup that a cluster has begun because another one with the same id has added to
// the backup from before. What that one has from then on may be of the other cluster.
const aloneMark = "-alone"

// precedes reports which of two backups of clusters with the same id, which both grow, keeps the id. The other
// cluster goes aside.
func precedes(dir, other string) bool {
	if alone := strings.HasSuffix(dir, aloneMark); alone != strings.HasSuffix(other, aloneMark) {
		return alone
	}
	return dir < other
}

// begun are the time, ms, and the index of the state with which the backup in a directory has begun.
func begun(dir string) (at int64, index uint64) {
	words := strings.Split(path.Base(dir), "-")
	when, err := time.Parse(timeInNames, words[0])
	if err != nil || len(words) < 2 {
		return 0, 0 // somebody has made up the name
	}
	index, _ = strconv.ParseUint(words[1], 10, 64)
	return when.UnixMilli(), index
}

// apartMark stands between the id of a cluster and the time from which on it has saved apart; see Writer.separate.
const apartMark = ".apart-"

// sum is the beginning of a SHA-256.
type sum [16]byte

// none is in the place of a sum if there is no file before.
var none sum

func sumOf(contents []byte) sum {
	whole := sha256.Sum256(contents)
	return sum(whole[:])
}

func nameOf(at int64) string { return time.UnixMilli(at).UTC().Format(timeInNames) }
func dayOf(at int64) string  { return nameOf(at)[:dayInNames] }

// day is the directory of the file.
func (f *file) day() string { return f.dir + "/" + dayOf(f.at) }

// head is the name without the sum. The contents begin with it.
func (f *file) head() string {
	return fmt.Sprintf("%s/%s-%012d-%012d-%d-%s-%x", f.day(), f.kind, f.first, f.last, f.term, nameOf(f.at), f.before)
}

func (f *file) name() string {
	name := fmt.Sprintf("%s-%x", f.head(), f.sum)
	if f.unfinished {
		name += unfinished
	}
	return name
}

// parse reads a name. Other names than ours are of files that do not belong here. There may be millions, so
// the file holds no part of its name.
func parse(name string) (f file, ok bool) {
	whole, tmp := strings.CutSuffix(name, unfinished)
	day, base := path.Split(whole)
	words := strings.Split(base, "-")
	kinds := []kind{kindState, kindPart, kindLog}
	known := slices.Index(kinds, kind(words[0]))
	if len(words) != 7 || known < 0 {
		return f, false
	}
	f = file{dir: unique.Make(path.Dir(path.Clean(day))).Value(), kind: kinds[known], unfinished: tmp}
	for i, number := range []*uint64{&f.first, &f.last, &f.term} {
		*number, _ = strconv.ParseUint(words[1+i], 10, 64) // what is wrong shows below
	}
	at, _ := time.Parse(timeInNames, words[4])
	f.at = at.UnixMilli()
	for i, s := range []*sum{&f.before, &f.sum} {
		text, _ := hex.DecodeString(words[5+i])
		copy(s[:], text)
	}
	forward := f.kind != kindLog || 0 < f.first && f.first <= f.last // otherwise log files could lead in a circle
	return f, forward && strings.Count(f.dir, "/") == 1 && f.name() == name
}

// contradicts reports whether two files cannot be of the same log: neither time nor term go back in one.
func (f *file) contradicts(other *file) bool {
	return f.last <= other.last && (f.at > other.at || f.term > other.term) ||
		f.last >= other.last && (f.at < other.at || f.term < other.term)
}

// cluster is the id of the cluster that the file is of.
func (f *file) cluster() string { return path.Dir(f.dir) }
