package config

import "time"

// CommitTimeout returns how long a node waits for its own log entries to be committed.
func (c *Config) CommitTimeout() time.Duration {
	const elections = 20
	return elections * c.ElectionTimeout
}

// MasterTimeout returns how long a node may be reported as master after its last confirmation.
func (c *Config) MasterTimeout() time.Duration { return 2 * c.ElectionTimeout }
