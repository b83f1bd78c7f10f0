// Package overlay builds a program against a modified Go standard library, using the -overlay flag
// of the go command. The modified runtime schedules goroutines from a seed, groups them into
// processes that can be stopped and killed, and hands network and file operations to package
// kernel. Neither the Go installation nor the source tree is changed.
package overlay

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed added
var added embed.FS

// goRelease is the Go release whose runtime the edits were written for.
const goRelease = "go1.26"

// ErrUnsupported means that the overlay does not fit the installed Go version.
var ErrUnsupported = errors.New("the simulator supports only " + goRelease + " on Linux")

// Build compiles the main package pkg to the file out. If patch is not empty, it names a diff in
// Git's format that is applied to a copy of the module's source files first. Build must run inside
// the workspace.
func Build(ctx context.Context, pkg, patch, out string) error {
	env, err := run(ctx, "", "go", "env", "GOVERSION", "GOOS", "GOROOT", "GOWORK")
	if err != nil {
		return err
	}
	version, system, module := env[0], env[1], filepath.Dir(env[3])
	if !strings.HasPrefix(version+".", goRelease+".") || system != "linux" {
		return fmt.Errorf("%w, not %s on %s", ErrUnsupported, version, system)
	}
	dir, err := os.MkdirTemp("", "holdfast-overlay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	// The go command refuses to replace files in the module cache, which is where it keeps the
	// toolchains that it downloads. A link hides the location.
	goroot := filepath.Join(dir, "goroot")
	if err := os.Symlink(env[2], goroot); err != nil {
		return err
	}
	files, err := editLibrary(filepath.Join(goroot, "src"))
	if err != nil {
		return err
	}
	replacements := map[string]string{}
	for path, text := range files {
		replacements[path] = filepath.Join(dir, path)
		err = errors.Join(err, writeFile(replacements[path], []byte(text)))
	}
	if patch != "" {
		err = errors.Join(err, applyPatch(ctx, patch, module, dir, replacements))
	}
	index := filepath.Join(dir, "overlay.json")
	text, _ := json.Marshal(map[string]any{"Replace": replacements}) // strings cannot fail
	if err := errors.Join(err, writeFile(index, text)); err != nil {
		return err
	}
	// With -trimpath, the build cache does not depend on the location of the module or of dir.
	// Stack traces need no debug information, which would make each mutant slower to build.
	_, err = run(ctx, module, "env", "GOROOT="+goroot, "GOTOOLCHAIN=local", "CGO_ENABLED=0", filepath.Join(goroot, "bin/go"),
		"build", "-trimpath", "-pgo=off", "-buildvcs=false", "-gcflags=all=-dwarf=false", "-ldflags=-s -w",
		"-tags", "simulation,poison", "-overlay", index, "-o", out, pkg)
	return err
}

// editLibrary returns the contents of all changed and added files below src, keyed by path.
func editLibrary(src string) (map[string]string, error) {
	files := map[string]string{}
	for _, e := range slices.Concat(scheduling, processes, determinism, devices) {
		path := filepath.Join(src, e.file)
		if _, ok := files[path]; !ok {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, fmt.Errorf("%w: %w", ErrUnsupported, err)
			}
			files[path] = string(text)
		}
		if n := strings.Count(files[path], e.old); n == 0 || n > 1 && !e.everywhere {
			return nil, fmt.Errorf("%w: %s contains %q %d times", ErrUnsupported, e.file, e.old, n)
		}
		files[path] = strings.ReplaceAll(files[path], e.old, strings.ReplaceAll(e.new, "$0", e.old))
	}
	for name, pkg := range addedTo {
		text, err := added.ReadFile("added/" + name + ".go.txt")
		if err != nil {
			return nil, err
		}
		files[filepath.Join(src, pkg, "simulation.go")] = string(text)
	}
	return files, nil
}

// applyPatch copies the files that patch changes from module to dir, patches the copies, and adds
// them to replacements.
func applyPatch(ctx context.Context, patch, module, dir string, replacements map[string]string) error {
	patch, err := filepath.Abs(patch)
	if err != nil {
		return err
	}
	stats, err := run(ctx, module, "git", "apply", "--numstat", patch)
	if err != nil {
		return err
	}
	for _, line := range stats {
		path := filepath.Join(module, line[strings.LastIndexByte(line, '\t')+1:])
		replacements[path] = filepath.Join(dir, path)
		text, err := os.ReadFile(path)
		if err := errors.Join(err, writeFile(replacements[path], text)); err != nil {
			return err
		}
	}
	_, err = run(ctx, filepath.Join(dir, module), "git", "apply", patch)
	return err
}

func writeFile(path string, data []byte) error {
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600))
}

// run executes a command in dir and returns the lines of its standard output.
func run(ctx context.Context, dir, name string, args ...string) ([]string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%v: %w\n%s", cmd, err, stderr.String())
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n"), nil
}
