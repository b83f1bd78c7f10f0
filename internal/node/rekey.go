package node

import (
	"log/slog"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
)

// Rekey makes the files of a node that is stopped as the configuration says: encrypted with the key
// in encryption-key-file, or in plain text without one. oldKeyFile has the key with which they are
// encrypted now, "" if they are not. The report says what was done, for people.
func Rekey(cfg *config.Config, log *slog.Logger, oldKeyFile string) (report string, err error) {
	report, err = cluster.Rekey(cluster.Config{Dir: cfg.Dir, EncryptionKeyFile: cfg.EncryptionKeyFile, Logger: log}, oldKeyFile)
	if err != nil {
		return "", err
	}
	return report + "\n", nil
}
