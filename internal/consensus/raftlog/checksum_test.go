package raftlog

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/testkit"
)

// mustFiles reads all files in dir, truncating WAL segments to the part in use.
func mustFiles(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		files[path], err = os.ReadFile(path)
		if filepath.Ext(path) == ".wal" {
			files[path] = files[path][:4096]
		}
		return err
	}))
	return files
}

// eachChange flips one bit every step bytes in each file in dir, and calls check after each flip.
// It skips most zero bytes, which are usually unused.
func eachChange(t *testing.T, dir string, step int, check func(change string)) {
	t.Helper()
	files := mustFiles(t, dir)
	for path, data := range files {
		for at := range data {
			if at%step != 0 || data[at] == 0 && at%61 != 0 {
				continue
			}
			changed := bytes.Clone(data)
			changed[at] ^= 1 << (at / step % 8)
			must(t, os.WriteFile(path, changed, 0o600))
			check(fmt.Sprintf("%s, byte %d", filepath.Base(path), at))
			for path, data := range files {
				must(t, os.WriteFile(path, data, 0o600))
			}
		}
	}
}

// P1: no matter which byte of the log is corrupted, reading an entry either returns it intact or
// fails. The only exception is the final byte of the last write, because losing it is
// indistinguishable from a torn write.
func TestLogCorruptionIsDetected(t *testing.T) {
	// Test fewer bytes of the WAL, because it is slower to open.
	for kind, step := range map[string]int{WAL: 13, Bolt: 1, WAL + encrypted: 31} {
		t.Run(kind, func(t *testing.T) {
			dir := testkit.MemoryDir(t)
			var failed error
			s := mustOpen(t, kind, dir, &failed)
			for i := uint64(1); i <= 9; i += 3 {
				must(t, s.StoreLogs(entries(i, i+2)))
			}
			must(t, s.disk.Close())
			detected, short := 0, 0
			eachChange(t, dir, step, func(change string) {
				last, err := readAll(t, kind, dir)
				switch {
				case err != nil:
					detected++
				case last == 6 && strings.Contains(change, ".wal"):
					short++
				case last != 9:
					t.Errorf("%s: the log ends with %d", change, last)
				}
			})
			if detected < 20 || short > 1 {
				t.Errorf("%d corruptions were detected, %d looked like torn writes", detected, short)
			}
		})
	}
}

// readAll verifies all entries of a log and returns the last index.
func readAll(t *testing.T, kind, dir string) (last uint64, err error) {
	t.Helper()
	back, err := openStore(kind, dir)
	if err != nil {
		return 0, err
	}
	defer back.Close()
	if last, err = back.LastIndex(); err != nil {
		return 0, err
	}
	for i := uint64(1); i <= last; i++ {
		var e raft.Log
		if err := back.GetLog(i, &e); err != nil {
			return 0, err
		}
		if string(e.Data) != fmt.Sprintf("entry %d", i) || e.Term != 1 || e.Type != raft.LogCommand {
			t.Errorf("corrupt entry %d was accepted: %+v", i, e)
		}
	}
	return last, nil
}

// A corrupt byte never makes a node silently lose its term or vote (P1).
func TestStableFileCorruptionIsDetected(t *testing.T) {
	for name, key := range map[string]*seal.Key{"plain": nil, "encrypted": testKey} {
		t.Run(name, func(t *testing.T) { changeVote(t, key) })
	}
}

func changeVote(t *testing.T, key *seal.Key) {
	t.Helper()
	dir := testkit.MemoryDir(t)
	open := func() (*Stable, error) { return OpenStable(dir, key, func(error) {}) }
	s, err := open()
	must(t, err)
	for i := range uint64(4) {
		must(t, s.SetUint64([]byte(keyTerm), 5+i))
		must(t, s.SetUint64([]byte(keyVoteTerm), 5+i))
		must(t, s.Set([]byte(keyVoteCandidate), fmt.Appendf(nil, "n%d", i)))
	}
	must(t, s.Close())
	detected := 0
	eachChange(t, dir, 1, func(change string) {
		s, err := open()
		if err != nil {
			detected++
			return
		}
		defer s.Close()
		t.Errorf("%s: accepted as %v", change, s.state())
	})
	if detected < 8 {
		t.Errorf("only %d corruptions were detected", detected)
	}
}
