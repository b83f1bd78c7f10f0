package deploy_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// workstation simulates an operator's machine, from which ssh reaches hosts that have the Debian
// package installed. Each host has its own network namespace and root directory.
type workstation struct {
	dir     string // working directory
	roots   string // parent of the hosts' root directories, which are named by address
	hosts   []string
	network *testkit.Network
}

// fakeSSH runs a command on a host.
const fakeSSH = `#!/bin/bash
exec nsenter --net="$ROOTS/$1.net" chroot "$ROOTS/$1" env -i PATH=/usr/local/bin:/usr/bin:/usr/sbin sh -c "${*:2}"
`

// createHost builds the root directory of host $1 as a private overlay of this machine's system
// directories. On the host, sudo does nothing and systemctl records its arguments. To start or
// stop an enabled service, systemctl then waits for workstation.supervise to delete the record.
const createHost = `root=$ROOTS/$1
mkdir -p $root/{dev,proc,run,tmp}
for dir in etc usr var; do
	mkdir -p $root/$dir $root.$dir/{upper,work}
	mount -t overlay -o lowerdir=/$dir,upperdir=$root.$dir/upper,workdir=$root.$dir/work overlay $root/$dir
done
for dir in bin sbin lib lib64; do ln -s usr/$dir $root/$dir; done
mount -t proc proc $root/proc
touch $root/dev/null
mount --bind /dev/null $root/dev/null
ln -s /proc/self/fd/0 $root/dev/stdin
rm -rf $root/etc/holdfast $root/var/lib/holdfast
printf '#!/bin/sh\nexec "$@"\n' | install /dev/stdin $root/usr/local/bin/sudo
install /dev/stdin $root/usr/local/bin/systemctl <<'EOF'
#!/bin/sh
echo "$@" >/run/systemctl
[ -e /run/enabled ] || [ $1 != stop ] || exit 0
[ $1 != enable ] || touch /run/enabled
case $1 in start | stop | restart) timeout 300 sh -c 'while [ -e /run/systemctl ]; do sleep 0.05; done' ;; esac
EOF
cp *.deb $root/tmp/holdfast.deb
ssh $1 dpkg --force-confmiss --install /tmp/holdfast.deb
`

func newWorkstation(t testing.TB, hosts []string) *workstation {
	t.Helper()
	w := &workstation{dir: t.TempDir(), roots: t.TempDir(), hosts: hosts, network: testkit.NewNetworkOf(t, hosts...)}
	harness.WriteExecutable(t, w.file("bin/ssh"), []byte(fakeSSH))
	w.run(t, "ln -s "+testkit.Binary(t)+" bin/holdfast; mount -t tmpfs tmpfs $ROOTS")
	// Unmount so that the temporary directory can be removed.
	t.Cleanup(func() { _ = exec.Command("umount", "--lazy", w.roots).Run() })
	w.run(t, harness.RepoPath("deploy/packages/build.sh")+" "+testkit.Binary(t)+" v1.2.3 . deb")
	for i, host := range hosts {
		w.run(t, fmt.Sprintf("set -- %s; ln -s %s $ROOTS/$1.net; %s", host, w.network.Host(i).Namespace(), createHost))
	}
	return w
}

// service returns the process that systemd would start on host i, where it must be enabled.
func (w *workstation) service(t testing.TB, i int) *testkit.Process {
	t.Helper()
	ssh := "ssh " + w.hosts[i] + " "
	if got := w.run(t, ssh+"cat /run/systemctl"); got != "enable --now holdfast\n" {
		t.Fatalf("%s: systemctl was called with %q", w.hosts[i], got)
	}
	unit := w.run(t, ssh+"cat /usr/lib/systemd/system/holdfast.service")
	setting := func(name string) string { return harness.Between(t, unit, "\n"+name+"=", "\n") }
	if !strings.Contains(setting("RestrictAddressFamilies"), "AF_NETLINK") {
		t.Error("the unit prevents the node from listing its addresses")
	}
	state := "/var/lib/" + setting("StateDirectory")
	w.run(t, ssh+"install --directory --owner="+setting("User")+" --mode="+setting("StateDirectoryMode")+" "+state)
	args := []string{"--reuid=" + setting("User"), "--regid=" + setting("Group"), "--clear-groups", "--pdeathsig=keep"}
	return testkit.NewProcess(t, testkit.Command{
		Name: w.hosts[i], Path: "/usr/bin/setpriv", Host: w.network.Host(i), Root: filepath.Join(w.roots, w.hosts[i]), Dir: t.TempDir(),
		Args: append(args, strings.Fields(strings.ReplaceAll(setting("ExecStart"), "${STATE_DIRECTORY}", state))...),
	})
}

// supervise is like run, but acts as systemd for the given services, which are indexed by host.
func (w *workstation) supervise(t testing.TB, services []*testkit.Process, script string) (out string) {
	t.Helper()
	record := func(i int) string { return filepath.Join(w.roots, w.hosts[i], "run/systemctl") }
	done := make(chan error, 1)
	go func() {
		var err error
		out, err = w.try(t, script)
		done <- err
	}()
	testkit.Eventually(t, time.Duration(max(1, len(services)))*harness.Timeout, script, func() error {
		for i, p := range services {
			request, _ := os.ReadFile(record(i)) // missing between requests
			verb := strings.TrimSuffix(string(request), " holdfast\n")
			if p.Running() && (verb == "stop" || verb == "restart") {
				p.Term(harness.Timeout)
			}
			if verb == "start" || verb == "restart" {
				p.Start()
			}
			if verb == "stop" || verb == "start" || verb == "restart" {
				_ = os.Remove(record(i)) // on failure, the script times out
			}
		}
		return testkit.Check(len(done) > 0, "still running")
	})
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	return out
}

func (w *workstation) file(path string) string { return filepath.Join(w.dir, path) }

// try runs a shell script and returns its standard output.
func (w *workstation) try(t testing.TB, script string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = w.dir
	cmd.Env = append(os.Environ(), "ROOTS="+w.roots, "PATH="+w.file("bin")+":"+os.Getenv("PATH"), "no_proxy=*")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, out, &stderr)
	}
	return string(out), err
}

// run is like try but fails the test on error.
func (w *workstation) run(t testing.TB, script string) string {
	t.Helper()
	out, err := w.try(t, script)
	if err != nil {
		t.Fatal(err)
	}
	return out
}
