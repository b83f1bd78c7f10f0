package config_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
)

// setAndRewrite runs CONFIG SET with the given name-value pairs, followed by CONFIG REWRITE, and
// returns the resulting config file.
func setAndRewrite(t *testing.T, text string, state config.ClusterState, args ...string) string {
	t.Helper()
	c, err := fromFile(text)
	if err != nil {
		t.Fatal(err)
	}
	s := config.NewSettings(c)
	if err := set(s, args...); err != nil {
		t.Fatal(err)
	}
	return string(s.Rewrite([]byte(text), state))
}

// CONFIG REWRITE touches only the directives changed by CONFIG SET, and loading the rewritten file
// yields the new values.
func TestRewriteKeepsCommentsAndOrder(t *testing.T) {
	const before = `# of the team
port 7000

  # how long "clients may
timeout 1
slave-priority 5
hz 10
timeout 2
client-output-buffer-limit normal 0 0 0
client-output-buffer-limit pubsub 1mb 0 0
maxclients 7`
	const after = `# of the team
port 7000

  # how long "clients may
replica-priority 6
hz 50
timeout 9
client-output-buffer-limit normal 1048576 0 0 slave 268435456 67108864 60 pubsub 1048576 0 0
maxclients 7
# Written by CONFIG REWRITE
masterauth "a \"b\""
maxmemory-clients 1073741824
`
	got := setAndRewrite(t, before, config.ClusterState{}, "timeout", "9", "replica-priority", "6", "hz", "50",
		"client-output-buffer-limit", "normal 1mb 0 0", "masterauth", `a "b"`, "maxmemory-clients", "1gb")
	if got != after {
		t.Errorf("got\n%s\nwant\n%s", got, after)
	}
	c, err := fromFile(got)
	if err != nil || c.Timeout.Seconds() != 9 || c.MasterAuth != `a "b"` || c.ReplicaPriority != 6 {
		t.Errorf("the new file loads as %+v, %v", c, err)
	}
	if again := setAndRewrite(t, got, config.ClusterState{}, "timeout", "9"); again != after {
		t.Errorf("the second rewrite produced\n%s", again)
	}
}

// Every value that CONFIG SET accepts survives a rewrite and reload. A relative path still names
// the same file, even though the config file has a "dir" directive.
func TestRewriteRoundTrips(t *testing.T) {
	const before = "dir /data\n"
	args := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	for _, known := range config.NewSettings(config.Default()).Get("*") {
		for _, value := range []string{"7", "yes", "hostname", `a\ "b' #c`, "\"0\nport 1\" 2 3", "normal 1mb 1mb 5", "TLSv1.3", "tls/node.crt"} {
			c, err := fromFile(before)
			if err != nil {
				t.Fatal(err)
			}
			s := config.NewSettings(c)
			if set(s, known.Name, value) != nil {
				continue
			}
			text := string(s.Rewrite([]byte(before), config.ClusterState{}))
			c, err = fromFile(text)
			if err != nil {
				t.Errorf("%s %q produces an invalid file: %v", known.Name, value, err)
				continue
			}
			want, got := get(s, known.Name), get(config.NewSettings(c), known.Name)
			if path, err := filepath.Abs(want); args(got) != args(want) && (got != path || err != nil) {
				t.Errorf("%s %q becomes %q", known.Name, want, got)
			}
		}
	}
}

// A rewritten line is moved after any "include" that could override it.
func TestRewrittenLinesWinOverIncludes(t *testing.T) {
	src := files(map[string]string{"holdfast.conf": "timeout 1\ninclude a.conf\nport 5\n", "a.conf": "timeout 2\n"})
	s := config.NewSettings(mustLoad(t, src))
	if err := set(s, "timeout", "3"); err != nil {
		t.Fatal(err)
	}
	const want = "include a.conf\nport 5\n# Written by CONFIG REWRITE\ntimeout 3\n"
	if got := string(s.Rewrite([]byte("timeout 1\ninclude a.conf\nport 5\n"), config.ClusterState{})); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// Rewrite replaces the users in the file with the cluster's users, with hashed passwords, and adds
// the cluster secret. If aclfile is set, users are not written.
func TestRewriteSavesUsersAndClusterSecret(t *testing.T) {
	const before = "requirepass s3cret\nuser old on >x\nuser App on >s3cret ~*\nmasterauth m\nhz 10\n"
	state := config.ClusterState{
		Users:         [][]string{{"default", "on", "#0123", "~*", "&*", "+@all"}, {"App", "off", "-@all", "(~a", "+get)"}},
		ClusterSecret: "4567",
	}
	const after = `user App off -@all (~a +get)
masterauth m
hz 50
# Written by CONFIG REWRITE
cluster-secret 4567
user default on #0123 ~* &* +@all
`
	if got := setAndRewrite(t, before, state, "hz", "50"); got != after {
		t.Errorf("got\n%s\nwant\n%s", got, after)
	}
	const filed = "aclfile /users\nrequirepass s3cret\n"
	if got := setAndRewrite(t, filed, config.ClusterState{Users: state.Users}, "hz", "10"); got != filed+"# Written by CONFIG REWRITE\nhz 10\n" {
		t.Errorf("with an aclfile:\n%s", got)
	}
}

// Sentinel port changes go to sentinel.conf, in that file's syntax.
func TestRewriteSentinelFile(t *testing.T) {
	const redis, sentinel = "port 1\n", "port 2\nsentinel Announce-IP 10.0.0.1 # no comment\nrequirepass a\n"
	s := config.NewSettings(mustLoad(t, both(redis, "port 2\nsentinel Announce-IP 10.0.0.1\nrequirepass a\n")))
	if err := set(s, "sentinel-announce-ip", "10.0.0.2", "sentinel-requirepass", "b", "sentinel-tls-protocols", "TLSv1.3"); err != nil {
		t.Fatal(err)
	}
	if got := string(s.Rewrite([]byte(redis), config.ClusterState{})); got != redis {
		t.Errorf("the redis.conf became\n%s", got)
	}
	const want = "port 2\nsentinel announce-ip 10.0.0.2\nrequirepass b\n# Written by CONFIG REWRITE\ntls-protocols TLSv1.3\n"
	if got := string(s.RewriteSentinel([]byte(sentinel))); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
