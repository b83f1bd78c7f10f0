package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"iter"
	"slices"

	"github.com/zeebo/xxh3"
)

// ScriptKind distinguishes the kinds of scripts and functions that Scripts holds.
type ScriptKind uint8

// Script kinds. The values are part of the snapshot format.
const (
	// ScriptLoaded is a script added by SCRIPT LOAD. Its name is its SHA-1 in lower-case hex.
	ScriptLoaded ScriptKind = iota
	// ScriptRecent is like ScriptLoaded, but for a script that was only cached by EVAL.
	ScriptRecent
	// ScriptLibrary is the source code of a function library.
	ScriptLibrary
	// ScriptFunction is a function registered by a library. Its text is the name of that library.
	ScriptFunction
	scriptKinds
)

// Limits on the stored scripts.
const (
	// MaxRecentScripts is the maximum number of scripts cached by EVAL.
	MaxRecentScripts = 500
	// MaxScriptBytes limits the total size of the scripts of one kind, and therefore also the size
	// of any single script. It is small enough for every node to cache all scripts in compiled
	// form.
	MaxScriptBytes = 4 << 20
	// scriptOverhead is the approximate memory used per script in addition to its name and source.
	scriptOverhead = 128
	pointerSize    = 8 // cost per list element, because every change copies the list
	// refreshAfterUses is how far the LRU clock must advance before a recent script's LRU timestamp
	// is refreshed. Most uses of a hot script therefore change no state, yet the script never
	// becomes the oldest one.
	refreshAfterUses = MaxRecentScripts / 2
)

// Scripts holds a cluster's scripts and functions. It is immutable and safe for concurrent use. A
// nil *Scripts is empty.
type Scripts struct {
	kinds [scriptKinds]scriptList
	uses  uint64 // LRU clock of the recent scripts
}

// scriptList holds the scripts of one kind, sorted by name.
type scriptList struct {
	texts  []*scriptText
	bytes  int
	digest uint64 // sum of the script hashes
}

type scriptText struct {
	name, text string
	used       uint64 // LRU timestamp of a recent script; otherwise 0
	sum        uint64
}

func newScriptText(kind ScriptKind, name, text string, used uint64) *scriptText {
	t := &scriptText{name: name, text: text, used: used}
	t.sum = t.digest(kind)
	return t
}

func (t *scriptText) digest(kind ScriptKind) uint64 {
	b := binary.LittleEndian.AppendUint64([]byte{byte(kind)}, t.used)
	return mixAll(xxh3.Hash(appendString(b, t.name)), xxh3.HashString(t.text))
}

func (t *scriptText) size() int { return len(t.name) + len(t.text) + scriptOverhead }

func (l *scriptList) search(name string) (at int, found bool) {
	return slices.BinarySearchFunc(l.texts, name, func(t *scriptText, name string) int { return cmp.Compare(t.name, name) })
}

// with returns a copy of the list with t inserted or replaced at the given index.
func (l scriptList) with(at int, t *scriptText, replaces bool) scriptList {
	end := at
	if replaces {
		l = l.count(l.texts[at], -1)
		end++
	}
	next := make([]*scriptText, 0, len(l.texts)+1)
	l.texts = append(append(append(next, l.texts[:at]...), t), l.texts[end:]...)
	return l.count(t, 1)
}

func (l *scriptList) filter(keep func(t *scriptText) bool) (kept scriptList) {
	kept.texts = make([]*scriptText, 0, len(l.texts))
	for _, t := range l.texts {
		if keep(t) {
			kept.texts = append(kept.texts, t)
			kept = kept.count(t, 1)
		}
	}
	return kept
}

func (l scriptList) count(t *scriptText, by int) scriptList {
	l.bytes += by * t.size()
	l.digest += uint64(by) * t.sum
	return l
}

// Get returns the text stored under name.
func (s *Scripts) Get(kind ScriptKind, name string) (text string, known bool) {
	if s == nil {
		return "", false
	}
	l := &s.kinds[kind]
	at, known := l.search(name)
	if !known {
		return "", false
	}
	return l.texts[at].text, true
}

// All iterates over the names and texts of the scripts of one kind, sorted by name.
func (s *Scripts) All(kind ScriptKind) iter.Seq2[string, string] {
	return func(yield func(name, text string) bool) {
		if s == nil {
			return
		}
		for _, t := range s.kinds[kind].texts {
			if !yield(t.name, t.text) {
				return
			}
		}
	}
}

// Len returns the number of scripts of one kind.
func (s *Scripts) Len(kind ScriptKind) int {
	if s == nil {
		return 0
	}
	return len(s.kinds[kind].texts)
}

// Bytes returns the memory used by the scripts of one kind.
func (s *Scripts) Bytes(kind ScriptKind) int64 {
	if s == nil {
		return 0
	}
	return int64(s.kinds[kind].bytes)
}

func (s *Scripts) digest(seed uint64) (sum uint64) {
	for kind := range s.kinds {
		// Skip empty lists, so that an empty Scripts has the same digest as a nil one.
		if l := &s.kinds[kind]; len(l.texts) > 0 {
			sum += mixAll(seed, uint64(kind), l.digest, uint64(len(l.texts)))
		}
	}
	return sum
}

