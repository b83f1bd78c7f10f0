package config

import "cmp"

// NodePassword returns the password from which the cluster secret is derived if cluster-secret is
// not set. Redis replicas authenticate with masterauth, so that password is the same on all nodes.
func (c *Config) NodePassword() string { return cmp.Or(c.MasterAuth, c.RequirePass) }
