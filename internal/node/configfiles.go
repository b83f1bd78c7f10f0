package node

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/ha/users"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// filePollInterval is how often the config files are compared with the running node.
const filePollInterval = 3 * time.Second

// fileCheck is the result of one such comparison. It is immutable.
type fileCheck struct {
	unapplied []string // names of the settings that a restart would change
	secret    string   // the files' cluster-secret, or "" if it is unset or unknown
}

var errNoConfigFile = errors.New("the configuration was not loaded from a regular file")

// loadFiles returns the configuration that this node would have if it started now.
func (n *Node) loadFiles() (*config.Config, users.Configured, error) {
	running := n.settings.Config()
	info, err := os.Stat(running.File)
	if err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return nil, users.Configured{}, errNoConfigFile
	}

	c, err := running.Reload()
	if err != nil {
		return nil, users.Configured{}, err
	}

	configured, err := users.Read(c)
	return c, configured, err
}

// watchFiles looks for edits of the config files until ctx is canceled, so that status can report
// those that await a restart. It never applies an edit.
func (n *Node) watchFiles(ctx context.Context) error {
	for clock.Sleep(ctx, filePollInterval) {
		n.fileCheck.Store(n.checkFiles())
	}
	return nil
}

func (n *Node) checkFiles() *fileCheck {
	c, configured, err := n.loadFiles()
	if errors.Is(err, errNoConfigFile) {
		return nil
	}
	if err != nil {
		return &fileCheck{unapplied: []string{`invalid directives (see "holdfast check-config")`}}
	}

	check := &fileCheck{secret: c.ClusterSecret}
	check.unapplied = n.reconciler.Observe(configuredValues(c, configured))

	running := localAccess(n.settings.Config(), n.configuredUsers)
	for _, setting := range localAccess(c, configured) {
		if !slices.Contains(running, setting) {
			check.unapplied = append(check.unapplied, setting.Name)
		}
	}
	return check
}

// localAccess returns the unreplicated settings that control access to a node.
func localAccess(c *config.Config, configured users.Configured) []config.Setting {
	data, sentinel := c.TLS, c.SentinelPortTLS()
	return append(registry.AccessSettings(c, configured.Sentinel("")),
		registry.Group("sentinel-requirepass", c.SentinelRequirePass),
		registry.Group("protected-mode", c.ProtectedMode),
		registry.Group("CA paths", data.CACertFile, data.CACertDir, sentinel.CACertFile, sentinel.CACertDir),
	)
}

// unappliedSettings names what this node's files specify but the running node does not enforce.
func (n *Node) unappliedSettings() []string {
	names := n.certs.Unapplied()
	if check := n.fileCheck.Load(); check != nil {
		names = append(names, check.unapplied...)
	}
	return names
}

// secretDiffers reports whether this node would restart with a secret other than the cluster's.
func (n *Node) secretDiffers() bool {
	configured := n.settings.Config().ClusterSecret
	if check := n.fileCheck.Load(); check != nil && check.secret != "" {
		configured = check.secret
	}

	if configured == "" {
		return n.raft.SecretDiffers() // the secret is derived from a password
	}
	return configured != n.raft.Secret()
}
