package deploy_test

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// workloadSpec holds the fields of a StatefulSet or Job that determine how its pods run.
type workloadSpec struct {
	Replicas    int
	ServiceName string `yaml:"serviceName"`
	Template    struct {
		Metadata metadata
		Spec     struct {
			Containers []container
			Volumes    []volume
		}
	}
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef struct {
				Path string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
			SecretKeyRef struct{ Name, Key string } `yaml:"secretKeyRef"`
		} `yaml:"valueFrom"`
	}
	Ports []struct {
		Name   string
		Number string `yaml:"containerPort"`
	}
	Mounts []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
	Startup   probe `yaml:"startupProbe"`
	Liveness  probe `yaml:"livenessProbe"`
	Readiness probe `yaml:"readinessProbe"`
}

type probe struct {
	Get struct{ Path, Port, Scheme string } `yaml:"httpGet"`
}

type volume struct {
	Name      string
	ConfigMap struct{ Name string } `yaml:"configMap"`
	Secret    struct {
		Name string `yaml:"secretName"`
	}
}

// kubelet runs the pods of the release "sessions" as Kubernetes would. Each pod has a host on the
// test network, a DNS name, and a root directory that contains only the binary and its volumes.
type kubelet struct {
	t       *testing.T
	network *testkit.Network
	disks   string                       // parent of the pods' root directories
	secrets map[string]map[string]string // contents by Secret name and key
	login   deployment.Credentials

	release manifests
	name    string       // of the StatefulSet
	spec    workloadSpec // of the StatefulSet
	system  deployment.System
}

const (
	maxPods         = 5
	metricsPassword = "metrics-secret"
)

