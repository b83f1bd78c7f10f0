// Package buildinfo reports the version of Holdfast that is linked into the running program.
package buildinfo

import "runtime/debug"

const module = "github.com/holdfast/holdfast"

// version is set by the linker to override the module version; see VERSION in the Makefile.
var version string

// Version returns the version of the Holdfast module, whether it is the main module or a dependency
// of a program that embeds a node. The result is a tag such as "v1.2.3", a Go pseudo-version for an
// untagged commit, or "dev" if the build recorded no version.
func Version() string {
	if version != "" {
		return version
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "dev"
	}
	return moduleVersion(info)
}

func moduleVersion(info *debug.BuildInfo) string {
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path != module {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		if m.Version != "" && m.Version != "(devel)" {
			return m.Version
		}
	}
	return "dev"
}
