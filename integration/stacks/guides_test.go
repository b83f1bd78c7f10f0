package stacks_test

import (
	"bytes"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	clientGuide   = "docs/guides/clients.md"
	securityGuide = "docs/guides/secure.md"
)

// recipe returns the code block of the client guide that starts with the given comment.
func recipe(t *testing.T, comment string) string {
	t.Helper()
	return harness.Between(t, harness.ReadRepoFile(t, clientGuide), "\n"+comment+"\n", "```")
}

// secureConfig returns the config file from the security guide. Where the guide reads the file
// NAME.password, the password is NAME-password.
func secureConfig(t *testing.T) string {
	t.Helper()
	config := harness.Between(t, harness.ReadRepoFile(t, securityGuide), "holdfast.conf <<EOF\n", "EOF\n")
	config = strings.ReplaceAll(config, "\\\n", "")
	config = regexp.MustCompile(`\$\(cat (\w+)\.password\)`).ReplaceAllString(config, "$1-password")
	return regexp.MustCompile(`\$\{secret.*`).ReplaceAllString(config, "only-for-this-test")
}

// publish logs a table that has the outcomes of all trials in each cell. With -rewrite, the table
// replaces the one that the test has written to the client guide.
func publish(t *testing.T, faults []*fault, trials ...*trial) {
	t.Helper()
	if len(trials) == 0 {
		return
	}

	var table strings.Builder
	table.WriteString("| stack |")
	for _, f := range faults {
		fmt.Fprintf(&table, " %s |", f.name)
	}
	fmt.Fprintf(&table, "\n|---|%s\n", strings.Repeat("---|", len(faults)))

	for i, r := range trials[0].rows {
		fmt.Fprintf(&table, "| %s |", r.name)
		for _, f := range faults {
			var cell []string
			for _, tr := range trials {
				cell = append(cell, fmt.Sprint(tr.rows[i].outcomes[f]))
			}
			fmt.Fprintf(&table, " %s |", strings.Join(cell, " / "))
		}
		table.WriteString("\n")
	}
	t.Logf("results:\n%s", &table)

	if *rewrite {
		guide := harness.ReadRepoFile(t, clientGuide)
		marker := "<!-- written by " + t.Name() + " with -rewrite -->\n"
		old := harness.Between(t, guide, marker, "<!-- end of table -->")
		testkit.CheckDocument(t, "guides/clients.md", strings.Replace(guide, marker+old, marker+table.String(), 1), true)
	}
}

// Unlike the other recipes, those for Rust must be compiled into the programs.
func TestRustRecipesAreTested(t *testing.T) {
	squeeze := func(code string) string { return strings.Join(strings.Fields(code), " ") }

	for library, file := range map[string]string{"redis-rs": "redis_driver.rs", "fred": "fred_driver.rs"} {
		source := harness.ReadRepoFile(t, "integration/stacks/rust/src/"+file)
		if !strings.Contains(squeeze(source), squeeze(recipe(t, "// "+library))) {
			t.Errorf("%s does not contain the client guide's recipe for %s", file, library)
		}
	}
}

// documentedUsers lists where the ACL rules for applications are, by the text that precedes them.
var documentedUsers = []struct{ file, before string }{
	{"docs/reference/users.md", "\nuser web on >a-long-password "},
	{securityGuide, "\nuser app on >$(cat app.password) "},
	{securityGuide, "\nuser web on "},
	{"docs/guides/sharding.md", "\nuser app on >$(cat app.password) "},
	{"deploy/helm/holdfast/values.yaml", "\n    rules: "},
}

// P7: every documented user allows all that Spring does, in Sentinel mode and in cluster mode.
func TestDocumentedUsersSufficeForSpring(t *testing.T) {
	skipUnlessFull(t)
	var stacks []stack
	for _, major := range []int{3, 4} {
		for _, mode := range []string{"Spring Boot", springCluster} {
			stacks = append(stacks, stack{
				name: fmt.Sprint(mode, ", version ", major), program: spring(major),
				recipes: []string{mode, springIndexed},
			})
		}
	}
	if !sandbox(t, stacks) {
		return
	}

	s := startHoldfast(t, newNetwork(t))
	var instances []instance
	for i, user := range documentedUsers {
		rules := harness.Between(t, harness.ReadRepoFile(t, user.file), user.before, "\n")
		t.Logf("%s: %s", user.file, rules)
		setUser := "ACL SETUSER app reset on >" + application.Data.Password + " " + rules
		query(t, s.machines[s.WaitHealthy(t)], strings.Fields(setUser)...)

		// The applications start with the first user, which has the fewest permissions.
		if i == 0 {
			for _, st := range stacks {
				instances = append(instances, st.startInstance(t, s))
			}
		}
		for _, in := range instances {
			useSpring(t, in)
		}
	}

	// Spring ignores some errors, but the nodes record them.
	for _, m := range s.machines {
		if denied, err := m.Query("ACL", "LOG"); err != nil || len(denied.Elems) > 0 {
			t.Errorf("ACL LOG on %s = %v, %v; want no entries", m.Data, denied, err)
		}
	}
}

// useSpring logs in, checks the application's health, clears its cache, and logs out.
func useSpring(t *testing.T, in instance) {
	t.Helper()
	b := in.waitLogin(t)
	request := func(method, path string) []byte {
		body, _, err := b.request(t.Context(), method, in.url+path)
		if err != nil {
			t.Fatalf("%s: %s: %v", in.Name(), path, err)
		}
		return body
	}
	request(http.MethodGet, "/actuator/health")

	// Spring Boot 4 updates its caches asynchronously.
	var offer []byte
	testkit.Eventually(t, harness.Timeout, in.Name()+" caches a page", func() error {
		offer = request(http.MethodGet, "/offer")
		return testkit.Check(bytes.Equal(request(http.MethodGet, "/offer"), offer), "the page has changed")
	})
	request(http.MethodPost, "/evict")
	testkit.Eventually(t, harness.Timeout, in.Name()+" clears its cache", func() error {
		return testkit.Check(!bytes.Equal(request(http.MethodGet, "/offer"), offer), "the page is still cached")
	})

	request(http.MethodPost, "/everywhere")
}
