package integration_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// setup is a cluster exactly as documented, with the same addresses, paths, ports and settings.
type setup struct {
	name  string
	hosts []string // node addresses
	nodes []testkit.Command
	files map[string]string // file contents by path, identical on every host
	disks string            // parent of the hosts' root directories, which are named by address

	operator, application deployment.Credentials
}

// onePassword holds the credentials for setups that define no ACL users.
var onePassword = deployment.Credentials{Data: deployment.Login{Password: deployment.DataPassword}}

// secrets holds the values that the documentation expects the operator to choose.
var secrets = map[string]string{
	"HOLDFAST_CLUSTER_SECRET": "a-secret-of-the-cluster",
	"HOLDFAST_REQUIREPASS":    deployment.DataPassword,
}

// binarySetup returns the setup in the section "Deploy from the binary" of guides/deploy.md. Two
// nodes use the command line from that section. The third is started as in deploy/holdfast.service,
// with the same directives in a file.
func binarySetup(t testing.TB) setup {
	t.Helper()
	section := harness.Between(t, harness.ReadRepoFile(t, "docs/guides/deploy.md"), "\n## Deploy from the binary\n", "\n## ")
	text := harness.Between(t, section, "\n```sh\n", "\n```\n")
	variables := harness.Between(t, section, "Set ", " in the environment")
	command := strings.Fields(strings.ReplaceAll(text, "\\\n", " "))
	if command[0] != "holdfast" {
		t.Fatalf("the guide's command runs %s, want holdfast", command[0])
	}
	s := setup{
		name: "deploy.md", hosts: harness.PeerHosts(text), files: map[string]string{}, disks: t.TempDir(),
		operator: onePassword, application: onePassword,
	}

	var environment []string
	for _, name := range slices.Compact(regexp.MustCompile(`HOLDFAST_\w+`).FindAllString(variables, -1)) {
		if secrets[name] == "" {
			t.Fatalf("the guide requires %s, for which this test has no value", name)
		}
		environment = append(environment, name+"="+secrets[name])
	}
	for _, id := range []string{"n1", "n2"} {
		s.nodes = append(s.nodes, testkit.Command{Name: id, Path: harness.InstalledBinary, Args: command[1:], Env: environment})
	}

	unit := harness.ReadRepoFile(t, "deploy/holdfast.service")
	state := "/var/lib/" + harness.Between(t, unit, "\nStateDirectory=", "\n")
	start := strings.Fields(strings.ReplaceAll(harness.Between(t, unit, "\nExecStart=", "\n"), "${STATE_DIRECTORY}", state))
	directives := strings.ReplaceAll(" "+strings.Join(command[1:], " "), " --", "\n")
	s.files["/etc/holdfast/holdfast.conf"] = directives
	s.nodes = append(s.nodes, testkit.Command{Name: "n3", Path: start[0], Args: start[1:], Env: environment})
	return s
}

// composeSetup returns the setup described by deploy/compose.yaml.
func composeSetup(t testing.TB) setup {
	t.Helper()
	text := harness.ReadRepoFile(t, "deploy/compose.yaml")
	environment := regexp.MustCompile(`(?m)^ENV (\S+)$`).FindStringSubmatch(harness.ReadRepoFile(t, "Dockerfile"))[1:]
	shared := harness.Between(t, text, "\n  environment:\n", "\n\n")
	for line := range strings.Lines(shared) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		if strings.HasPrefix(value, "${") {
			value = secrets[name]
		}
		environment = append(environment, name+"="+value)
	}
	s := setup{name: "compose.yaml", hosts: harness.PeerHosts(shared), disks: t.TempDir(), operator: onePassword, application: onePassword}
	for _, id := range regexp.MustCompile(`(\w+):\n +<<: \*node`).FindAllStringSubmatch(text, -1) {
		s.nodes = append(s.nodes, testkit.Command{Name: id[1], Path: harness.InstalledBinary, Env: environment})
	}
	return s
}

// startSetup starts each node on a separate host with the documented address and a private root
// directory. The test runs on a fourth host. Only the election timeout differs from the
// documentation, so that a busy machine causes no failover.
func startSetup(t testing.TB, d setup) *deployment.System {
	t.Helper()
	network := testkit.NewNetworkOf(t, d.hosts...)
	binary, err := os.ReadFile(testkit.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	s := &deployment.System{Name: d.name}
	for i, c := range d.nodes {
		c.Host, c.Dir, c.Root = network.Host(i), t.TempDir(), filepath.Join(d.disks, d.hosts[i])
		c.Env = append(slices.Clip(c.Env), "HOLDFAST_ELECTION_TIMEOUT="+harness.StableTimeout.String())
		harness.WriteExecutable(t, filepath.Join(c.Root, harness.InstalledBinary), binary)
		for path, text := range d.files {
			harness.WriteExecutable(t, filepath.Join(c.Root, path), []byte(text))
		}
		s.Machines = append(s.Machines, &deployment.Machine{
			Data: d.hosts[i] + ":6379", Sentinel: d.hosts[i] + ":26379", Credentials: d.operator,
			Processes: []*testkit.Process{testkit.NewProcess(t, c)},
		})
	}
	s.Start(t)
	return s
}

// P8: the deployment guide's setup, taken verbatim, serves applications on another host. A
// client library finds the master through the Sentinel ports, writes, and recovers after the master
// is killed. Subscribers receive +switch-master, and no acknowledged increment is lost.
func TestBinarySetupServesAnotherHost(t *testing.T) {
	t.Parallel()
	testSetup(t, binarySetup)
}

// P8: the setup in deploy/compose.yaml serves applications on another host.
func TestComposeSetupServesAnotherHost(t *testing.T) {
	t.Parallel()
	testSetup(t, composeSetup)
}

func testSetup(t *testing.T, documented func(t testing.TB) setup) {
	t.Helper()
	// Building may need internet access, which the sandbox lacks.
	libraries := clientlib.Build(t, []clientlib.Library{{Name: "go-redis", Dir: "go/goredis", Args: []string{"failover"}}})
	if !testkit.Sandbox(t) {
		return
	}
	d := documented(t)
	s := &clientlib.Scenario{T: t, System: startSetup(t, d)}
	defer s.CheckLosses()
	sentinels := s.System.Sentinels()
	s.StartClients(t, libraries, sentinels, d.application)
	old := s.System.WaitSettled(t)
	subscriber := testkit.MustDial(t, sentinels[(old+1)%len(sentinels)])
	subscriber.MustDo(t, "SUBSCRIBE", "+switch-master")
	s.Crash(t)
	if m, err := subscriber.ReadWithin(harness.Timeout); err != nil || !strings.Contains(m.String(), d.hosts[old]) {
		t.Errorf("subscriber received %v, %v; want +switch-master from %s", m, err, d.hosts[old])
	}
	s.Finish(t)
}
