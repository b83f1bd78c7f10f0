package migration_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// dialData connects to a data port and logs in, unless the server requires no password.
func dialData(addr string) (*testkit.Client, error) {
	c, err := testkit.Dial(addr, harness.Timeout)
	if err != nil {
		return nil, err
	}
	if _, err := c.Do("AUTH", deployment.DataPassword); err != nil && !strings.Contains(err.Error(), "without any password") {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func mustDialData(t testing.TB, addr string) *testkit.Client {
	t.Helper()
	c, err := dialData(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// queryData sends a command over a new connection, because a change of primary closes old ones.
func queryData(addr string, args ...string) (testkit.Reply, error) {
	return harness.RetryIfClosed(func() (testkit.Reply, error) {
		c, err := dialData(addr)
		if err != nil {
			return testkit.Reply{}, err
		}
		defer c.Close()
		return c.Do(args...)
	})
}

func mustQueryData(t testing.TB, addr string, args ...string) testkit.Reply {
	t.Helper()
	r, err := queryData(addr, args...)
	if err != nil {
		t.Fatalf("%s on %s: %v", args[0], addr, err)
	}
	return r
}

// waitWritable waits until a server accepts a write.
func waitWritable(t testing.TB, addr string) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, addr+" accepts writes", func() error {
		_, err := queryData(addr, "SET", "probe", "v")
		return err
	})
}

// checkRejectsWrites checks that a server answers a write with an error.
func checkRejectsWrites(t testing.TB, addr string) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, addr+" answers a write", func() error {
		_, err := queryData(addr, "SET", "probe", "v")
		if err == nil {
			t.Errorf("%s accepts writes", addr)
		} else if _, rejected := errors.AsType[testkit.ReplyError](err); !rejected {
			return err
		}
		return nil
	})
}

// importTarget is a cluster that imports from Redis.
type importTarget struct {
	*testkit.Cluster
	t testing.TB
}

// startImportTarget starts a cluster with the passwords that a redisSource uses.
func startImportTarget(t testing.TB, size int, flags ...string) *importTarget {
	t.Helper()
	passwords := []string{"--requirepass", deployment.DataPassword, "--sentinel-requirepass", deployment.SentinelPassword}
	return startImportTargetWith(t, testkit.ClusterOptions{Size: size, Args: append(passwords, flags...)})
}

// startImportTargetWith starts a stable cluster, because an election would make an operator's
// command fail.
func startImportTargetWith(t testing.TB, opts testkit.ClusterOptions) *importTarget {
	t.Helper()
	if opts.Size > 1 {
		opts.Args = append(harness.StableFlags(), opts.Args...)
	}
	h := &importTarget{testkit.NewCluster(t, opts), t}
	h.startNodes()
	return h
}

// startNodes starts all nodes that are not running, and waits for a master.
func (h *importTarget) startNodes() {
	h.t.Helper()
	for _, n := range h.Nodes {
		if !n.Running() {
			n.Start()
		}
	}
	h.master()
}

func (h *importTarget) killNodes() {
	for _, n := range h.Nodes {
		n.Kill9()
	}
}

// master waits for a master that has applied the log, whether or not the cluster accepts writes.
// After a restart, it also waits until a primary has polled Redis.
func (h *importTarget) master() (master *testkit.Node) {
	h.t.Helper()
	testkit.Eventually(h.t, harness.Timeout, "the cluster has a master", func() error {
		for _, master = range h.Nodes {
			r, _ := queryData(master.Addr(), "INFO")
			info := testkit.ParseInfo(string(r.Text))
			if info["loading"] == "0" && info["holdfast_phase"] != "resuming" && (info["role"] == "master" || info["holdfast_leader"] == "1") {
				return nil
			}
		}
		return errors.New("no node is the master")
	})
	return master
}

// do sends a command to the master.
func (h *importTarget) do(args ...string) testkit.Reply {
	h.t.Helper()
	return mustQueryData(h.t, h.master().Addr(), args...)
}

