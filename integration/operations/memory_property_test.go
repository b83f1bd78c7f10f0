//go:build linux

package operations_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/extreme"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	// processLimit is the memory-limit of the node under attack. Its resident size must stay below
	// hardLimit, which allows for the executable's pages and for a late garbage collection.
	processLimit = 256 << 20
	hardLimit    = processLimit + processLimit/4
	// attackBytes limits the size of what one connection sends.
	attackBytes = 4 << 20
	// attackTimeout detects a hang.
	attackTimeout = 3 * time.Minute
)

// In the commands below, {i} stands for the number of the repetition, {u} for a number that is
// never used again, {long} for 512 bytes, {8k} for 8,000 bytes, {1m} for 1 MiB and {any} for a
// random number of bytes. A word that ends in *n is repeated n times.

// fixtures create the keys that the attacks use. Database 1 holds only a key with a long name.
var fixtures = []string{
	"SETRANGE string 4000000 x", "SET string:small {8k}", "RPUSH list 1*5000 {1m}", "SADD set {1m} a b c",
	"HSET hash {1m} {1m} f {8k}", "ZADD sorted-set 1 {1m} 2 a", "GEOADD geo 1 1 {1m}", "PFADD hyperloglog a",
	"EVAL for(i)=1,2000(do)redis.call('XADD','stream','*','f',1)end 0", "XGROUP CREATE stream 0 0",
	"SELECT 1", "SET {1m}{1m} 1",
}

// amplifiers are sequences of commands whose repetition makes a node use far more memory than the
// client sends. The calls that are derived from the command table cover single commands.
var amplifiers = []string{
	"SETRANGE {u} 1000000 x",
	"SETRANGE {u} 8000 x",
	"SETRANGE {u} 30000000 x",
	"SELECT {db}; SET {u} {any}",
	"COPY list {u}",
	"SELECT 1; RANDOMKEY",
	"SELECT 1; SCAN 0",
	"SETBIT string 0 1; GET string",
	"SETRANGE temp 4000000 x; GETDEL temp",
	"SETRANGE temp 4000000 x; GETSET temp x",
	"LSET list -1 x; RPUSH list {8k}; LREM list 0 x; LRANGE list 0 -1",
	"EXPIRE string:small 99999; MGET string:small*60",
	"DUMP string",
	"SORT list BY nosort GET string:small",
	"SRANDMEMBER set -1000000",
	"SUNIONSTORE {u} set set",
	"XGROUP CREATE stream {i}{long} 0",
	"XGROUP SETID stream {i}{long} 0; XREADGROUP GROUP {i}{long} {long} STREAMS stream >",
	"XGROUP SETID stream 0 0; XREADGROUP GROUP 0 {u} STREAMS stream >",
	"XAUTOCLAIM stream 0 {u}{long} 0 -",
	"SET {i} 1",
	"RENAME {i} {u}{8k}",
	"PUBLISH {8k} {8k}",
	"HELLO 3; CLIENT TRACKING ON; GET {u}{8k}",
	"HELLO 3; SUBSCRIBE {u}{8k}",
	"SETRANGE {u} 100000 x; PEXPIRE {u} 100",
	"EVAL local(t)={}for(i)=1,60(do)t[i]=('x'):rep(1e6)..i(end)return(t) 0",
}

// attacker sends random requests to a node as an ordinary user.
type attacker struct {
	*rand.Rand
	t       *testing.T
	cluster *testkit.Cluster
	specs   []*command.Spec
	unique  int
	last    string // describes the latest attack
}

// P7: no sequence of commands makes a node exceed a hard limit or keeps it from restarting, however
// high work-limit is, and the node persistently rejects small writes only if INFO shows that memory
// is low. The kernel measures the peak resident size, which is what a cgroup would limit.
func TestRandomCommandsStayWithinMemoryLimit(t *testing.T) {
	t.Parallel()
	table, err := command.Join(command.DataSpecs())
	if err != nil {
		t.Fatal(err)
	}
	a := &attacker{Rand: rand.New(rand.NewPCG(testkit.Seed(t), 0)), t: t}
	for spec := range table.Each() {
		if spec.Do.Route != 0 && spec.Do.Route != command.RouteLocal {
			a.specs = append(a.specs, spec)
		}
	}
	// The address space limit protects the machine if the test fails.
	path := filepath.Join(t.TempDir(), "holdfast")
	harness.WriteExecutable(t, path, fmt.Appendf(nil, "#!/bin/sh\nulimit -d %d\nexec %q \"$@\"\n", 4*processLimit>>10, testkit.Binary(t)))
	a.cluster = testkit.StartCluster(t, testkit.ClusterOptions{
		Size: harness.Pick(1, 3), Path: path,
		Args: append(harness.Pick(nil, harness.StableFlags()), "--memory-limit", strconv.Itoa(processLimit), "--work-limit", harness.Pick("600", "2000")),
	})
	harness.DoOnMaster(t, a.cluster, "ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", "-@admin", "-flushall", "-swapdb")
	for range harness.Pick(1, 4) {
		a.round(harness.Pick(30, 120))
		a.restart()
		harness.DoOnMaster(t, a.cluster, "FLUSHALL")
		a.check()
	}
}

