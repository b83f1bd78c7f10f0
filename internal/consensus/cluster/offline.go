package cluster

import "github.com/holdfast/holdfast/internal/consensus/datadir"

// Aliases of types in package datadir.
type (
	History     = datadir.History
	Recovery    = datadir.Recovery
	Beginning   = datadir.Beginning
	SpaceConfig = datadir.SpaceConfig
)

// Aliases of errors and functions in package datadir.
var (
	ErrNoNode    = datadir.ErrNoNode
	ErrNoConsent = datadir.ErrNoConsent
	BaseID       = datadir.BaseID
	DeriveSecret = datadir.DeriveSecret
	Leave        = datadir.Leave
	OpenHistory  = datadir.OpenHistory
	StoredID     = datadir.StoredID
)

// Rekey calls datadir.Rekey.
func Rekey(cfg Config, oldKeyFile string) (string, error) {
	return datadir.Rekey(cfg.dirOptions(), oldKeyFile)
}

// Recover calls datadir.Recover.
func Recover(cfg Config, accept string) (Recovery, error) {
	opts, err := cfg.DirOptions()
	if err != nil {
		return Recovery{}, err
	}
	return datadir.Recover(opts, accept)
}

// Begin calls datadir.Begin.
func Begin(cfg Config, b *Beginning) error {
	opts, err := cfg.DirOptions()
	if err != nil {
		return err
	}
	return datadir.Begin(opts, b)
}
