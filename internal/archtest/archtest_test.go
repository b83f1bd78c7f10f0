package archtest_test

import (
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// tree returns the module's source tree.
func tree() fs.FS { return os.DirFS("../..") }

// report fails the test once for each violation.
func report(t *testing.T, violations []string) {
	t.Helper()
	for _, line := range violations {
		t.Error(line)
	}
}

// Every package belongs to a layer, and every import respects the layering, regardless of build
// tags.
func TestImportsFollowLayers(t *testing.T) {
	sources := parse(t, tree())
	report(t, checkGraph(sources))
	for _, dir := range append([]string{"cmd/holdfast"}, core...) {
		if !slices.ContainsFunc(sources, func(s source) bool { return s.dir == dir }) {
			t.Errorf("package %s was not found", dir)
		}
	}
}

// A project that imports holdfasttest links only what an in-memory cluster needs.
func TestTestServerIsLight(t *testing.T) { report(t, checkLight(parse(t, tree()))) }

// The deterministic core does not use clocks, random numbers, files, sockets or goroutines.
func TestCoreIsDeterministic(t *testing.T) { report(t, checkCore(parse(t, tree()))) }

func TestReleaseBuildsHaveNoFaultHooks(t *testing.T) {
	sources := parse(t, tree())
	report(t, checkFaults(sources))
	if !slices.ContainsFunc(sources, source.faultsOnly) || !slices.ContainsFunc(sources, source.releaseOnly) {
		t.Error("expected at least one file tagged faults and one tagged !faults")
	}
}

// Each rule reports code that violates it and accepts valid code.
func TestRulesFindViolations(t *testing.T) {
	const own = `"` + module + `/`
	for _, c := range []struct {
		name, path, text string
		check            func([]source) []string
		want             string // substring of the expected violation; "" if none is expected
	}{
		{"a package outside the layers", "misc/a.go", "package misc", checkGraph, "package misc belongs to no layer"},
		{"an upward import", "store/a.go", "package store; import " + own + `internal/command"`, checkGraph, "higher layer"},
		{"an upward import under a tag", "ttl/a.go", "//go:build faults\n\npackage ttl; import " + own + `store"`, checkGraph, "higher layer"},
		{"an import of the root package", "internal/node/a.go", `package node; import "` + module + `"`, checkGraph, "higher layer"},
		{"an import within a layer", "internal/redis/a/a.go", "package a; import " + own + `internal/redis/resp"`, checkGraph, ""},
		{"another package's dependency", "store/a.go", `package store; import "github.com/tidwall/redcon"`, checkGraph, "not an approved dependency"},
		{"a module whose path extends an approved one", "raftfsm/a.go", `package raftfsm; import "github.com/hashicorp/raft-wal"`, checkGraph, "not an approved dependency"},
		{"an upward import in a test", "store/a_test.go", "package store; import " + own + `internal/node"`, checkGraph, "higher layer"},
		{"test support in product code", "store/a.go", "package store; import " + own + `internal/testkit"`, checkGraph, "only tests may import"},
		{"test support in a test", "store/a_test.go", "package store; import " + own + `internal/testkit"`, checkGraph, ""},
		{"another package's dependency in a test", "store/a_test.go", `package store; import "github.com/tidwall/redcon"`, checkGraph, ""},
		{"a test-only module", "store/a_test.go", `package store; import "go.uber.org/goleak"`, checkGraph, "not an approved dependency"},
		{"a test-only module in test support", "internal/testkit/a.go", `package testkit; import "go.uber.org/goleak"`, checkGraph, "not an approved dependency"},
		{"any module in an integration test", "integration/a_test.go", `package a; import "go.uber.org/goleak"`, checkGraph, ""},
		{"the integration module in a unit test", "store/a_test.go", "package store; import " + own + `integration/sessions"`, checkGraph, "integration module"},
		{"a downward import", "raftfsm/a.go", "package raftfsm; import " + own + `store"`, checkGraph, ""},
		{"another module's code", "tools/a.go", "package tools", checkGraph, ""},
		{"a heavy module behind the test server", "holdfasttest/a.go", "package holdfasttest; import " + own + `heavy"`, checkLight, "heavy/a.go: imports filippo.io/age"},
		{"a heavy module in the test server's tests", "holdfasttest/a_test.go", "package holdfasttest; import " + own + `heavy"`, checkLight, ""},
		{"a goroutine in the core", "ttl/a.go", "package ttl; func f() { go f() }", checkCore, "ttl/a.go:1: starts a goroutine"},
		{"a clock in the core", "store/a.go", "package store; import \"time\"; func f() { time.Now() }", checkCore, "reads the clock with time.Now"},
		{"a duration in the core", "store/a.go", "package store; import \"time\"; const d = time.Second", checkCore, ""},
		{"randomness in the core", "internal/command/a.go", `package command; import "math/rand/v2"`, checkCore, "imports math/rand/v2"},
		{"a socket in the core", "internal/redis/resp/a.go", `package resp; import "net/http"`, checkCore, "imports net/http"},
		{"a goroutine in a core package's test", "ttl/a_test.go", "package ttl; func f() { go f() }", checkCore, ""},
		{"a goroutine outside the core", "node/a.go", "package node; func f() { go f() }", checkCore, ""},
		{"a hook without the tag", "cluster/a.go", "package cluster; func injectFault() {}", checkFaults, "injectFault is in release builds"},
		{"a hook under the tag", "cluster/a.go", "//go:build faults\n\npackage cluster; func injectFault() {}", checkFaults, ""},
		{"a hook under another tag", "cluster/a.go", "//go:build linux\n\npackage cluster; func injectFault() {}", checkFaults, "injectFault is in release builds"},
		{"an empty stub", "cluster/a.go", "//go:build !faults\n\npackage cluster; func fault() error { return nil }", checkFaults, ""},
		{"a stub with a statement", "cluster/a.go", "//go:build !faults\n\npackage cluster; func fault() { fault() }", checkFaults, "must be a no-op"},
		{"a stub that returns a call", "cluster/a.go", "//go:build !faults\n\npackage cluster; func fault() error { return fault() }", checkFaults, "must be a no-op"},
		{"a field without the tag", "cluster/a.go", "package cluster; type t struct { onFault func() }", checkFaults, "onFault is in release builds"},
		{"a local variable", "cluster/a.go", "package cluster; func f() { faults := 1; _ = faults }", checkFaults, ""},
		{"a name that contains default", "cluster/a.go", "package cluster; const DefaultSize = 1", checkFaults, ""},
	} {
		root := fstest.MapFS{c.path: {Data: []byte(c.text)}, "tools/go.mod": {Data: []byte("module tools")}}
		if strings.Contains(c.text, "heavy") {
			root["heavy/a.go"] = &fstest.MapFile{Data: []byte(`package heavy; import "filippo.io/age"`)}
		}
		violations := strings.Join(c.check(parse(t, root)), "\n")
		if c.want == "" && violations != "" || !strings.Contains(violations, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, violations, c.want)
		}
	}
}