// P7: a node stays within memory-limit while it replays a much larger log, catches up with that
// log, or sends it to a follower.
func TestLongLogStaysWithinMemoryLimit(t *testing.T) {
	t.Parallel()
	const limit, value = 96 << 20, 3 << 20
	c := testkit.StartCluster(t, testkit.ClusterOptions{
		Size: harness.Pick(1, 3), Args: append(harness.StableFlags(), "--memory-limit", strconv.Itoa(limit), "--work-limit", "10000"),
	})
	master := c.WaitMaster(harness.Timeout)
	if len(c.Nodes) > 1 {
		c.Nodes[(master+1)%len(c.Nodes)].Kill9()
	}
	harness.DoOnMaster(t, c, "EVAL", "for i = 1, 3e7 do end", "0") // holds up the state machine
	for range 2 * limit / value {
		harness.DoOnMaster(t, c, "SET", "k", strings.Repeat("v", value))
	}
	harness.DoOnMaster(t, c, "SET", "last", "1")
	for _, n := range c.Nodes {
		if n.Running() {
			n.Kill9()
		}
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitHealthy(attackTimeout)
	for _, n := range c.Nodes {
		testkit.Eventually(t, attackTimeout, n.ID+" applies the log", func() error {
			_, err := harness.ReadLocal(n, "EVAL_RO", "assert(redis.call('exists', 'last') == 1)", "0")
			return err
		})
		if peak := harness.PeakRSS(t, n.Pid()); peak > limit+limit/4 {
			t.Errorf("%s used %d MiB", n.ID, peak>>20)
		}
	}
}

// round runs half of its attacks while memory is being filled, and the others when it is full.
func (a *attacker) round(attacks int) {
	for i := range attacks {
		if i%(attacks/3) == 0 {
			a.send(1, true, a.expand(strings.Join(fixtures, ";"), 0))
		}
		if i == attacks/2 {
			a.last = "filling memory"
			a.send(1, true, a.repeat(amplifiers[a.IntN(2)], 30_000))
			a.check()
		}
		a.attack()
		a.check()
	}
}

// attack repeats an amplifier or an extreme call in a pipeline, a transaction or a script.
func (a *attacker) attack() {
	times := []int{30, 300, 3000}[a.IntN(3)]
	text := amplifiers[a.IntN(len(amplifiers))]
	commands, mode := a.repeat(text, times), a.IntN(4)
	if a.IntN(3) == 0 {
		call := a.extremeCall()
		if mode < 2 {
			times = 4 // each one may use up the work limit
		}
		text, commands = fmt.Sprintf("%.20q", call[:min(len(call), 8)]), slices.Repeat([][]string{call}, times)
	}
	if mode == 1 {
		commands = commands[:min(len(commands), 30)]
	}
	commands = truncate(commands)
	a.last = fmt.Sprintf("%s, %d commands %s", text, len(commands), [...]string{"in a pipeline", "on many connections", "in a transaction", "in a script"}[mode])
	a.t.Log(a.last)
	switch mode {
	case 0:
		a.send(1, true, commands)
	case 1:
		a.send(20, false, commands)
	case 2:
		a.send(1, true, slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}}))
	default:
		a.send(1, true, [][]string{a.script(commands)})
	}
}

// script returns an EVAL that runs the commands and returns their replies. Its first write keeps it
// from being rejected when memory is low, and its text is unique so that it is not throttled.
func (a *attacker) script(commands [][]string) []string {
	a.unique++
	const body = `redis.call('DEL', '') local replies, i = {}, 1
		while i <= #ARGV do replies[#replies+1] = redis.pcall(unpack(ARGV, i+1, i+ARGV[i])) i = i+1+ARGV[i] end
		return replies --`
	eval := []string{"EVAL", body + strconv.Itoa(a.unique), "0"}
	for _, args := range commands {
		eval = append(append(eval, strconv.Itoa(len(args))), args...)
	}
	return eval
}

func (a *attacker) extremeCall() []string {
	spec := a.specs[a.IntN(len(a.specs))]
	key := spec.Group
	if !slices.Contains([]string{"list", "set", "hash", "sorted-set", "geo", "hyperloglog", "stream"}, key) {
		key = []string{"string", "string:small", "list", "stream"}[a.IntN(4)]
	}
	g := extreme.Generator{Huge: 1 << 20, Many: 5000, Values: map[string][]string{
		"start": {"0"}, "stop": {"-1"}, "end": {"-1"}, "cursor": {"0"}, "min": {"-inf"}, "max": {"+inf"},
	}}
	calls := g.Calls(spec, key)
	return calls[a.IntN(len(calls))]
}

