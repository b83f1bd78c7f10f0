package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/holdfast/holdfast/internal/consensus/loglimit"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// openKey finds the key of the files. Without the right master key it changes nothing.
func (s *Dir) openKey() error {
	master, err := readKey(s.cfg.EncryptionKeyFile)
	if err != nil {
		return err
	}
	s.key, err = raftlog.OpenKey(s.dir.raft(), master)
	return err
}

// readKey reads a master key from a file; nil if there is no file.
func readKey(path string) (*seal.Key, error) {
	if path == "" {
		return nil, nil //nolint:nilnil // plain text has no key
	}
	key, err := seal.ReadKey(path)
	if err != nil {
		return nil, fmt.Errorf("encryption key: %w", err)
	}
	return key, nil
}

// Rekey makes the files of a node, which does not run, as cfg says: encrypted with the key in
// EncryptionKeyFile, or in plain text without one. Of cfg it uses only Dir, EncryptionKeyFile and
// Logger. oldKeyFile has the key with which they are encrypted now, "" if they are not. After a
// crash the files are as they were or as they should be. The report says what was done.
func Rekey(cfg *Options, oldKeyFile string) (report string, err error) {
	old, err := readKey(oldKeyFile)
	if err != nil {
		return "", err
	}
	next, err := readKey(cfg.EncryptionKeyFile)
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(filepath.Join(cfg.Dir, lockFile)); err != nil {
		return "", fmt.Errorf("no node has run here: %w", err)
	}
	dir, err := openDirectory(cfg.Dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, dir.release()) }()
	if _, err := dir.stored(); err != nil && !errors.Is(err, fs.ErrNotExist) { // of a newer release, for example
		return "", err
	}
	if next == nil { // the key of the files is about to go
		if err := dir.rewriteRing(old, false); err != nil {
			return "", err
		}
	}
	log := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	lean := !fitsAgain(dir.raft())
	if lean {
		log.Warn("there is no space to write everything anew: what is kept for the past is left out")
	}
	done, err := raftlog.Rekey(raftlog.Rekeying{
		Dir: dir.raft(), SegmentBytes: sizeSegments(volumeOf(dir.raft())), Log: loglimit.Raft(log), Lean: lean, Old: old, New: next,
	})
	if err == nil && next != nil {
		err = dir.rewriteRing(next, true)
	}
	if err == nil {
		err = durable.SameOwner(dir.raft(), filepath.Join(dir.path, lockFile))
	}
	if err != nil {
		return "", err
	}
	return done.String(), nil
}

// fitsAgain reports whether there is space for a copy of a directory.
func fitsAgain(dir string) bool {
	v, err := volumeOf(dir)
	size := int64(0)
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, bad error) error {
		if bad != nil {
			return bad // it shows when the files are read
		}
		info, bad := e.Info()
		if bad == nil {
			size += info.Size()
		}
		return bad
	})
	return err != nil || size < v.Free
}
