package clientlib

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// Program is a running program from integration/clients that reports events as JSON lines. On
// SIGTERM it reports the event "done" and exits.
type Program struct {
	*testkit.Process
}

// Await waits for the named event and decodes it into v.
func (p *Program) Await(t testing.TB, event string, limit time.Duration, v any) {
	t.Helper()
	testkit.Eventually(t, limit, p.Name()+" reports "+event, func() error {
		text := p.Last(event)
		if text == nil {
			if fatal := p.Last("fatal"); fatal != nil || !p.Running() {
				t.Fatalf("%s exited: %s", p.Name(), p.Tail(2000))
			}
			return errors.New("not yet")
		}
		return json.Unmarshal(text, v)
	})
}

// Last returns the most recent line for the named event, or nil if there is none.
func (p *Program) Last(event string) []byte {
	text, err := os.ReadFile(p.LogFile())
	if err != nil {
		return nil
	}
	var found []byte
	for line := range strings.Lines(string(text)) {
		var head struct{ Event string }
		if json.Unmarshal([]byte(line), &head) == nil && head.Event == event {
			found = []byte(line)
		}
	}
	return found
}

// Finish stops the program and decodes its final report into v.
func (p *Program) Finish(t testing.TB, v any) {
	t.Helper()
	p.Signal(syscall.SIGTERM)
	p.Await(t, "done", harness.Timeout, v)
	if code := p.WaitExit(harness.Timeout); code != 0 {
		t.Errorf("%s exited with code %d", p.Name(), code)
	}
}

// StartProgram installs a program's dependencies and starts it. The path is relative to
// integration/clients.
func StartProgram(t testing.TB, path string, args ...string) *Program {
	t.Helper()
	return StartProgramWith(t, nil, path, args...)
}

// StartProgramWith is like StartProgram but adds environment variables.
func StartProgramWith(t testing.TB, environment []string, path string, args ...string) *Program {
	t.Helper()
	full := filepath.Join(testkit.Root(), "integration", "clients", path)
	interpreter := "node"
	if filepath.Ext(path) == ".py" {
		// Debian installs python3-redis for this interpreter.
		interpreter = "/usr/bin/python3"
	} else {
		testkit.InstallNode(t, filepath.Dir(full))
	}
	p := &Program{testkit.NewProcess(t, testkit.Command{
		Name: strings.ReplaceAll(path, "/", "-"), Path: interpreter, Args: append([]string{full}, args...), Env: environment, Dir: t.TempDir(),
	})}
	p.Start()
	return p
}

// ExpressReport is the final report of the Express application.
type ExpressReport struct {
	Pages, Failed, LoggedOut, WrongUser, LostVisits int
	Slowest                                         int   // latency of the slowest page, in ms
	Outages                                         []int // length of each outage, in ms
	Errors                                          map[string]int
	Users, StillLoggedIn, Logouts, Revived          int
}

// CheckSessions fails the test if a session was lost, mixed up or rolled back. A busy machine
// cannot cause any of these.
func (p *ExpressReport) CheckSessions(t testing.TB) {
	t.Helper()
	if p.LoggedOut > 0 || p.WrongUser > 0 || p.LostVisits > 0 {
		t.Errorf("%d requests were logged out, %d saw the wrong user, %d lost an update", p.LoggedOut, p.WrongUser, p.LostVisits)
	}
}

// ExpressUsers is the number of users that the Express application simulates.
var ExpressUsers = harness.Pick(50, 200)
