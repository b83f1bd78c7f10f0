package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/testkit"
)

// token is a secret that must not appear in encrypted files.
const token = "token-of-a-session-5f1c"

// filled returns a Raft directory that has the token in every file that can be encrypted. If the
// master key is nil, the files are not encrypted.
func filled(t *testing.T, kind string, master *seal.Key) (dir string) {
	t.Helper()
	dir = filepath.Join(testkit.MemoryDir(t), "raft")
	must(t, os.Mkdir(dir, 0o700))
	key, err := OpenKey(dir, master)
	must(t, err)
	stable, err := OpenStable(dir, key, func(error) {})
	must(t, err)
	must(t, errors.Join(stable.SetTerm(7), stable.SetUint64([]byte(keyVoteTerm), 7), stable.Set([]byte(keyVoteCandidate), []byte(token)), stable.Close()))

	disk, err := openWithKey(kind, dir, key)
	must(t, err)
	var list []*raft.Log
	for i := uint64(5); i <= 2005; i++ {
		list = append(list, &raft.Log{Index: i, Term: 7, Data: fmt.Appendf(nil, "%d %s %01000d", i, token, i)})
	}
	must(t, errors.Join(disk.StoreLogs(list), disk.Close()))

	snaps, err := OpenSnapshots(dir, key, hclog.NewNullLogger())
	must(t, err)
	_, trans := raft.NewInmemTransport("")
	for _, index := range []uint64{6, 9} {
		sink, err := snaps.Create(1, index, 7, members, 5, trans)
		must(t, err)
		_, err = io.WriteString(sink, contentsAt(index))
		must(t, errors.Join(err, sink.Close()))
	}
	return dir
}

var members = raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "10.0.0.1:7000"}}}

// contentsAt returns snapshot contents that span several encryption chunks.
func contentsAt(index uint64) string {
	return strings.Repeat(fmt.Sprintf("%s at %d ", token, index), 5000)
}

// mustBeIntact verifies that the data written by filled is still intact.
func mustBeIntact(t *testing.T, kind, dir string, master *seal.Key) {
	t.Helper()
	key, err := OpenKey(dir, master)
	must(t, err)
	stable, err := OpenStable(dir, key, func(error) {})
	must(t, err)
	if voted, candidate := stable.Vote(); stable.Term() != 7 || voted != 7 || candidate != token {
		t.Errorf("term %d, vote in term %d for %s", stable.Term(), voted, candidate)
	}
	must(t, stable.Close())
	disk, err := openWithKey(kind, dir, key)
	must(t, err)
	defer disk.Close()
	first, _ := disk.FirstIndex()
	last, err := disk.LastIndex()
	if err != nil || first != 5 || last != 2005 {
		t.Errorf("the log spans %d to %d, %v", first, last, err)
	}
	for i := first; i <= last; i++ {
		var e raft.Log
		must(t, disk.GetLog(i, &e))
		if !bytes.HasPrefix(e.Data, fmt.Appendf(nil, "%d %s", i, token)) || len(e.Extensions) != sumSize || Check(&e, i) != nil {
			t.Fatalf("entry %d is %.40q", i, e.Data)
		}
	}
	snaps, err := OpenSnapshots(dir, key, hclog.NewNullLogger())
	must(t, err)
	list, err := snaps.List()
	if err != nil || len(list) != 2 || list[0].Index != 9 {
		t.Fatalf("the snapshots are %v, %v", list, err)
	}
	for _, m := range list {
		m, from, err := snaps.Open(m.ID)
		must(t, err)
		data, err := io.ReadAll(from)
		must(t, errors.Join(err, from.Close()))
		if string(data) != contentsAt(m.Index) || m.Size != int64(len(data)) || m.ConfigurationIndex != 5 || len(m.Configuration.Servers) != 1 {
			t.Errorf("snapshot %d has %d bytes, but its metadata reports %d", m.Index, len(data), m.Size)
		}
	}
}

// filesWithToken returns the files in dir and its siblings that contain token in plaintext.
func filesWithToken(t *testing.T, dir string) (list []string) {
	t.Helper()
	must(t, filepath.WalkDir(filepath.Dir(dir), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if bytes.Contains(data, []byte(token)) {
			list = append(list, path)
		}
		return err
	}))
	return list
}

