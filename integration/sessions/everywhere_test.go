package sessions_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const buttonGuide = "docs/guides/log-out-everywhere.md"

// A caller is a client library together with its code from the guide. The code is inserted into a
// driver from testdata/everywhere, which reads user IDs from its standard input, logs each user
// out, and prints "ok" or the error.
type caller struct {
	language string // the title of the code that all clients of the language share
	client   string // the title of the code for this client, if there is any
	args     string // for the driver; with "node", it connects to a data port
}

var sentinelCallers = []caller{
	{"Node.js", "ioredis: Redis and Cluster", "ioredis sentinel"},
	{"Node.js", "ioredis: Redis and Cluster", "ioredis6 sentinel"},
	{"Node.js", "node-redis: createClient", "redis node"},
	{"Node.js", "node-redis: createSentinel", "redis sentinel"},
	{"Python", "redis-py: Redis and Sentinel", "sentinel"},
	{"Python", "django-redis", "django"},
	{"Java", "Spring Data Redis with Lettuce, the default", "spring-lettuce sentinel"},
	{"Java", "Spring Data Redis with Jedis", "spring-jedis sentinel"},
	{"Java", "Jedis", "jedis sentinel"},
	{"PHP", "phpredis: Redis", "phpredis node"},
	{"PHP", "Predis", "predis sentinel"},
	{"Go", "", "sentinel"},
}

var clusterCallers = []caller{
	{"Node.js", "ioredis: Redis and Cluster", "ioredis cluster"},
	{"Node.js", "ioredis: Redis and Cluster", "ioredis6 cluster"},
	{"Node.js", "node-redis: createCluster", "redis cluster"},
	{"Python", "redis-py: RedisCluster", "cluster"},
	{"Java", "Spring Data Redis with Lettuce, the default", "spring-lettuce cluster"},
	{"Java", "Spring Data Redis with Jedis", "spring-jedis cluster"},
	{"Java", "Jedis", "jedis cluster"},
	{"PHP", "phpredis: RedisCluster", "phpredis cluster"},
	{"PHP", "Predis in cluster mode", "predis cluster"},
	{"Go", "", "cluster"},
}

var (
	codeBlock  = regexp.MustCompile("(?s)```(?:js|python|java|php|go)\n(.*?)```")
	codeTitle  = regexp.MustCompile(`(?m)^(?://|#) `)
	javaImport = regexp.MustCompile(`(?m)^import .*;\n`)
)

// buttonCode returns the guide's pieces of code by title. A title is an unindented comment.
func buttonCode(t *testing.T) map[string]string {
	t.Helper()
	pieces := map[string]string{}
	for _, block := range codeBlock.FindAllStringSubmatch(harness.ReadRepoFile(t, buttonGuide), -1) {
		for _, piece := range codeTitle.Split(block[1], -1) {
			if title, code, found := strings.Cut(piece, "\n"); found {
				pieces[title] = code
			}
		}
	}
	return pieces
}

func TestDocumentedCallsAreTested(t *testing.T) {
	callers := slices.Concat(sentinelCallers, clusterCallers)
	for title := range buttonCode(t) {
		if !slices.ContainsFunc(callers, func(c caller) bool { return c.language == title || c.client == title }) {
			t.Errorf("no test runs the code for %q", title)
		}
	}
}

// The guide's calls work on a cluster with passwords, as the guide's ACL user.
func TestLogOutEverywhere(t *testing.T) {
	needFull(t, "node", "php", "java")
	t.Parallel()
	shardSet{startProtectedCluster(t, nil)}.checkCallers(t, sentinelCallers)
}

// The guide's calls for cluster clients end the sessions on all shards.
func TestLogOutEverywhereOnShards(t *testing.T) {
	needFull(t, "node", "php", "java")
	t.Parallel()
	flags := []string{"--sharded", "yes", "--masterauth", dataPassword}
	shards := shardSet{startProtectedCluster(t, nil, flags...), startProtectedCluster(t, nil, flags...)}

	second := shards[1].master(t).Addr()
	shards[0].runShardCommand(t, "init")
	shards[0].runShardCommand(t, "add", second)
	shards[0].runShardCommand(t, "move", "8192-16383", second)

	shards.checkCallers(t, clusterCallers)
}

// runShardCommand runs a subcommand of "holdfast shard".
func (c protectedCluster) runShardCommand(t *testing.T, name string, args ...string) {
	t.Helper()
	args = append([]string{"shard", name, "--server", c.master(t).Addr()}, args...)
	cmd := exec.CommandContext(t.Context(), testkit.Binary(t), args...)
	cmd.Env = append(os.Environ(), "REDISCLI_AUTH="+dataPassword)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("holdfast shard %s: %v\n%s", name, err, out)
	}
}

// shardSet is one cluster, or two that serve the lower and the upper half of the slots.
type shardSet []protectedCluster

// sessionKey returns the name of a key on the given shard.
func sessionKey(shard int, id string) string { return "sess:" + []string{"{b}", "{a}"}[shard] + id }

// doAll runs a command on every shard.
func (s shardSet) doAll(t *testing.T, args ...string) {
	t.Helper()
	for _, c := range s {
		c.do(t, args...)
	}
}

