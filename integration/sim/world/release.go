//go:build linux

package world

import "github.com/holdfast/holdfast/internal/command"

// installReleases makes the processes in w.oldReleases behave like a build without apply level 2.
func (w *world) installReleases() {
	command.SupportedLevel = func() int {
		if w.oldReleases[w.kernel.Current()] {
			return command.Level - 1
		}
		return command.Level
	}
}
