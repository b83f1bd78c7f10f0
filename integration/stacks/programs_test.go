package stacks_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	// The pauses between increments are long enough for all stacks to share two CPUs.
	clientInterval  = 100 * time.Millisecond
	browserInterval = 200 * time.Millisecond

	startTimeout = 3 * time.Minute // only detects a hang
)

// stack is a program with its settings. All settings that it does not list have their defaults.
type stack struct {
	name    string
	program program
	recipes []string // titles of code blocks in the client guide
	extra   string   // further settings

	neverFails bool // the settings hide every fault from the application
	except     exceptions
}

// program is a web application or a client, as described in the package comment.
type program struct {
	web     bool
	command func(t *testing.T, settings string) []string
}

var (
	redisPy = program{command: python("redis_py.py")}
	celery  = program{command: python("celery_app.py")}
	django  = program{command: python("django_app.py"), web: true}
	flask   = program{command: python("flask_app.py"), web: true}
)

func python(script string) func(*testing.T, string) []string {
	return func(t *testing.T, settings string) []string {
		t.Helper()
		command := clientlib.Python(t, harness.RepoPath("integration/stacks/python/"+script))
		return append([]string{"env", "SETTINGS=" + settings}, command...)
	}
}

func spring(major int) program {
	return program{web: true, command: func(t *testing.T, settings string) []string {
		t.Helper()
		if major == 3 {
			settings = strings.ReplaceAll(settings, "spring.session.data.redis", "spring.session.redis")
		}

		command := clientlib.SpringBoot(t, major)
		for property := range strings.FieldsSeq(settings) {
			command = append(command, "--"+property)
		}
		return command
	}}
}

func java(class string, args ...string) program {
	return program{command: func(t *testing.T, _ string) []string {
		t.Helper()
		return append(clientlib.Java(t, "java/target", class), args...)
	}}
}

func rust(library string) program {
	return program{command: func(t *testing.T, _ string) []string {
		t.Helper()
		return []string{clientlib.Built(t, "rust/target") + "/debug/clients", library}
	}}
}

// commandFor returns the command line that runs the stack against a system.
func (st stack) commandFor(t *testing.T, s *system) []string {
	t.Helper()
	var settings []string
	for _, title := range st.recipes {
		settings = append(settings, recipe(t, "# "+title))
	}
	settings = append(settings, st.extra)

	// In production, the applications would not compete with the servers for CPU time. Only a full
	// run has the machine to itself, so that a lower priority cannot starve them.
	prefix := harness.Pick(nil, []string{"nice", "-n", "5"})
	if s.clusterMode {
		prefix = append(prefix, "env", "CLUSTER=1")
	}
	return slices.Concat(prefix, st.program.command(t, s.localize(strings.Join(settings, "\n"))))
}

// workload is a running stack.
type workload struct {
	*clientlib.History

	stop func()
	logs func() string // returns the end of the programs' logs
}

// deploy starts the two instances of a web application, which stay idle until start is called.
func (r *row) deploy(t *testing.T, s *system) {
	t.Helper()
	if !r.program.web {
		return
	}

	r.instances = [2]instance{r.startInstance(t, s), r.startInstance(t, s)}
	for _, in := range r.instances {
		in.waitLogin(t)
	}
}

// start starts the workload and waits until it makes progress.
func (r *row) start(t *testing.T, s *system) {
	t.Helper()
	if r.program.web {
		r.workload = startUser(t, r.instances[0], r.instances[1])
	} else {
		r.workload = r.startClient(t, s)
	}

	ctx, cancel := harness.WithTimeout(t, startTimeout)
	defer cancel()
	if err := testkit.Poll(ctx, func() error { return r.CheckResumed(0, 2) }); err != nil {
		t.Fatalf("%v\n%s", err, r.logs())
	}
}

func (st stack) startClient(t *testing.T, s *system) workload {
	t.Helper()
	library := clientlib.Library{Name: st.name, Command: st.commandFor(t, s), Interval: clientInterval}
	c := clientlib.StartClient(t, library, "counter:"+st.name, s.endpoints(), application)
	return workload{History: c.History, stop: c.Kill, logs: c.Stderr}
}

// startUser starts a user who keeps visiting two instances. Stopping the workload kills them.
func startUser(t *testing.T, first, second instance) workload {
	t.Helper()
	user := first.waitLogin(t)

	history := clientlib.NewHistory(first.Name())
	ctx, cancel := context.WithCancel(t.Context())
	var browsing sync.WaitGroup
	browsing.Go(func() { user.browse(ctx, first.url, second.url, history) })

	stop := func() {
		cancel()
		browsing.Wait()
		first.Kill9()
		second.Kill9()
	}
	t.Cleanup(stop)

	logs := func() string { return first.Tail(2000) + second.Tail(2000) }
	return workload{History: history, stop: stop, logs: logs}
}

// instance is one process of a web application.
type instance struct {
	*testkit.Process

	url string
}

func (st stack) startInstance(t *testing.T, s *system) instance {
	t.Helper()
	port := testkit.Ports(t)
	command := st.commandFor(t, s)

	p := testkit.NewProcess(t, testkit.Command{
		Name: st.name, Path: command[0], Args: command[1:], Dir: t.TempDir(),
		Env: application.Environ([]string{fmt.Sprint("PORT=", port)}),
	})
	p.Start()
	return instance{p, "http://" + testkit.Loopback(port)}
}

// waitLogin waits until the instance accepts a login, and returns the user's browser.
func (in instance) waitLogin(t *testing.T) *browser {
	t.Helper()
	var b *browser
	testkit.Eventually(t, startTimeout, in.Name()+" accepts a login", func() (err error) {
		if !in.Running() {
			t.Fatalf("%s has exited", in.Name())
		}
		b, err = logIn(t.Context(), in.url, "ada")
		return err
	})
	return b
}