// checkCallers follows the guide, and then checks each caller with a user of its own.
func (s shardSet) checkCallers(t *testing.T, callers []caller) {
	t.Helper()
	const setUser = "ACL SETUSER app "
	rules := harness.Between(t, harness.ReadRepoFile(t, buttonGuide), "\n"+setUser, "\n")
	password := harness.Between(t, rules, ">", " ")
	s.doAll(t, documentedPolicy(t, buttonGuide, "web")...)

	for i, c := range callers {
		t.Run(c.language+" "+c.args, func(t *testing.T) {
			s.doAll(t, splitCommand(setUser+rules)...)
			logOut := c.start(t, s[0], password)
			user := fmt.Sprint("zoë-", i)

			s.checkLogout(t, logOut, user)

			last := s[len(s)-1]
			unreadable := sessionKey(len(s)-1, "unreadable")
			last.do(t, "SET", unreadable, "not JSON")
			if result := logOut(user); !strings.Contains(result, "not certain") {
				t.Errorf("with an unreadable session: got %q, want an error", result)
			}
			last.do(t, "DEL", unreadable)

			s.doAll(t, splitCommand(setUser+"-session|revoke")...)
			if result := logOut(user); !strings.Contains(result, "no permissions") {
				t.Errorf("without the ACL rule: got %q, want the server's error", result)
			}
		})
	}
}

// checkLogout checks that logOut ends more sessions than one command does, and blocks the user.
func (s shardSet) checkLogout(t *testing.T, logOut func(user string) string, user string) {
	t.Helper()
	value := `{"passport":{"user":"` + user + `"}}`
	keys := make([][]string, len(s))
	for shard, c := range s {
		mset := []string{"MSET"}
		for i := range 1001 {
			key := sessionKey(shard, fmt.Sprint(user, "-", i))
			keys[shard] = append(keys[shard], key)
			mset = append(mset, key, value)
		}
		c.do(t, mset...)
	}

	blockEnd := s[0].now(t) + 10_000 // at the earliest
	if result := logOut(user); result != "ok" {
		t.Fatalf("got %q, want ok", result)
	}

	// A slow machine may miss the block, which then proves nothing.
	login := sessionKey(0, user+"-new")
	s[0].do(t, "SET", login, value)
	if s[0].do(t, "DEL", login).Int() != 0 && s[0].now(t) < blockEnd {
		t.Error("the user is not blocked")
	}

	for shard, c := range s {
		if left := c.do(t, append([]string{"EXISTS"}, keys[shard]...)...).Int(); left != 0 {
			t.Errorf("shard %d has %d sessions left", shard, left)
		}
	}
}

// start starts the caller's driver, and returns a function that has it log a user out.
func (c caller) start(t *testing.T, cluster protectedCluster, password string) (logOut func(user string) string) {
	t.Helper()
	args := strings.Fields(c.args)
	nodes := cluster.Sentinels()
	if slices.Contains(args, "node") || slices.Contains(args, "cluster") {
		nodes = nil
		for _, n := range cluster.Nodes {
			nodes = append(nodes, n.Addr())
		}
	}

	ctx, cancel := harness.WithTimeout(t, 5*time.Minute) // only detects a hang
	command := append(c.build(t), args...)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), "NODES="+strings.Join(nodes, ","), "PASSWORD="+password, "SENTINEL_PASSWORD="+sentinelPassword)
	cmd.Stderr = t.Output()
	users, _ := cmd.StdinPipe() // if these fail, so does the exchange below
	output, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait()
	})

	results := bufio.NewScanner(output)
	return func(user string) string {
		t.Helper()
		_, err := io.WriteString(users, user+"\n")
		if err != nil || !results.Scan() {
			t.Fatal("the driver has exited")
		}
		return results.Text()
	}
}

// build inserts the guide's code into the driver, and returns the command line that runs it.
func (c caller) build(t *testing.T) []string {
	t.Helper()
	pieces := buttonCode(t)
	code := pieces[c.language] + pieces[c.client]

	switch c.language {
	case "Node.js":
		dir := harness.RepoPath("integration/sessions/node")
		testkit.InstallNode(t, dir)
		return []string{"env", "NODE_PATH=" + dir + "/node_modules", "node", writeDriver(t, "driver.js", code)}
	case "Python":
		return clientlib.Python(t, writeDriver(t, "driver.py", code))
	case "Java":
		java := clientlib.Java(t, "spring/target/boot4", writeDriver(t, "Driver.java", code))
		return slices.Insert(java, 1, "-Dfile.encoding=UTF-8")
	case "PHP":
		return []string{"php", writeDriver(t, "driver.php", code)}
	}

	binary := filepath.Join(t.TempDir(), "driver")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", binary, writeDriver(t, "driver.go", code))
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return []string{binary}
}

// writeDriver writes a copy of the named driver that contains code, and returns the path.
func writeDriver(t *testing.T, name, code string) string {
	t.Helper()
	imports := strings.Join(javaImport.FindAllString(code, -1), "")
	code = javaImport.ReplaceAllString(code, "")

	source := harness.ReadRepoFile(t, "integration/sessions/testdata/everywhere/"+name)
	source = strings.NewReplacer(
		"// IMPORTS FROM THE GUIDE", imports, "// CODE FROM THE GUIDE", code, "# CODE FROM THE GUIDE", code,
	).Replace(source)

	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
