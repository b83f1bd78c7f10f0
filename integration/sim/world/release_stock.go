//go:build linux && !level2

package world

// installReleases does nothing, because this build has only one apply level.
func (*world) installReleases() {}