// Encrypted files do not reveal their contents, whereas plaintext files do. Encrypting, rotating
// the master key and decrypting all preserve the data and are idempotent.
func TestRekeyChangesHowFilesAreEncrypted(t *testing.T) {
	one, two := seal.NewKey(), seal.NewKey()
	for _, kind := range []string{WAL, Bolt} {
		t.Run(kind, func(t *testing.T) {
			dir := filled(t, kind, nil)
			r := RekeyOptions{Driver: TestDriver, Dir: dir, SegmentBytes: segmentBytes, Log: hclog.NewNullLogger()}
			for _, step := range []struct {
				old, next *seal.Key
				want      RekeyResult
			}{{nil, nil, Unchanged}, {nil, one, Encrypted}, {one, two, Wrapped}, {nil, two, Unchanged}, {two, nil, Decrypted}} {
				r.Old, r.New = step.old, step.next
				for _, want := range []RekeyResult{step.want, Unchanged} {
					if got, err := Rekey(r); err != nil || got != want {
						t.Fatalf("%v: got %v, %v", step, got, err)
					}
				}
				if exposed := filesWithToken(t, dir); (len(exposed) == 0) != (step.next != nil) {
					t.Errorf("%v: the token is in %v", step, exposed)
				}
				mustBeIntact(t, kind, dir, step.next)
			}
			if exposed := filesWithToken(t, dir); len(exposed) < 4 { // the log, two snapshots and the vote
				t.Errorf("the token is only in %v", exposed)
			}
		})
	}
}

// OpenKey fails without changing any file if the key is wrong or missing, or if a key is given for
// plaintext files.
func TestWrongKeyIsRejected(t *testing.T) {
	key := seal.NewKey()
	for name, c := range map[string]struct {
		is, given *seal.Key
		want      string
	}{
		"none":       {key, nil, "set encryption-key-file"},
		"another":    {key, seal.NewKey(), "different key"},
		"plain text": {nil, key, "holdfast rekey"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filled(t, WAL, c.is)
			before := mustFiles(t, dir)
			if _, err := OpenKey(dir, c.given); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v", err)
			}
			if c.is != nil {
				if _, err := Rekey(RekeyOptions{Driver: TestDriver, Dir: dir, Old: c.given, New: c.given}); err == nil {
					t.Error("the key was changed without the old key")
				}
			}
			after := mustFiles(t, dir)
			for path, data := range before {
				if !bytes.Equal(after[path], data) || len(after) != len(before) {
					t.Errorf("%s has changed", path)
				}
			}
		})
	}
}

// If the process is killed between any two renames, the next start finds either the old or the new
// files intact, and no leftovers.
func TestInterruptedRekeyIsCompleted(t *testing.T) {
	old, next := seal.NewKey(), seal.NewKey()
	for name, c := range map[string]struct {
		rename map[string]string // renames applied to the two complete directories
		want   *seal.Key
	}{
		"while writing":      {map[string]string{"old": "raft", "next": "raft" + rewrittenSuffix}, old},
		"between renames":    {map[string]string{"old": "raft" + replacedSuffix, "next": "raft" + rewrittenSuffix}, next},
		"before the removal": {map[string]string{"old": "raft" + replacedSuffix, "next": "raft"}, next},
		"after completion":   {map[string]string{"next": "raft"}, next},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			for key, to := range c.rename {
				dir := filled(t, WAL, map[string]*seal.Key{"old": old, "next": next}[key])
				must(t, os.CopyFS(filepath.Join(root, to), os.DirFS(dir)))
			}
			dir := filepath.Join(root, "raft")
			must(t, CompleteRekey(dir))
			mustBeIntact(t, WAL, dir, c.want)
			if left, err := os.ReadDir(root); err != nil || len(left) != 1 {
				t.Errorf("leftover files: %v, %v", left, err)
			}
		})
	}
}

func TestFailedRekeyChangesNothing(t *testing.T) {
	dir := filled(t, WAL, nil)
	// Glob fails only on a malformed pattern.
	states, _ := filepath.Glob(filepath.Join(dir, snapshotDir, "*", "state.bin"))
	must(t, os.WriteFile(states[0], []byte("corrupt"), 0o600))
	before := mustFiles(t, filepath.Dir(dir))
	if _, err := Rekey(RekeyOptions{Driver: TestDriver, Dir: dir, SegmentBytes: segmentBytes, New: testKey, Log: hclog.NewNullLogger()}); err == nil {
		t.Fatal("a corrupt snapshot was copied")
	}
	after := mustFiles(t, filepath.Dir(dir))
	for path := range before {
		// Skip the .db file: it holds the segment list, which is rewritten whenever the log is
		// opened.
		if !bytes.Equal(before[path], after[path]) && filepath.Ext(path) != ".db" {
			t.Errorf("%s has changed", path)
		}
	}
	if len(after) != len(before) {
		t.Errorf("%d files became %d", len(before), len(after))
	}
}

