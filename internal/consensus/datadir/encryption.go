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

// openKey loads the data encryption key. It changes nothing if the master key is wrong.
func (s *Dir) openKey() error {
	master, err := readKey(s.opts.EncryptionKeyFile)
	if err != nil {
		return err
	}
	s.key, err = raftlog.OpenKey(s.dir.raftPath(), master)
	return err
}

func readKey(path string) (*seal.Key, error) {
	if path == "" {
		return nil, nil //nolint:nilnil // no encryption, no key
	}
	key, err := seal.ReadKey(path)
	if err != nil {
		return nil, fmt.Errorf("encryption key: %w", err)
	}
	return key, nil
}

// Rekey encrypts a stopped node's files with the key in opts.EncryptionKeyFile, or decrypts them if
// that field is empty. oldKeyFile is the path of the current key, or "" if the files are not
// encrypted. Only the Dir, EncryptionKeyFile and Logger options are used. Rekey is crash-safe and
// returns a summary of what it did.
func Rekey(opts *Options, oldKeyFile string) (report string, err error) {
	old, err := readKey(oldKeyFile)
	if err != nil {
		return "", err
	}
	next, err := readKey(opts.EncryptionKeyFile)
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(filepath.Join(opts.Dir, lockFile)); err != nil {
		return "", fmt.Errorf("not a data directory: %w", err)
	}
	dir, err := openDirectory(opts.Dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, dir.release()) }()
	// Fail early if the identity is unreadable, for example because it has a newer format.
	if _, err := dir.loadIdentity(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if next == nil { // decrypt the secrets first, because the data key is about to be deleted
		if err := dir.rewriteSecrets(old, false); err != nil {
			return "", err
		}
	}
	log := cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	lean := !hasSpaceForCopy(dir.raftPath())
	if lean {
		log.Warn("not enough disk space to rewrite all files; dropping the history retained for point-in-time recovery")
	}
	done, err := raftlog.Rekey(raftlog.RekeyOptions{
		Driver: opts.LogDriver, Dir: dir.raftPath(), SegmentBytes: segmentSize(volumeOf(dir.raftPath())), Log: loglimit.Raft(log), Lean: lean, Old: old, New: next,
	})
	if err == nil && next != nil {
		err = dir.rewriteSecrets(next, true)
	}
	if err == nil {
		err = durable.CopyOwner(dir.raftPath(), filepath.Join(dir.path, lockFile))
	}
	if err != nil {
		return "", err
	}
	return done.String(), nil
}

func hasSpaceForCopy(dir string) bool {
	v, err := volumeOf(dir)
	size := int64(0)
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, bad error) error {
		if bad != nil {
			return bad // reported later, when the files are read
		}
		info, bad := e.Info()
		if bad == nil {
			size += info.Size()
		}
		return bad
	})
	return err != nil || size < v.Free
}