func (a *attacker) repeat(text string, times int) (commands [][]string) {
	for i := range times {
		commands = append(commands, a.expand(text, i)...)
	}
	return commands
}

var fillers = map[string]string{
	"{long}": strings.Repeat("n", 500), "{8k}": strings.Repeat("v", 8000), "{1m}": strings.Repeat("h", 1<<20),
}

func (a *attacker) expand(text string, i int) (commands [][]string) {
	a.unique++
	values := maps.Clone(fillers)
	values["{i}"], values["{u}"], values["{db}"] = strconv.Itoa(i), "u"+strconv.Itoa(a.unique), strconv.Itoa(2+a.IntN(14))
	values["{any}"] = fillers["{8k}"][:a.IntN(1<<a.IntN(13))]
	for line := range strings.SplitSeq(text, ";") {
		var args []string
		for word := range strings.FieldsSeq(line) {
			times := 1
			if before, n, ok := strings.Cut(word, "*"); ok && n != "" && n[0] != '\'' {
				word = before
				times, _ = strconv.Atoi(n)
			}
			for name, value := range values {
				word = strings.ReplaceAll(word, name, value)
			}
			args = append(args, slices.Repeat([]string{word}, times)...)
		}
		commands = append(commands, args)
	}
	return commands
}

// truncate returns the first commands that fit in attackBytes, but at least one.
func truncate(commands [][]string) [][]string {
	size := 0
	for i, args := range commands {
		for _, arg := range args {
			size += len(arg) + 8
		}
		if size > attackBytes && i > 0 {
			return commands[:i]
		}
	}
	return commands
}

// send sends the commands on several connections. It then either discards the replies, or only
// waits until they begin to arrive.
func (a *attacker) send(connections int, read bool, commands [][]string) {
	request := testkit.AppendCommand(nil, "AUTH", "app", "secret")
	for _, args := range commands {
		request = testkit.AppendCommand(request, args...)
	}
	addr := harness.MasterAddr(a.cluster)
	var all []net.Conn
	for range connections {
		conn, err := (&net.Dialer{}).DialContext(a.t.Context(), "tcp", addr)
		if err != nil {
			a.t.Fatalf("%s: %v", a.last, err)
		}
		defer conn.Close()
		all = append(all, conn)
		_ = conn.SetDeadline(time.Now().Add(attackTimeout))
		go func() { // ends when the connection is closed
			_, _ = conn.Write(request)
			_ = conn.(*net.TCPConn).CloseWrite()
		}()
	}
	wanted := int64(64) // more than the reply to AUTH
	if read {
		wanted = 2 * processLimit // replies that share memory can be far longer
	}
	for _, conn := range all {
		if _, err := io.CopyN(io.Discard, conn, wanted); errors.Is(err, os.ErrDeadlineExceeded) {
			a.t.Fatalf("%s: %v", a.last, err)
		}
	}
}

// check verifies the properties after an attack.
func (a *attacker) check() {
	a.t.Helper()
	for _, n := range a.cluster.Nodes {
		if !n.Running() {
			a.t.Fatalf("%s: %s died", a.last, n.ID)
		}
		peak := harness.PeakRSS(a.t, n.Pid())
		if a.t.Logf("%s: peak %d MiB", n.ID, peak>>20); peak > hardLimit {
			a.t.Fatalf("%s exceeded the hard limit", n.ID)
		}
	}
	testkit.Eventually(a.t, harness.Timeout, a.last+": a write succeeds or INFO shows why not", func() error {
		_, err := harness.Query(a.cluster.Nodes[a.cluster.WaitMaster(harness.Timeout)], "SET", "probe", "1")
		if err == nil || !strings.HasPrefix(err.Error(), "OOM") {
			return err
		}
		for _, n := range a.cluster.Nodes {
			info := testkit.ParseInfo(string(harness.MustQuery(a.t, n, "INFO", "memory").Text))
			if used, _ := strconv.Atoi(info["used_memory"]); used > processLimit*2/3 {
				return nil
			}
			err = fmt.Errorf("%w; %s uses %s", err, n.ID, info["used_memory_human"])
		}
		return err
	})
}

// restart kills all nodes and waits until they have replayed their logs.
func (a *attacker) restart() {
	a.last = "a restart"
	for _, n := range a.cluster.Nodes {
		n.Kill9()
	}
	for _, n := range a.cluster.Nodes {
		n.Start()
	}
	a.cluster.WaitHealthy(attackTimeout)
	a.check()
}
