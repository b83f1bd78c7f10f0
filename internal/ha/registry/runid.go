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

// runIDFile holds the run id of the node: 40 hex digits, as in Redis and Sentinel. It is made at
// the first start and kept, because Sentinel clients distinguish nodes by it.
const runIDFile = datadir.RunIDFile

// storedRunID returns the run id in dir, or "" if there is none yet.
func StoredRunID(dir string) (string, error) {
	path := filepath.Join(dir, runIDFile)
	text, err := os.ReadFile(path) //nolint:gosec // a fixed name in our own directory
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case err != nil:
		return "", fmt.Errorf("read run id: %w", err)
	}
	id := strings.TrimSpace(string(text))
	if raw, err := hex.DecodeString(id); err != nil || len(raw) != 20 {
		return "", fmt.Errorf("%s does not hold 40 hex digits", path)
	}
	return id, nil
}

// runID reads the run id in dir, or makes one and stores it there.
func RunID(dir string) (string, error) {
	if id, err := StoredRunID(dir); id != "" || err != nil {
		return id, err
	}
	raw := make([]byte, 20)
	if _, err := rand.Read(raw); err != nil {
		return "", fmt.Errorf("make run id: %w", err)
	}
	id := hex.EncodeToString(raw)
	if err := durable.WriteFile(filepath.Join(dir, runIDFile), []byte(id+"\n")); err != nil {
		return "", fmt.Errorf("store run id: %w", err)
	}
	return id, nil
}