// command returns a holdfast command that is directed at the master.
func (h *importTarget) command(args ...string) *exec.Cmd {
	h.t.Helper()
	master := h.master()
	c := exec.CommandContext(h.t.Context(), testkit.Binary(h.t), slices.Concat(args, []string{"--server", master.Addr()})...)
	if _, err := harness.Query(master, "PING"); err != nil {
		c.Env = append(c.Environ(), "REDISCLI_AUTH="+deployment.DataPassword)
	}
	return c
}

// begin starts a subcommand of "holdfast import", and returns a function that waits for its result.
func (h *importTarget) begin(args ...string) (wait func() (string, error)) {
	h.t.Helper()
	var out strings.Builder
	c := h.command(append([]string{"import"}, args...)...)
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		h.t.Fatal(err)
	}
	return func() (string, error) {
		err := c.Wait()
		return strings.TrimSpace(out.String()), err
	}
}

// run runs a subcommand of "holdfast import" that must succeed, and returns its output.
func (h *importTarget) run(args ...string) string {
	h.t.Helper()
	out, err := h.begin(args...)()
	if err != nil {
		h.t.Fatalf("import %s: %s (%v)", args[0], out, err)
	}
	return out
}

// runCleanly is like run, but also requires that the subcommand prints no warning.
func (h *importTarget) runCleanly(args ...string) {
	h.t.Helper()
	if out := h.run(args...); out != "OK" {
		h.t.Errorf("import %s: %s", args[0], out)
	}
}

// refuse runs a subcommand of "holdfast import" that must fail with a message that contains want.
func (h *importTarget) refuse(want string, args ...string) {
	h.t.Helper()
	if out, err := h.begin(args...)(); err == nil || !strings.Contains(out, want) {
		h.t.Fatalf("import %s: got %q (%v), want an error with %q", args[0], out, err, want)
	}
}

// follow starts an import and waits until the initial copy is complete.
func (h *importTarget) follow(flags ...string) {
	h.t.Helper()
	h.run(append([]string{"start"}, flags...)...)
	h.await("phase", "following")
}

// awaitStatus waits until the fields of IMPORT STATUS satisfy ok, and returns them.
func (h *importTarget) awaitStatus(what string, ok func(status map[string]string) bool) (status map[string]string) {
	h.t.Helper()
	testkit.Eventually(h.t, harness.Timeout, what, func() error {
		r, err := queryData(h.master().Addr(), "IMPORT", "STATUS")
		status = map[string]string{}
		for name, value := range r.Map() {
			status[name] = string(value.Text)
		}
		return errors.Join(err, testkit.Check(ok(status), "status is %v", status))
	})
	return status
}

// await waits until a field of IMPORT STATUS contains want.
func (h *importTarget) await(field, want string) {
	h.t.Helper()
	h.awaitStatus(fmt.Sprintf("%s contains %q", field, want), func(s map[string]string) bool { return strings.Contains(s[field], want) })
}

// awaitPolls returns when the cluster has had the opportunity to poll its peer at least twice.
func (h *importTarget) awaitPolls() {
	h.t.Helper()
	c := mustDialData(h.t, h.master().Addr())
	for range 3 {
		harness.WaitNextSecond(h.t, c)
	}
}

// redisSource is a Redis deployment with config files and passwords. Its first machine is the
// initial master. A lone server has no Sentinel.
type redisSource struct {
	*deployment.System
	t       testing.TB
	configs []string // the original config file of each server
}

// Indexes of a source machine's processes.
const (
	serverProcess = iota
	sentinelProcess
)

const (
	// sourceLag is a value of min-replicas-max-lag that differs from the default.
	sourceLag    = "7"
	sourceConfig = "bind 127.0.0.1\ndir %s\nsave \"\"\nappendonly yes\nappendfsync always\nrepl-diskless-sync-delay 0\n" +
		"min-replicas-max-lag " + sourceLag + "\nrequirepass " + deployment.DataPassword + "\n"
)

