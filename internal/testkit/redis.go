package testkit

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// startTimeout is how long a server may take to start responding to PING.
const startTimeout = 20 * time.Second

// Redis is a running redis-server or redis-sentinel that tests use as a reference.
type Redis struct {
	*Process
	Port int
}

// Addr returns the server's address.
func (r *Redis) Addr() string { return Loopback(r.Port) }

// OracleVersion is the redis-server version that tests compare against.
const OracleVersion = "7.0.15"

// RedisBinary is an installed Redis or Valkey server.
type RedisBinary struct {
	Path    string
	Product string // "Redis" or "Valkey"
	Version []int  // major version first
}

// String returns the product and its version, for example "Redis 7.0.15".
func (b RedisBinary) String() string {
	parts := make([]string, len(b.Version))
	for i, n := range b.Version {
		parts[i] = strconv.Itoa(n)
	}
	return b.Product + " " + strings.Join(parts, ".")
}

// RedisBinaries returns one binary for each version of redis-server or valkey-server on the PATH,
// in the order of the PATH.
func RedisBinaries() (list []RedisBinary) {
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		for _, name := range []string{"redis-server", "valkey-server"} {
			b, ok := identifyRedis(filepath.Join(dir, name))
			if ok && !slices.ContainsFunc(list, func(o RedisBinary) bool { return o.String() == b.String() }) {
				list = append(list, b)
			}
		}
	}
	return list
}

// identifyRedis asks the program at path for its version. It returns false if there is no such
// program or if the program is not a Redis or Valkey server.
func identifyRedis(path string) (RedisBinary, bool) {
	about, err := exec.CommandContext(context.Background(), path, "--version").Output() //nolint:gosec // found on the PATH
	b := RedisBinary{Path: path, Version: make([]int, 3)}
	if err == nil {
		_, err = fmt.Sscanf(string(about), "%s server v=%d.%d.%d", &b.Product, &b.Version[0], &b.Version[1], &b.Version[2])
	}
	return b, err == nil
}

// StartRedis starts a redis-server without persistence and waits until it responds. The given
// directives (for example "--appendonly", "yes") override the defaults.
func StartRedis(tb testing.TB, directives ...string) *Redis {
	tb.Helper()
	return StartRedisBinary(tb, "redis-server", directives...)
}

// StartRedisBinary is like StartRedis but runs the given binary, such as a different Redis version.
func StartRedisBinary(tb testing.TB, program string, directives ...string) *Redis {
	tb.Helper()
	port, dir := Ports(tb), tb.TempDir()
	args := append([]string{
		"--port", strconv.Itoa(port), "--bind", "127.0.0.1", "--dir", dir,
		"--save", "", "--appendonly", "no", "--daemonize", "no", "--repl-diskless-sync-delay", "0",
	}, directives...)
	return startRedis(tb, program, port, dir, args)
}

// StartReplica starts a server that runs the same binary as master and replicates from it. It waits
// until the link is up.
func StartReplica(tb testing.TB, master *Redis, directives ...string) *Redis {
	tb.Helper()
	args := append([]string{"--replicaof", "127.0.0.1 " + strconv.Itoa(master.Port)}, directives...)
	r := StartRedisBinary(tb, master.path, args...)
	c := MustDial(tb, r.Addr())
	Eventually(tb, startTimeout, "replication link", func() error {
		role, err := c.Do("ROLE")
		if err != nil {
			return err
		}
		return Check(len(role.Elems) > 3 && string(role.Elems[3].Text) == "connected", "role %v", role)
	})
	return r
}

// StartSentinel starts a redis-sentinel that monitors master under the given name with a quorum of
// 1.
func StartSentinel(tb testing.TB, master *Redis, name string) *Redis {
	tb.Helper()
	port, dir := Ports(tb), tb.TempDir()
	conf := filepath.Join(dir, "sentinel.conf")
	text := fmt.Sprintf("port %d\nbind 127.0.0.1\ndir %s\nsentinel monitor %s 127.0.0.1 %d 1\n", port, dir, name, master.Port)
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
	return startRedis(tb, "redis-sentinel", port, dir, []string{conf})
}

func startRedis(tb testing.TB, program string, port int, dir string, args []string) *Redis {
	tb.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		tb.Fatalf("%s is required as a reference; \"make test\" installs it: %v", program, err)
	}
	r := &Redis{
		Process: NewProcess(tb, Command{Name: fmt.Sprintf("%s-%d", filepath.Base(program), port), Path: path, Args: args, Dir: dir}),
		Port:    port,
	}
	r.Start()
	Eventually(tb, startTimeout, program+" responds to PING", func() error { return ping(r.Addr()) })
	return r
}

// ping returns an error unless the server responds to PING.
func ping(addr string) error {
	c, err := Dial(addr, time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Do("PING")
	return err
}
