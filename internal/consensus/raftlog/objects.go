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

// A node's small metadata files are JSON objects, so that they are human-readable. The "format"
// member is the format version, and the last member is a checksum of all preceding bytes.
const sumMember = `"sum": "`

// WriteObject atomically and durably writes v, which must have a "format" member, to path.
func WriteObject(path string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(path, SignObject(data))
}

// ReadObject reads a file written by WriteObject into v. The file must have the given format
// version. If the file does not exist, the error wraps fs.ErrNotExist.
func ReadObject(path string, latest int, v any) error {
	data, err := os.ReadFile(path) //nolint:gosec // in the data directory
	if err != nil {
		return err
	}
	if err := parseObject(data, latest, v); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func parseObject(data []byte, latest int, v any) error {
	var head struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(data, &head); err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if err := CheckFormat(head.Format, latest); err != nil {
		return err
	}
	if err := CheckObject(data); err != nil {
		return err
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return nil
}

// CheckFormat returns an error unless format is the latest version.
func CheckFormat(format, latest int) error {
	switch {
	case format > latest:
		return fmt.Errorf("format %d was written by a newer release; this release supports format %d", format, latest)
	case format < 1:
		return fmt.Errorf("%w: format %d", ErrCorrupt, format)
	case format < latest:
		return fmt.Errorf("format %d was written by a pre-release version of Holdfast and is no longer supported; "+
			"export the data with that version and load it into a new cluster, or start with an empty directory", format)
	}
	return nil
}

// SignObject appends the checksum member to a non-empty JSON object.
func SignObject(data []byte) []byte {
	data = bytes.TrimSpace(bytes.TrimSuffix(bytes.TrimSpace(data), []byte("}")))
	data = append(bytes.Clone(data), ",\n  "...)
	return fmt.Appendf(data, `%s%08x"`+"\n}\n", sumMember, crc32.Checksum(data, castagnoli))
}

// CheckObject verifies the checksum member that SignObject has appended.
func CheckObject(data []byte) error {
	at := bytes.LastIndex(data, []byte(sumMember))
	if at >= 0 && bytes.HasPrefix(data[at+len(sumMember):], fmt.Appendf(nil, "%08x", crc32.Checksum(data[:at], castagnoli))) {
		return nil
	}
	return fmt.Errorf("%w: missing or incorrect checksum", ErrCorrupt)
}

// signMeta adds a checksum to the metadata of the snapshot in dir, if it has none.
func signMeta(dir string) error {
	path := filepath.Join(dir, metaFile)
	data, err := os.ReadFile(path) //nolint:gosec // in the data directory
	if err != nil || bytes.Contains(data, []byte(sumMember)) {
		return err
	}
	return durable.WriteFile(path, SignObject(data))
}

func checkMetas(dir string) error {
	names, err := fs.Glob(os.DirFS(dir), "*/"+metaFile)
	for _, name := range names {
		path := filepath.Join(dir, name)
		data, otherErr := os.ReadFile(path) //nolint:gosec // in the data directory
		// Raft writes the file; the checksum is added afterward.
		if otherErr == nil && bytes.Contains(data, []byte(sumMember)) {
			otherErr = CheckObject(data)
		}
		if otherErr != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", path, otherErr))
		}
	}
	return err
}