// An encrypted entry is rejected if its index, term, type or data was changed. A plaintext entry is
// also rejected.
func TestEncryptedEntriesAreAuthenticated(t *testing.T) {
	dir := t.TempDir()
	disk, err := openStore(Bolt+encrypted, dir)
	must(t, err)
	defer disk.Close()
	must(t, disk.StoreLogs(entries(1, 3)))
	below := disk.(*sealedLog).Store
	var e raft.Log
	must(t, below.GetLog(2, &e))
	for name, change := range map[string]func(e *raft.Log){
		"index":      func(e *raft.Log) { e.Index = 3 },
		"term":       func(e *raft.Log) { e.Term = 2 },
		"type":       func(e *raft.Log) { e.Type = raft.LogNoop },
		"contents":   func(e *raft.Log) { e.Data = slices.Clone(e.Data); e.Data[30]++ },
		"plain text": func(e *raft.Log) { *e = *entries(2, 2)[0]; Sign([]*raft.Log{e}) },
	} {
		changed := e
		change(&changed)
		must(t, below.StoreLog(&changed))
		if err := disk.GetLog(changed.Index, new(raft.Log)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := Check(&e, 2); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), keyFile) {
		t.Errorf("without a key: %v", err)
	}
}

func TestEncryptedSnapshotIsBoundToMetadata(t *testing.T) {
	dir := filled(t, WAL, testKey)
	key, err := OpenKey(dir, testKey)
	must(t, err)
	// Glob fails only on a malformed pattern.
	metas, _ := filepath.Glob(filepath.Join(dir, snapshotDir, "*", metaFile))
	data, err := os.ReadFile(metas[1])
	must(t, err)
	data = bytes.Replace(data[:bytes.LastIndex(data, []byte(","))], []byte("10.0.0.1"), []byte("10.0.0.9"), 1)
	must(t, durable.WriteFile(metas[1], SignObject(data)))
	snaps, err := OpenSnapshots(dir, key, hclog.NewNullLogger())
	must(t, err)
	_, from, err := snaps.Open(filepath.Base(filepath.Dir(metas[1])))
	must(t, err)
	if _, err := io.ReadAll(from); !errors.Is(err, seal.ErrAuthentication) {
		t.Errorf("got %v", err)
	}
}

func TestFilesAreOwnerOnly(t *testing.T) {
	for _, kind := range []string{WAL, Bolt} {
		dir := filled(t, kind, testKey)
		if changed, err := durable.Restrict(dir); changed || err != nil {
			t.Errorf("%s: some files were accessible to other users, %v", kind, err)
		}
	}
}

// FuzzKeyFile checks that arbitrary key files cause errors rather than panics.
func FuzzKeyFile(f *testing.F) {
	f.Add([]byte(`{"format":1,"key":""}`))
	f.Add(SignObject([]byte(`{"format":1,"key":"AAAA"}`)))
	f.Fuzz(func(t *testing.T, data []byte) {
		w := new(wrappedKey)
		if parseObject(data, keyFormat, w) == nil {
			if _, err := w.open("", testKey); err == nil {
				t.Error("a forged key was unwrapped")
			}
		}
	})
}

// BenchmarkAppend measures the cost of encryption for single and batched appends.
func BenchmarkAppend(b *testing.B) {
	for _, kind := range []string{WAL, WAL + encrypted} {
		for _, n := range []int{1, 16} {
			b.Run(fmt.Sprintf("%s/%d", kind, n), func(b *testing.B) {
				disk, err := openStore(kind, testkit.MemoryDir(b))
				if err != nil {
					b.Fatal(err)
				}
				defer disk.Close()
				list := entries(1, uint64(n))
				b.SetBytes(int64(n) * 8 << 10)
				for next := uint64(1); b.Loop(); next += uint64(n) {
					for i := range list {
						list[i] = &raft.Log{Index: next + uint64(i), Term: 1, Data: make([]byte, 8<<10)}
					}
					if err := disk.StoreLogs(list); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// A lean rekey copies only the entries that the node itself needs.
func TestLeanRekeyOmitsRetainedEntries(t *testing.T) {
	dir := filled(t, WAL, nil)
	done, err := Rekey(RekeyOptions{Driver: TestDriver, Dir: dir, SegmentBytes: segmentBytes, Log: hclog.NewNullLogger(), Lean: true, New: seal.NewKey()})
	if err != nil || done != Encrypted {
		t.Fatal(done, err)
	}
	w := mustStore(t, WAL, dir)
	defer w.Close()
	first, _ := w.FirstIndex()
	last, err := w.LastIndex()
	if err != nil || first != 7 || last != 2005 { // the older snapshot ends at index 6
		t.Errorf("the log spans %d to %d, %v", first, last, err)
	}
}
