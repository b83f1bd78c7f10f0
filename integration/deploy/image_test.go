package deploy_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// images builds container images in a private store with buildah, which needs no daemon.
type images struct {
	t     testing.TB
	store []string // the buildah command with its storage flags
	tree  string   // a copy of the files tracked by git
}

func newImages(t *testing.T) *images {
	t.Helper()
	dir := t.TempDir()
	m := &images{t: t, tree: filepath.Join(dir, "tree"), store: []string{
		"buildah", "--storage-driver", "vfs", "--root", filepath.Join(dir, "store"), "--runroot", filepath.Join(dir, "run"),
	}}
	if err := os.Mkdir(m.tree, 0o755); err != nil {
		t.Fatal(err)
	}
	m.run(testkit.Root(), "sh", "-c", `git ls-files -z | tar --create --null --files-from=- | tar --extract -C "$0"`, m.tree)
	return m
}

// run runs a command and returns its standard output.
func (m *images) run(dir string, args ...string) string {
	m.t.Helper()
	cmd := exec.CommandContext(m.t.Context(), args[0], args[1:]...)
	cmd.Dir = dir
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// buildah runs buildah and returns its standard output.
func (m *images) buildah(args ...string) string {
	m.t.Helper()
	return m.run(m.tree, slices.Concat(m.store, args)...)
}

// make runs a Makefile target with buildah in place of docker.
func (m *images) make(target string, flags ...string) {
	m.t.Helper()
	builder := slices.Concat(m.store, []string{"bud", "--format", "docker", "--isolation", "chroot", "--pull-never"}, flags)
	m.run(m.tree, "make", target, "VERSION=test", "BUILDER="+strings.Join(builder, " "))
}

// toolchain creates a base image from this machine's shell. It returns build flags that select this
// image and the local Go installation instead of the official image.
func (m *images) toolchain() []string {
	m.t.Helper()
	name := m.buildah("from", "scratch")
	shell := m.run("", "realpath", "/bin/sh")
	m.buildah("copy", "--quiet", name, shell, "/bin/sh")
	for field := range strings.FieldsSeq(m.run("", "ldd", shell)) {
		if filepath.IsAbs(field) {
			m.buildah("copy", "--quiet", name, field, field)
		}
	}
	m.buildah("config", "--env", "PATH=/go/root/bin:/bin", "--env", "GOPROXY=off", "--env", "GOFLAGS=-buildvcs=false",
		"--env", "GOMODCACHE=/go/modules", "--env", "GOCACHE=/go/cache", "--env", "GOTMPDIR=/go/cache", name)
	m.buildah("commit", "--quiet", name, "toolchain")
	flags := []string{"--build-arg", "BASE=localhost/toolchain"}
	for from, to := range map[string]string{"GOROOT": "/go/root", "GOMODCACHE": "/go/modules", "GOCACHE": "/go/cache"} {
		flags = append(flags, "--volume", m.run("", "go", "env", from)+":"+to)
	}
	return flags
}

// containerSetup is the part of an image's configuration that the test uses.
type containerSetup struct {
	Docker struct {
		Config struct {
			User        string
			Entrypoint  []string
			Healthcheck struct{ Test []string }
		} `json:"config"`
	}
}

// Both images build from the files tracked by git. A container started from either image runs as
// the image's user, serves clients and passes the image's health check.
func TestImagesServe(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		testkit.Unavailable(t, "creating files owned by other users requires root")
	}
	testkit.Need(t, "buildah")
	if !testkit.Sandbox(t) {
		return
	}
	m := newImages(t)
	for _, image := range []struct {
		target string
		flags  []string
	}{
		{"docker-packed", nil},
		{"docker", m.toolchain()},
	} {
		m.make(image.target, image.flags...)
		m.checkServes("holdfast:test")
	}
}

// checkServes starts a container, waits until it is healthy, writes to it and stops it.
func (m *images) checkServes(image string) {
	m.t.Helper()
	var s containerSetup
	if err := json.Unmarshal([]byte(m.buildah("inspect", "--type", "image", image)), &s); err != nil {
		m.t.Fatal(err)
	}
	config := s.Docker.Config
	if config.User != "65532:65532" || len(config.Healthcheck.Test) < 2 {
		m.t.Fatalf("image has user %q and health check %q", config.User, config.Healthcheck.Test)
	}
	name := m.buildah("from", image)
	inside := slices.Concat(m.store, []string{"run", "--isolation", "chroot", name, "--"})
	p := testkit.NewProcess(m.t, testkit.Command{
		Name: name, Dir: m.t.TempDir(), Path: inside[0], Args: slices.Concat(inside[1:], config.Entrypoint),
	})
	p.Start()
	// Each buildah run sets up /dev in the container, so concurrent runs can interfere. Wait for
	// the port before starting the health check.
	testkit.Eventually(m.t, harness.Timeout, "an open port", func() error {
		c, err := testkit.Dial("127.0.0.1:6379", time.Second)
		if err == nil {
			_ = c.Close()
		}
		return err
	})
	testkit.Eventually(m.t, harness.Timeout, "a healthy container", func() error {
		check := slices.Concat(inside, config.Healthcheck.Test[1:])
		return exec.CommandContext(m.t.Context(), check[0], check[1:]...).Run()
	})
	c := testkit.MustDial(m.t, "127.0.0.1:6379")
	testkit.Eventually(m.t, harness.Timeout, "a write", func() error {
		r, err := c.Do("SET", "greeting", "hello")
		return cmp.Or(err, r.Err())
	})
	_ = c.Send("SHUTDOWN") // buildah does not forward signals
	if code := p.WaitExit(harness.Timeout); code != 0 {
		m.t.Errorf("container exited with code %d", code)
	}
}
