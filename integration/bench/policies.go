//go:build linux

package main

import (
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

// The names of the session policy workloads, in the order in which they must be measured.
const (
	saveSession = "SET"
	newSession  = "DEL + SET"
)

const webPolicy = "SESSION POLICY SET web PREFIX key: OWNER @json/passport/user TOMBSTONE 3600 MAXAGE 43200"

// saveCommand returns the command with which Express and Passport save a session. The owner follows
// the other data, and has ten sessions.
func saveCommand(key, data string) []string {
	return []string{"SET", key, `{"cookie":{"originalMaxAge":1800000,"httpOnly":true,"path":"/"},"data":"` + data +
		`","passport":{"user":` + key[len("key:"):len(key)-1] + "}}", "EX", strconv.Itoa(30 * 60)}
}

// policyOps returns the workloads for one system that was filled with the given number of sessions.
func policyOps(sessions int) []op {
	oldest := 0
	return []op{
		{name: saveSession, build: func(b []byte, key, data string) []byte {
			return testkit.AppendCommand(b, saveCommand(key, data)...)
		}},
		{name: newSession, pair: func(b []byte, data string) []byte {
			oldest++
			b = testkit.AppendCommand(b, "DEL", keyName(oldest-1))
			return testkit.AppendCommand(b, saveCommand(keyName(oldest-1+sessions), data)...)
		}},
	}
}

// setPolicy sets webPolicy, and returns a function that reports whether it tracks the sessions.
func setPolicy(h *host, addr string) (check func() error) {
	c := testkit.MustDial(h, addr)
	c.MustDo(h, strings.Fields(webPolicy)...)
	return func() error {
		p := c.MustDo(h, "SESSION", "POLICY", "LIST").Elems[0].Map()
		return testkit.Check(p["sessions"].Int() == p["keys"].Int() && p["owners"].Int() > 0 && p["blocked"].Int() == 0,
			"the policy did not accept every session")
	}
}

// measurePolicies measures the cost of a session policy.
func measurePolicies(o sectionOptions) (r page.Results, err error) {
	opts := o.load(cells([]string{saveSession, newSession}, []int{poolSize}, []int{1, 16}))
	opts.systems = []string{withPolicy, holdfast, everysec}
	r.Policies, err = throughputRows(opts, o.progress)
	return r, err
}