// startRedisSource starts a lone server, or three servers with Sentinels. If gate is not nil, the
// first server is reached through it. Directives are added to each server's configuration.
func startRedisSource(t testing.TB, size int, gate *commandGate, directives ...string) *redisSource {
	t.Helper()
	s := &redisSource{System: &deployment.System{Name: "Redis", IsRedis: true}, t: t}
	first := testkit.Ports(t)
	for i := range size {
		m := &deployment.Machine{Data: testkit.Loopback(first + i), Sentinel: testkit.Loopback(first + size + i), Credentials: deployment.DefaultCredentials}
		s.Machines = append(s.Machines, m)
		if i == 0 && gate != nil {
			m.Data = gate.open(m.Data)
		}
		config := fmt.Sprintf("%sport %d\n%s\n", sourceConfig, first+i, strings.Join(directives, "\n"))
		if size > 1 {
			config += "masterauth " + deployment.DataPassword + "\n"
		}
		if i > 0 {
			config += "replicaof " + strings.Replace(s.addr(), ":", " ", 1) + "\n"
		}
		s.configs = append(s.configs, config)
		m.Processes = []*testkit.Process{deployment.NewRedisProcess(t, "redis-server", i, config)}
		m.Start()
		s.awaitServer(i)
	}
	if size > 1 {
		s.startSentinels()
	}
	return s
}

// addr returns the address of the first server.
func (s *redisSource) addr() string { return s.Machines[0].Data }

// flags returns the flags of "holdfast import start" that select the source.
func (s *redisSource) flags() []string {
	if len(s.Machines[0].Processes) <= sentinelProcess {
		return []string{"--from", s.addr()}
	}
	return []string{"--from-sentinel", s.Machines[0].Sentinel, "--name", testkit.MasterName}
}

// do sends a command to the first server.
func (s *redisSource) do(args ...string) testkit.Reply {
	s.t.Helper()
	return mustQueryData(s.t, s.addr(), args...)
}

// awaitServer waits until a server has loaded its data and, if it is a replica, is connected.
func (s *redisSource) awaitServer(i int) {
	s.t.Helper()
	testkit.Eventually(s.t, harness.Timeout, "Redis is ready", func() error {
		r, err := queryData(s.Machines[i].Data, "INFO")
		info := testkit.ParseInfo(string(r.Text))
		return errors.Join(err, testkit.Check(info["loading"] == "0" && info["master_link_status"] != "down", "loading or disconnected"))
	})
}

// startSentinels starts the Sentinels with their original configuration.
func (s *redisSource) startSentinels() {
	s.t.Helper()
	s.launchSentinels()
	s.WaitHealthy(s.t)
}

// launchSentinels is like startSentinels, but does not wait.
func (s *redisSource) launchSentinels() {
	s.t.Helper()
	const form = "port %[1]s\nbind 127.0.0.1\ndir %%s\nrequirepass %[2]s\nsentinel sentinel-pass %[2]s\nsentinel monitor %[3]s %[4]s 2\n" +
		"sentinel auth-pass %[3]s %[5]s\nsentinel failover-timeout %[3]s 3000\n"
	for i, m := range s.Machines {
		_, port, _ := net.SplitHostPort(m.Sentinel)
		config := fmt.Sprintf(form, port, deployment.SentinelPassword, testkit.MasterName, strings.Replace(s.addr(), ":", " ", 1), deployment.DataPassword)
		m.Processes = append(m.Processes[:sentinelProcess], deployment.NewRedisProcess(s.t, "redis-sentinel", i, config))
		m.Processes[sentinelProcess].Start()
	}
}

// Values for setDownAfter.
const (
	defaultDownAfter = "30000" // longer than a restart of the cluster
	shortDownAfter   = "2000"
)

// setDownAfter sets how many milliseconds the Sentinels wait for a master before they replace it.
func (s *redisSource) setDownAfter(millis string) {
	s.t.Helper()
	for _, m := range s.Machines {
		c := testkit.MustDial(s.t, m.Sentinel)
		c.MustDo(s.t, "AUTH", deployment.SentinelPassword)
		c.MustDo(s.t, "SENTINEL", "SET", testkit.MasterName, "down-after-milliseconds", millis)
	}
}

