// Package kubernetes_test follows docs/guides/kubernetes.md on a real Kubernetes cluster: the kind
// cluster that HOLDFAST_KIND names, or else a single node that the test starts.
package kubernetes_test

import (
	"bytes"
	"flag"
	"fmt"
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

func TestMain(m *testing.M) {
	// The scenarios mostly wait, so run all at once. A sandbox does not inherit the flag.
	_ = flag.Set("test.parallel", "5")
	os.Exit(testkit.MainUnlessShort(m))
}

// timeout detects hangs. Pods wait for cached DNS records and for restart backoff.
const timeout = 5 * time.Minute

// shell runs scripts in a directory.
type shell struct {
	t   *testing.T
	dir string
	env []string // added to the environment
}

// try runs a script and returns its standard output. The error includes all output.
func (s *shell) try(script string) (string, error) {
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", script) // also used during cleanup
	testkit.KillWithParent(cmd)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stderr = s.dir, slices.Concat(os.Environ(), s.env), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// run is like try but fails the test on error.
func (s *shell) run(script string) string {
	s.t.Helper()
	out, err := s.try(script)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

func (s *shell) write(name, text string) {
	s.t.Helper()
	harness.WriteExecutable(s.t, filepath.Join(s.dir, name), []byte(text))
}

// await polls cond, which starts processes and is therefore called only once per second.
func (s *shell) await(what string, cond func() error) {
	s.t.Helper()
	testkit.Eventually(s.t, timeout, what, func() error {
		err := cond()
		if err != nil {
			testkit.Pause(s.t.Context(), time.Second)
		}
		return err
	})
}

// buildImages writes an archive for each image. Holdfast's image has two names: those of the
// versions that the guide installs and upgrades to.
const buildImages = `
buildah() { command buildah --storage-driver vfs --root "$PWD/store" --runroot "$PWD/store-run" "$@"; }
mkdir -p context/{bin,deploy}
cp -r "$ROOT/deploy/image" context/deploy
cp "$ROOT/LICENSE" context
touch context/bin/THIRD_PARTY_LICENSES
cp "$BINARY" context/bin/holdfast
cp "$WORKLOAD" context/workload
buildah bud --isolation chroot --file "$ROOT/Dockerfile" --target packed --tag holdfast context
printf 'FROM scratch\nCOPY workload /\nUSER 65532\nENTRYPOINT ["/workload"]\n' >context/Dockerfile
buildah bud --isolation chroot --tag workload context
buildah push workload docker-archive:workload.tar:localhost/workload:test
for tag in "$FIRST_TAG" "$NEXT_TAG"; do
	buildah push holdfast "docker-archive:holdfast-$tag.tar:$REPOSITORY:$tag"
done
`

// startCluster returns a shell in which helm and kubectl use a cluster that has the images. It
// returns nil if the test has been run in a sandbox instead.
func startCluster(t *testing.T) *shell {
	t.Helper()
	if os.Getuid() != 0 {
		testkit.Unavailable(t, "building images and running pods require root")
	}
	testkit.Need(t, "buildah", "kubectl", "openssl")
	guide := harness.ReadRepoFile(t, guidePath)
	s := &shell{t: t, dir: testkit.DiskDir(t)}
	s.env = []string{
		"ROOT=" + testkit.Root(), "BINARY=" + testkit.Binary(t), "WORKLOAD=" + testkit.Program(t, "integration/kubernetes/workload"),
		"REPOSITORY=" + harness.Between(t, guide, "image: {repository: ", ","),
		"FIRST_TAG=" + harness.Between(t, guide, ", tag: ", "}"),
		"NEXT_TAG=" + harness.Between(t, guide, "image: {tag: ", "}"),
		"PATH=" + s.dir + ":" + os.Getenv("PATH"), "KUBECONFIG=" + s.dir + "/kubeconfig", "KUBECACHEDIR=" + s.dir + "/cache", "NO_PROXY=*",
	}
	s.run(`ln -s "$(CGO_ENABLED=0 GOWORK=off go -C "$ROOT" tool -n -modfile=tools/helm.mod helm)" helm`)
	if os.Getenv("HOLDFAST_KIND") != "" {
		s.run(buildImages + `kind get kubeconfig --name "$HOLDFAST_KIND" >kubeconfig
			for image in *.tar; do kind load image-archive --name "$HOLDFAST_KIND" $image; done`)
		return s
	}
	testkit.Need(t, "containerd", "runc", "iptables", "kubelet", "etcd", "coredns")
	if !testkit.Sandbox(t) {
		return nil
	}
	s.run(buildImages)
	startNode(t, s)
	return s
}

func startNode(t *testing.T, s *shell) {
	t.Helper()
	node := testkit.NewProcess(t, testkit.Command{
		Name: "node", Path: harness.RepoPath("integration/kubernetes/testdata/node.sh"), Args: []string{s.dir}, Dir: s.dir,
	})
	node.Start()
	t.Cleanup(func() {
		if code := node.Term(timeout); code != 0 {
			t.Errorf("node.sh exited with code %d", code)
		}
		if t.Failed() {
			logs, _ := s.try("tail --lines 5 log/*")
			t.Log(logs)
		}
	})
	s.await("the node is ready", func() error {
		if !node.Running() {
			t.Fatal("the node has stopped")
		}
		return testkit.Check(node.LogContains("the node is ready"), "not logged yet")
	})
}
