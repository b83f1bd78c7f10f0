package raftlog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast/holdfast/internal/sys/durable"
)

// The small files of a node are JSON objects, so that people can read them. The member "format" is
// the version of their contents. The last member is the checksum of the text before it.
const sumMember = `"sum": "`

// WriteObject replaces the object in a file by v, which needs a member "format". After a crash either
// the old object or the new one is there.
func WriteObject(path string, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(path, signObject(text))
}

// ReadObject reads into v what WriteObject has written. latest is the latest format that this release
// knows; others are refused. If there is no file, the error is fs.ErrNotExist.
func ReadObject(path string, latest int, v any) error {
	text, err := os.ReadFile(path) //nolint:gosec // in our own directory
	if err != nil {
		return err
	}
	if err := parseObject(text, latest, v); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func parseObject(text []byte, latest int, v any) error {
	var head struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(text, &head); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err := CheckFormat(head.Format, latest); err != nil {
		return err
	}
	if err := checkObject(text); err != nil {
		return err
	}
	if err := json.Unmarshal(text, v); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

// CheckFormat refuses every format but the latest.
func CheckFormat(format, latest int) error {
	switch {
	case format > latest:
		return fmt.Errorf("format %d was written by a newer release; this one knows %d", format, latest)
	case format < 1:
		return fmt.Errorf("%w: format %d", ErrDamaged, format)
	case format < latest:
		return fmt.Errorf("format %d was written by a pre-release version of Holdfast and is no longer supported; "+
			"export the data with that version and load it into a new cluster, or start with an empty directory", format)
	}
	return nil
}

// signObject adds the checksum to an object that has members.
func signObject(text []byte) []byte {
	text = bytes.TrimSpace(bytes.TrimSuffix(bytes.TrimSpace(text), []byte("}")))
	text = append(bytes.Clone(text), ",\n  "...)
	return fmt.Appendf(text, `%s%08x"`+"\n}\n", sumMember, crc32.Checksum(text, castagnoli))
}

// checkObject compares an object with its checksum.
func checkObject(text []byte) error {
	at := bytes.LastIndex(text, []byte(sumMember))
	if at >= 0 && bytes.HasPrefix(text[at+len(sumMember):], fmt.Appendf(nil, "%08x", crc32.Checksum(text[:at], castagnoli))) {
		return nil
	}
	return fmt.Errorf("%w: the checksum is missing or does not match", ErrDamaged)
}

// signDescription adds a checksum to the description of the snapshot in dir, if it has none.
func signDescription(dir string) error {
	path := filepath.Join(dir, descriptionFile)
	text, err := os.ReadFile(path) //nolint:gosec // in our own directory
	if err != nil || bytes.Contains(text, []byte(sumMember)) {
		return err
	}
	return durable.WriteFile(path, signObject(text))
}

// checkDescriptions compares the descriptions of all snapshots in dir with their checksums.
func checkDescriptions(dir string) error {
	names, err := fs.Glob(os.DirFS(dir), "*/"+descriptionFile)
	for _, name := range names {
		path := filepath.Join(dir, name)
		text, bad := os.ReadFile(path)                             //nolint:gosec // in our own directory
		if bad == nil && bytes.Contains(text, []byte(sumMember)) { // raft writes it, and it is signed later
			bad = checkObject(text)
		}
		if bad != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", path, bad))
		}
	}
	return err
}