// killMaster kills the master's machine, so that the Sentinels replace it. Redis replicates
// asynchronously and could lose the latest writes, so killMaster first pauses writes until the
// replicas have all of them.
func (s *redisSource) killMaster(master *deployment.Machine) {
	s.t.Helper()
	offset := func(addr string) string {
		return infoLine(mustQueryData(s.t, addr, "INFO", "replication"), "master_repl_offset")
	}
	mustQueryData(s.t, master.Data, "CLIENT", "PAUSE", "60000", "WRITE")
	for _, m := range s.Machines {
		testkit.Eventually(s.t, harness.Timeout, "the replica has caught up", func() error {
			return testkit.Check(offset(m.Data) == offset(master.Data), "not yet")
		})
	}
	s.setDownAfter(shortDownAfter)
	master.Kill()
}

// startLoneSentinel adds a Sentinel without a password to a lone server. Directives are added to
// its configuration.
func (s *redisSource) startLoneSentinel(directives ...string) {
	s.t.Helper()
	const form = "port %[1]s\nbind 127.0.0.1\ndir %%s\nsentinel monitor %[2]s %[3]s 1\nsentinel auth-pass %[2]s %[4]s\n%[5]s\n"
	m := s.Machines[0]
	_, port, _ := net.SplitHostPort(m.Sentinel)
	config := fmt.Sprintf(form, port, testkit.MasterName, strings.Replace(s.addr(), ":", " ", 1), deployment.DataPassword, strings.Join(directives, "\n"))
	m.Credentials.Sentinel = deployment.Login{}
	m.Processes = append(m.Processes, deployment.NewRedisProcess(s.t, "redis-sentinel", 0, config))
	m.Processes[sentinelProcess].Start()
	s.awaitNamed(s.addr())
}

// killSentinels kills all Sentinels that are running.
func (s *redisSource) killSentinels() {
	for _, m := range s.Machines {
		for _, sentinel := range m.Processes[sentinelProcess:] {
			if sentinel.Running() {
				sentinel.Kill9()
			}
		}
	}
}

// checkNamed returns an error unless all running Sentinels name addr as the master.
func (s *redisSource) checkNamed(addr string) error {
	for _, m := range s.Machines {
		if len(m.Processes) <= sentinelProcess || !m.Processes[sentinelProcess].Running() {
			continue
		}
		r, err := m.QuerySentinel("GET-MASTER-ADDR-BY-NAME")
		if named := strings.Join(r.Strings(), ":"); err != nil || named != addr {
			return errors.Join(err, fmt.Errorf("the Sentinel at %s names %s, want %s", m.Sentinel, named, addr))
		}
	}
	return nil
}

func (s *redisSource) awaitNamed(addr string) {
	s.t.Helper()
	testkit.Eventually(s.t, harness.Timeout, "the Sentinels name "+addr, func() error { return s.checkNamed(addr) })
}

// awaitReplicaDown waits until all running Sentinels list addr as a replica that is down. Until
// then, a dead server can appear healthy because its gate accepts connections, and a cutover would
// fail to reach it.
func (s *redisSource) awaitReplicaDown(addr string) {
	s.t.Helper()
	isDown := func(replica testkit.Reply) bool {
		fields := replica.Map()
		return string(fields["name"].Text) == addr && strings.Contains(string(fields["flags"].Text), "s_down")
	}
	for _, m := range s.Machines {
		if !m.Running() {
			continue
		}
		testkit.Eventually(s.t, deployment.HealthyTimeout, addr+" is flagged as down", func() error {
			r, err := m.QuerySentinel("REPLICAS")
			return testkit.Check(slices.ContainsFunc(r.Elems, isDown), "%v (%v)", r, err)
		})
	}
}

// fenceReplicas is the value of min-replicas-to-write on a fenced server.
const fenceReplicas = "1000"

