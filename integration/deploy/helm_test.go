package deploy_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	chart = "deploy/helm/holdfast"
	// requiredValues are the values that have no default.
	requiredValues = "image.repository=registry.example.com/holdfast," +
		"auth.existingSecret=sessions-admin,users.app.existingSecret=sessions-app"
	// optionalObjects enables every object that is not rendered by default.
	optionalObjects = "serviceMonitor.enabled=true,prometheusRule.enabled=true," +
		"maintenance.args={version},maintenance.createVolume=true"
)

// helmPath returns the path of the pinned helm, building it if it is not in the build cache.
var helmPath = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("go", "tool", "-n", "-modfile=tools/helm.mod", "helm")
	cmd.Dir, cmd.Stderr = testkit.Root(), os.Stderr
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off") // as in the Makefile, to reuse its build
	return cmd.Output()
})

// helm runs helm in the repository's root directory. The error includes its diagnostics.
func helm(t testing.TB, args ...string) ([]byte, error) {
	t.Helper()
	path, err := helmPath()
	if err != nil {
		t.Fatalf("build helm: %v", err)
	}
	cmd := exec.CommandContext(t.Context(), string(bytes.TrimSpace(path)), args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = testkit.Root(), &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("helm %s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return out, nil
}

// manifest is a Kubernetes object rendered by the chart.
type manifest struct {
	Kind     string
	Metadata metadata
	Data     map[string]string
	Spec     yaml.Node
}

type metadata struct {
	Name                string
	Labels, Annotations map[string]string
}

// manifests holds the objects of one release.
type manifests []manifest

// render renders a release in the namespace "default". Each of values is an argument of --set.
func render(t testing.TB, release string, values ...string) (list manifests) {
	t.Helper()
	out, err := helm(t, "template", release, chart, "--namespace=default", "--kube-version=1.33.0",
		"--set", strings.Join(append([]string{requiredValues}, values...), ","))
	if err != nil {
		t.Fatal(err)
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(out)); ; {
		var m manifest
		if err := decoder.Decode(&m); errors.Is(err, io.EOF) {
			return list
		} else if err != nil {
			t.Fatal(err)
		}
		list = append(list, m)
	}
}

// find returns the first object of the given kind.
func (list manifests) find(t testing.TB, kind string) *manifest {
	t.Helper()
	i := slices.IndexFunc(list, func(m manifest) bool { return m.Kind == kind })
	if i < 0 {
		t.Fatalf("the chart rendered no %s", kind)
	}
	return &list[i]
}

func decodeSpec[T any](t testing.TB, m *manifest) (spec T) {
	t.Helper()
	if err := m.Spec.Decode(&spec); err != nil {
		t.Fatalf("%s %s: %v", m.Kind, m.Metadata.Name, err)
	}
	return spec
}

func TestHelmLintPasses(t *testing.T) {
	t.Parallel()
	everything := requiredValues + "," + optionalObjects + ",tls.existingSecret=tls,backup.url=https://s3.example/bucket"
	for _, values := range []string{"replicas=3", everything, everything + ",shards=3"} {
		if _, err := helm(t, "lint", "--strict", "--kube-version=1.33.0", chart, "--set", values); err != nil {
			t.Error(err)
		}
	}
}

func TestHelmRejectsInvalidValues(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"replicas=1":                         "/replicas",
		"replicas=4":                         "/replicas",
		"replicaCount=3":                     "'replicaCount' not allowed",
		"tls.enabled=true":                   "'enabled' not allowed",
		"backup.url=/var/backups":            "/backup/url",
		"backup.recipient=AGE-SECRET-KEY-1":  "/backup/recipient",
		"config.timeout=1\njoin other:16379": "/config/timeout",
		"config.join=other:16379":            "config.join is not allowed",
		"config.requirepass=visible":         "use auth.existingSecret",
		"config.masterauth=visible":          "through extraEnv",
		"image.repository=":                  "image.repository is required",
		"auth.existingSecret=":               "auth.existingSecret is required",
		"users.app.existingSecret=":          "users.app.existingSecret is required",
		"users.admin.rules=+@all":            "users.admin is not allowed",
		"config.expected-voters=1":           "the chart manages membership",
		"config.user=ada on nopass":          "use the users values",
		"replicas=2":                         "/replicas",
		"tls.requireClientCertificates=true": "requires tls.existingSecret",
		"prometheusRule.enabled=true":        "requires serviceMonitor.enabled",
	} {
		_, err := helm(t, "template", chart, "--kube-version=1.33.0", "--set", requiredValues, "--set", values)
		if err == nil {
			t.Errorf("%q was accepted", values)
		} else if _, message, _ := strings.Cut(err.Error(), "Error: "); !strings.Contains(message, want) {
			t.Errorf("%q: want an error that contains %q, got %v", values, want, err)
		}
	}
}

// Releases in one namespace have distinct, valid object names, and each release selects only its
// own pods and services. Two of the release names have the maximum length and differ only in the
// last character.
func TestHelmReleasesShareNamespace(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a", 52)
	releases := map[string]manifests{}
	owners := map[string]string{} // release by kind and name
	for _, release := range []string{"holdfast", "holdfast-2", "sessions", long + "1", long + "2"} {
		releases[release] = render(t, release, optionalObjects, "shards=11,maintenance.shards={10}")
		for _, m := range releases[release] {
			id := m.Kind + "/" + m.Metadata.Name
			if owners[id] != "" {
				t.Errorf("releases %s and %s both have %s", owners[id], release, id)
			}
			owners[id] = release
			limit := 63
			if m.Kind == "StatefulSet" {
				limit = 52 // Kubernetes appends a revision hash to form a label value
			}
			if len(m.Metadata.Name) > limit || !regexp.MustCompile(`^[a-z][a-z0-9-]*[a-z0-9]$`).MatchString(m.Metadata.Name) {
				t.Errorf("%s is not a valid name of at most %d characters", id, limit)
			}
		}
	}
	for release, list := range releases {
		for _, m := range list {
			for _, selector := range selectors(decodeSpec[any](t, &m), m.Kind == "Service") {
				for other, targets := range releases {
					if got := targets.match(t, selector); got != (other == release) {
						t.Errorf("%s of %s: selector %v matches release %s = %v", m.Kind, release, selector, other, got)
					}
				}
			}
		}
	}
}

// selectors returns all label selectors in an object's spec. A service's selector has no
// matchLabels level.
func selectors(spec any, service bool) (found []map[string]any) {
	switch v := spec.(type) {
	case []any:
		for _, element := range v {
			found = append(found, selectors(element, service)...)
		}
	case map[string]any:
		for key, value := range v {
			if key == "matchLabels" || service && key == "selector" {
				found = append(found, value.(map[string]any))
			}
			found = append(found, selectors(value, service)...)
		}
	}
	return found
}

// match reports whether selector matches one of the release's nodes or services.
func (list manifests) match(t testing.TB, selector map[string]any) bool {
	t.Helper()
	var candidates []map[string]string
	for _, m := range list {
		switch m.Kind {
		case "Service":
			candidates = append(candidates, m.Metadata.Labels)
		case "StatefulSet":
			candidates = append(candidates, decodeSpec[struct{ Template manifest }](t, &m).Template.Metadata.Labels)
		}
	}
	return slices.ContainsFunc(candidates, func(labels map[string]string) bool {
		for name, value := range selector {
			if labels[name] != value {
				return false
			}
		}
		return true
	})
}

// A changed directive, user or policy restarts the pods. Scaling does not.
func TestHelmRestartsPodsOnlyForDirectives(t *testing.T) {
	t.Parallel()
	template := func(values ...string) string {
		return fmt.Sprint(decodeSpec[map[string]any](t, render(t, "sessions", values...).find(t, "StatefulSet"))["template"])
	}
	before := template()
	if template("replicas=5") != before {
		t.Error("scaling changes the pod template")
	}
	for _, value := range []string{"config.timeout=60", "users.app.rules=+get", "sessionPolicies.web=PREFIX s:"} {
		if template(value) == before {
			t.Errorf("%s does not change the pod template", value)
		}
	}
}

// A release's PrometheusRule passes the tests of deploy/prometheus/rules.yaml when the metrics come
// from that release, and ignores the same metrics when they come from another release.
func TestHelmAlertsCoverOnlyTheirRelease(t *testing.T) {
	t.Parallel()
	testkit.Need(t, "promtool")
	list := render(t, "sessions", optionalObjects)
	const job = "holdfast/default/sessions"
	if monitor := fmt.Sprint(decodeSpec[any](t, list.find(t, "ServiceMonitor"))); !strings.Contains(monitor, "replacement:"+job+" targetLabel:job") {
		t.Errorf("the ServiceMonitor does not set the job to %s: %s", job, monitor)
	}
	for _, source := range []string{job, job + "2"} {
		dir := t.TempDir()
		writeYAML(t, filepath.Join(dir, "rules.yaml"), &list.find(t, "PrometheusRule").Spec)
		writeYAML(t, filepath.Join(dir, "test.yaml"), alertTests(t, source, source == job))
		if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", filepath.Join(dir, "test.yaml")).CombinedOutput(); err != nil {
			t.Errorf("metrics of %s: %v\n%s", source, err, out)
		}
	}
}

