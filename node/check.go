package node

import (
	"errors"

	"github.com/holdfast/holdfast/config"
)

// Check returns an error if a node with this configuration would not start because of its users, its
// certificates or the place of its backups. It reads their files and starts nothing.
func Check(c *config.Config) error {
	_, data := dataUsers(c)
	_, sentinel := sentinelUsers(c)
	_, backups := backupWriter(c)
	return errors.Join(data, sentinel, checkCertificates(c), backups, c.CheckScriptMemory(machineMemory()))
}
