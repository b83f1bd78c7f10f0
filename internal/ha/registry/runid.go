package registry

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// runIDFile holds the node's run ID: 40 hex digits, as in Redis. Unlike in Redis, the ID survives
// restarts, because Sentinel clients identify nodes by it.
const runIDFile = datadir.RunIDFile

// StoredRunID returns the run ID stored in dir, or "" if there is none.
func StoredRunID(dir string) (string, error) {
	path := filepath.Join(dir, runIDFile)
	text, err := os.ReadFile(path) //nolint:gosec // fixed name in the data directory
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case err != nil:
		return "", fmt.Errorf("read run ID: %w", err)
	}
	id := strings.TrimSpace(string(text))
	if raw, err := hex.DecodeString(id); err != nil || len(raw) != 20 {
		return "", fmt.Errorf("%s is corrupt: expected 40 hex digits", path)
	}
	return id, nil
}

// RunID returns the run ID stored in dir, generating and storing one if necessary. If dir is "",
// RunID returns a new ID without storing it.
func RunID(dir string) (string, error) {
	if dir == "" {
		return newRunID(), nil
	}
	if id, err := StoredRunID(dir); id != "" || err != nil {
		return id, err
	}
	id := newRunID()
	if err := durable.WriteFile(filepath.Join(dir, runIDFile), []byte(id+"\n")); err != nil {
		return "", fmt.Errorf("store run ID: %w", err)
	}
	return id, nil
}

func newRunID() string {
	raw := make([]byte, 20)
	_, _ = rand.Read(raw) // never fails
	return hex.EncodeToString(raw)
}
