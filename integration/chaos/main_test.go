// Package chaos_test subjects real processes to faults. It runs the workloads of package verify
// under a random mix of faults, and compares the writes that Holdfast and Redis lose in a
// partition.
package chaos_test

import (
	"os"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }

// query sends one command on a new connection, after AUTH unless password is empty. Its timeout is
// short, because the server may be suspended.
func query(addr, password string, args ...string) (testkit.Reply, error) {
	c, err := testkit.Dial(addr, time.Second)
	if err != nil {
		return testkit.Reply{}, err
	}
	defer c.Close()
	if password != "" {
		if reply, err := c.Do("AUTH", password); err != nil {
			return reply, err
		}
	}
	return c.Do(args...)
}