func newKubelet(t *testing.T) *kubelet {
	t.Helper()
	k := &kubelet{t: t, network: testkit.NewNetwork(t, maxPods), disks: t.TempDir(), login: deployment.DefaultCredentials}
	k.system.Name = "Helm release"
	k.secrets = map[string]map[string]string{"sessions-auth": {
		"password": deployment.DataPassword, "sentinel-password": deployment.SentinelPassword,
		"metrics-password": metricsPassword, "cluster-secret": "a-secret-of-the-cluster",
	}}
	k.render()
	binary, err := os.ReadFile(testkit.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	hosts := "127.0.0.1 localhost\n"
	for i := range maxPods {
		hosts += k.network.Host(i).Addr() + " " + k.dnsName(i) + "\n"
	}
	for i := range maxPods {
		harness.WriteExecutable(t, k.path(i, "/holdfast"), binary)
		harness.WriteExecutable(t, k.path(i, "/etc/hosts"), []byte(hosts))
	}
	// The clients resolve the same names. The mount is private to the sandbox.
	if out, err := exec.CommandContext(t.Context(), "mount", "--bind", k.path(0, "/etc/hosts"), "/etc/hosts").CombinedOutput(); err != nil {
		t.Fatalf("mount /etc/hosts: %v: %s", err, out)
	}
	return k
}

func (k *kubelet) render(values ...string) {
	k.release = render(k.t, "sessions", values...)
	set := k.release.find(k.t, "StatefulSet")
	k.name, k.spec = set.Metadata.Name, decodeSpec[workloadSpec](k.t, set)
}

func (k *kubelet) podName(i int) string { return fmt.Sprintf("%s-%d", k.name, i) }

func (k *kubelet) dnsName(i int) string {
	return k.podName(i) + "." + k.spec.ServiceName + ".default.svc.cluster.local"
}

// path returns the location of a file in pod i's file system.
func (k *kubelet) path(i int, name string) string { return filepath.Join(k.disks, k.podName(i), name) }

// upgrade renders the release with new values, and starts or stops pods to match its replica count.
func (k *kubelet) upgrade(values ...string) {
	k.render(values...)
	for i := len(k.system.Machines) - 1; i >= k.spec.Replicas; i-- {
		k.system.Machines[i].Processes[0].Term(harness.Timeout)
		k.system.Machines = k.system.Machines[:i]
	}
	for i := len(k.system.Machines); i < k.spec.Replicas; i++ {
		k.system.Machines = append(k.system.Machines, nil)
		k.startPod(i)
	}
}

func (k *kubelet) startPod(i int) {
	host := k.network.Host(i).Addr()
	if k.login.TLS != nil {
		host = k.dnsName(i) // clients verify this name
	}
	k.system.Machines[i] = &deployment.Machine{
		Data: host + ":" + k.port("redis"), Sentinel: host + ":" + k.port("sentinel"), Credentials: k.login,
		Processes: []*testkit.Process{k.process(i, &k.spec, k.spec.Template.Spec.Containers[0].Args)},
	}
	k.system.Machines[i].Start()
}

// deletePod stops pod i and starts its replacement, optionally with a new volume.
func (k *kubelet) deletePod(i int, withVolume bool) {
	k.system.Machines[i].Processes[0].Term(harness.Timeout)
	if withVolume {
		k.deleteVolume(i)
	}
	k.startPod(i)
}

func (k *kubelet) deleteVolume(i int) {
	if err := os.RemoveAll(k.path(i, "/data")); err != nil {
		k.t.Fatal(err)
	}
}

// process mounts a pod's volumes on host i and prepares a process with the container's environment.
func (k *kubelet) process(i int, spec *workloadSpec, args []string) *testkit.Process {
	c := &spec.Template.Spec.Containers[0]
	for _, mount := range c.Mounts {
		if err := os.MkdirAll(k.path(i, mount.Path), 0o700); err != nil {
			k.t.Fatal(err)
		}
		for name, text := range k.files(spec.Template.Spec.Volumes, mount.Name) {
			harness.WriteExecutable(k.t, k.path(i, mount.Path+"/"+name), []byte(text))
		}
	}
	fields := map[string]string{"metadata.name": k.podName(i), "status.podIP": k.network.Host(i).Addr()}
	env := []string{harness.Between(k.t, harness.ReadRepoFile(k.t, "Dockerfile"), "\nENV ", "\n"), "TMPDIR="}
	for _, v := range c.Env {
		secret := v.ValueFrom.SecretKeyRef
		value := v.Value + fields[v.ValueFrom.FieldRef.Path] + k.secrets[secret.Name][secret.Key]
		if value == "" {
			k.t.Fatalf("environment variable has no value: %+v", v)
		}
		env = append(env, v.Name+"="+value)
	}
	return testkit.NewProcess(k.t, testkit.Command{
		Name: k.podName(i), Path: "/holdfast", Args: args, Env: env, Host: k.network.Host(i), Root: k.path(i, "/"), Dir: k.t.TempDir(),
	})
}

// files returns the contents of the named volume if it is a ConfigMap or a Secret.
func (k *kubelet) files(volumes []volume, name string) map[string]string {
	i := slices.IndexFunc(volumes, func(v volume) bool { return v.Name == name })
	if i < 0 {
		return nil // created from the claim template
	}
	if config := k.release.find(k.t, "ConfigMap"); volumes[i].ConfigMap.Name == config.Metadata.Name {
		return config.Data
	}
	return k.secrets[volumes[i].Secret.Name]
}

// exec runs holdfast in pod i, like "kubectl exec". It returns the output, and an error unless the
// command succeeds.
func (k *kubelet) exec(i int, args ...string) (string, error) {
	return k.wait(k.process(i, &k.spec, args))
}

// runJob runs the release's maintenance Job, which must use node 0. Results are as for exec.
func (k *kubelet) runJob() (string, error) {
	spec := decodeSpec[workloadSpec](k.t, k.release.find(k.t, "Job"))
	return k.wait(k.process(0, &spec, spec.Template.Spec.Containers[0].Args))
}

func (k *kubelet) wait(p *testkit.Process) (string, error) {
	p.Start()
	code := p.WaitExit(harness.Timeout)
	out := p.Tail(harness.MiB)
	return out, testkit.Check(code == 0, "exit code %d:\n%s", code, out)
}

// port returns the number of the container's named port.
func (k *kubelet) port(name string) string {
	for _, p := range k.spec.Template.Spec.Containers[0].Ports {
		if p.Name == name {
			return p.Number
		}
	}
	k.t.Fatalf("the container has no port named %s", name)
	return ""
}

// get sends a probe's request to pod i, with a bearer token unless token is empty, and returns an
// error unless the response has the given status. Like a kubelet, it does not verify certificates.
func (k *kubelet) get(i int, p probe, token string, status int) error {
	url := strings.ToLower(p.Get.Scheme) + "://" + k.network.Host(i).Addr() + ":" + k.port(p.Get.Port) + p.Get.Path
	request, err := http.NewRequestWithContext(k.t.Context(), http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	response, err := (&http.Client{Transport: transport, Timeout: harness.Timeout}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	return testkit.Check(response.StatusCode == status, "GET %s: %s, want %d", url, response.Status, status)
}

// waitReady waits until all pods pass their probes and vote, and returns the master's ordinal.
func (k *kubelet) waitReady() int {
	c := &k.spec.Template.Spec.Containers[0]
	for i := range k.system.Machines {
		for _, p := range []probe{c.Startup, c.Liveness, c.Readiness} {
			testkit.Eventually(k.t, harness.Timeout, "a successful probe", func() error { return k.get(i, p, "", http.StatusOK) })
		}
	}
	return k.system.WaitHealthy(k.t)
}