// recomputed returns a copy whose hashes are computed from scratch.
func (s *Scripts) recomputed() *Scripts {
	next := *s
	for kind := range next.kinds {
		l := &next.kinds[kind]
		l.digest = 0
		for _, t := range l.texts {
			l.digest += t.digest(ScriptKind(kind))
		}
	}
	return &next
}

// Script is the snapshot representation of a script.
type Script struct {
	Kind       ScriptKind
	Name, Text string
	Used       uint64 // LRU timestamp of a recent script; otherwise 0
}

// Each iterates over all scripts, sorted by kind and name.
func (s *Scripts) Each() iter.Seq[Script] {
	return func(yield func(x Script) bool) {
		if s == nil {
			return
		}
		for kind := range s.kinds {
			for _, t := range s.kinds[kind].texts {
				if !yield(Script{ScriptKind(kind), t.name, t.text, t.used}) {
					return
				}
			}
		}
	}
}

var errScripts = errors.New("malformed script list")

// LoadScripts sets the store's scripts. The list must be in the order used by Scripts.Each.
// LoadScripts must be called after LoadSystem.
func (s *Store) LoadScripts(list []Script) error {
	var all Scripts
	for i := range list {
		x := &list[i]
		if x.Kind >= scriptKinds {
			return errScripts
		}
		l := &all.kinds[x.Kind]
		if n := len(l.texts); n > 0 && l.texts[n-1].name >= x.Name {
			return errScripts
		}
		t := newScriptText(x.Kind, x.Name, x.Text, x.Used)
		l.texts = append(l.texts, t)
		*l = l.count(t, 1)
		all.uses = max(all.uses, x.Used)
	}
	s.sys.Scripts = &all
	return nil
}

// Scripts returns the cluster's scripts and functions.
func (r *Reader) Scripts() *Scripts { return r.store.sys.Scripts }

func (s *Scripts) libraryDigest() uint64 {
	if s == nil {
		return 0
	}
	return s.kinds[ScriptLibrary].digest
}

func (tx *Tx) copyScripts() (s Scripts) {
	if current := tx.store.sys.Scripts; current != nil {
		s = *current
	}
	return s
}

func (tx *Tx) setScripts(s Scripts) {
	tx.undo.saveSystem(tx.store.sys)
	if before := tx.store.sys.Scripts; tx.journaling && before.libraryDigest() != s.libraryDigest() {
		tx.changes = append(tx.changes, Change{Kind: ChangedLibraries, Libraries: [2]*Scripts{before, &s}})
	}
	tx.store.sys.Scripts = &s
}

// PutScript stores a script of any kind except ScriptRecent. It returns false if that would exceed
// MaxScriptBytes.
func (tx *Tx) PutScript(kind ScriptKind, name, text string) bool {
	s := tx.copyScripts()
	l := &s.kinds[kind]
	at, known := l.search(name)
	t := newScriptText(kind, name, text, 0)
	tx.Spend(int64(t.size() + pointerSize*len(l.texts)))
	if *l = l.with(at, t, known); l.bytes > MaxScriptBytes {
		return false
	}
	tx.setScripts(s)
	return true
}

// UseScript records that EVAL or EVALSHA ran a script that was not added by SCRIPT LOAD. The
// MaxRecentScripts most recently used scripts are retained, subject to MaxScriptBytes.
func (tx *Tx) UseScript(name, text string) {
	current := tx.store.sys.Scripts
	if current != nil {
		l := &current.kinds[ScriptRecent]
		if at, known := l.search(name); known && current.uses-l.texts[at].used < refreshAfterUses {
			return
		}
	}
	s := tx.copyScripts()
	l := &s.kinds[ScriptRecent]
	t := newScriptText(ScriptRecent, name, text, s.uses+1)
	tx.Spend(int64(t.size() + pointerSize*len(l.texts)))
	if t.size() > MaxScriptBytes {
		return
	}
	at, known := l.search(name)
	*l, s.uses = l.with(at, t, known), t.used
	for len(l.texts) > MaxRecentScripts || l.bytes > MaxScriptBytes {
		oldest := l.oldest()
		*l = l.filter(func(t *scriptText) bool { return t != oldest })
	}
	tx.setScripts(s)
}

func (l *scriptList) oldest() *scriptText {
	return slices.MinFunc(l.texts, func(a, b *scriptText) int { return cmp.Compare(a.used, b.used) })
}

// DropLibrary deletes a library and its functions and reports whether the library existed.
func (tx *Tx) DropLibrary(name string) bool {
	if _, known := tx.store.sys.Scripts.Get(ScriptLibrary, name); !known {
		return false
	}
	s := tx.copyScripts()
	functions, libraries := &s.kinds[ScriptFunction], &s.kinds[ScriptLibrary]
	tx.Spend(int64(pointerSize * (len(functions.texts) + len(libraries.texts))))
	*functions = functions.filter(func(t *scriptText) bool { return t.text != name })
	*libraries = libraries.filter(func(t *scriptText) bool { return t.name != name })
	tx.setScripts(s)
	return true
}

// DropScripts deletes all scripts of the given kinds.
func (tx *Tx) DropScripts(kinds ...ScriptKind) {
	s := tx.copyScripts()
	for _, kind := range kinds {
		s.kinds[kind] = scriptList{}
	}
	if len(s.kinds[ScriptRecent].texts) == 0 {
		s.uses = 0 // reset the LRU clock, as restoring a snapshot would
	}
	tx.setScripts(s)
}