// alertTests returns rules_test.yaml with its metrics assigned to job. If the job is not the rules'
// own, the tests expect no alerts except HoldfastNoMaster, which reports the missing job. A short
// run keeps only the tests in which HoldfastNoMaster or HoldfastNodeDown fires.
func alertTests(t testing.TB, job string, own bool) (file map[string]any) {
	t.Helper()
	text := strings.ReplaceAll(harness.ReadRepoFile(t, "deploy/prometheus/rules_test.yaml"), `job="holdfast"`, `job="`+job+`"`)
	if err := yaml.Unmarshal([]byte(text), &file); err != nil {
		t.Fatal(err)
	}
	var tests []any
	for _, test := range objects(file["tests"]) {
		var cases []any
		keep := testkit.Full()
		for _, c := range objects(test["alert_rule_test"]) {
			for _, alert := range objects(c["exp_alerts"]) {
				labels := alert["exp_labels"].(map[string]any)
				labels["job"], labels["namespace"] = job, "default"
				keep = keep || c["alertname"] == "HoldfastNoMaster" || c["alertname"] == "HoldfastNodeDown"
			}
			if !own {
				c["exp_alerts"] = nil
			}
			if own || c["alertname"] != "HoldfastNoMaster" {
				cases = append(cases, c)
			}
		}
		test["alert_rule_test"] = cases
		delete(test, "promql_expr_test")
		if keep {
			tests = append(tests, test)
		}
	}
	if len(tests) == 0 {
		t.Fatal("no alert tests were selected")
	}
	file["tests"] = tests
	return file
}

// objects converts a decoded YAML sequence of mappings, which may be absent.
func objects(sequence any) (list []map[string]any) {
	elements, _ := sequence.([]any)
	for _, e := range elements {
		list = append(list, e.(map[string]any))
	}
	return list
}

func writeYAML(t testing.TB, path string, v any) {
	t.Helper()
	text, err := yaml.Marshal(v)
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}