// awaitMinReplicas waits until min-replicas-to-write has the given value on all running servers. An
// unfenced server must also have its original min-replicas-max-lag.
func (s *redisSource) awaitMinReplicas(want string) {
	s.t.Helper()
	testkit.Eventually(s.t, harness.Timeout, "min-replicas-to-write is "+want, func() error {
		for _, m := range s.Machines {
			if !m.Processes[serverProcess].Running() {
				continue
			}
			r, err := queryData(m.Data, "CONFIG", "GET", "min-replicas-*")
			replicas, lag := string(r.Map()["min-replicas-to-write"].Text), string(r.Map()["min-replicas-max-lag"].Text)
			if err != nil || replicas != want || want != fenceReplicas && lag != sourceLag {
				return errors.Join(err, fmt.Errorf("%s has %v", m.Data, r))
			}
		}
		return nil
	})
}

// replicateFrom makes a Redis server a replica of a node, as an operator would.
func (s *redisSource) replicateFrom(n *testkit.Node) {
	s.t.Helper()
	s.do("CONFIG", "SET", "masterauth", deployment.DataPassword)
	s.do("REPLICAOF", "127.0.0.1", strconv.Itoa(n.Port))
	s.awaitServer(0)
}

// writeBook appends unique numbers to a list on several servers at once, and records which of them
// were acknowledged. If two servers accept writes at the same time, neither will have all of them.
type writeBook struct {
	t    testing.TB
	stop func()

	mu           sync.Mutex
	last         int64
	acknowledged []int64
	counts       map[string]int // acknowledged writes by address
}

const bookKey = "book"

func startWriteBook(t testing.TB, addrs ...string) *writeBook {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	b := &writeBook{t: t, counts: map[string]int{}, stop: func() { cancel(); writers.Wait() }}
	for _, addr := range addrs {
		writers.Go(func() {
			for ; ctx.Err() == nil; testkit.Pause(ctx, 20*time.Millisecond) {
				b.write(ctx, addr)
			}
		})
	}
	t.Cleanup(b.stop)
	return b
}

// write writes over one connection until a write fails.
func (b *writeBook) write(ctx context.Context, addr string) {
	c, err := dialData(addr) //nolint:contextcheck // dialData has its own timeout
	if err != nil {
		return
	}
	defer c.Close()
	for ; ctx.Err() == nil; testkit.Pause(ctx, 5*time.Millisecond) {
		b.mu.Lock()
		b.last++
		n := b.last
		b.mu.Unlock()
		if _, err := c.Do("RPUSH", bookKey, strconv.FormatInt(n, 10)); err != nil {
			return
		}
		b.mu.Lock()
		b.acknowledged = append(b.acknowledged, n)
		b.counts[addr]++
		b.mu.Unlock()
	}
}

// awaitWrites waits until a server has acknowledged several more writes.
func (b *writeBook) awaitWrites(addr string) {
	b.t.Helper()
	count := func() int {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.counts[addr]
	}
	want := count() + 5
	testkit.Eventually(b.t, harness.Timeout, addr+" acknowledges writes", func() error { return testkit.Check(count() >= want, "too few") })
}

// check waits until the primary has acknowledged more writes, stops writing, and checks that the
// primary has each acknowledged write exactly once.
func (b *writeBook) check(primary string) {
	b.t.Helper()
	b.awaitWrites(primary)
	b.stop()
	checkBook(b.t, primary, bookKey, b.acknowledged)
}

// checkBook checks that a list contains all acknowledged numbers, and no number twice.
func checkBook(t testing.TB, addr, key string, acknowledged []int64) {
	t.Helper()
	list, present := mustQueryData(t, addr, "LRANGE", key, "0", "-1").Strings(), map[string]bool{}
	for _, n := range list {
		present[n] = true
	}
	lost := slices.DeleteFunc(slices.Clone(acknowledged), func(n int64) bool { return present[strconv.FormatInt(n, 10)] })
	if len(lost) > 0 || len(list) > len(present) {
		t.Errorf("of %d acknowledged writes, %s lacks %v, and has %d twice", len(acknowledged), addr, lost, len(list)-len(present))
	}
}
