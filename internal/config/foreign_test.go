package config_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
)

// defaultsOf returns the text of a config file that lists all defaults of the given Redis or Valkey
// version, along with the names of the directives in that file.
func defaultsOf(t *testing.T, version string) (text string, names []string) {
	t.Helper()
	file, err := os.ReadFile(filepath.Join("testdata", version+".conf"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(file)) {
		if name, _, _ := strings.Cut(line, " "); name != "#" {
			names = append(names, name)
		}
	}
	return string(file), names
}

// A file that lists every Redis or Valkey default loads successfully, and each line is either
// honored or explained. CONFIG GET accepts every name, and CONFIG GET * lists all Redis 7.2
// directives.
func TestEveryRedisDirectiveIsAccepted(t *testing.T) {
	for version, lowest := range map[string]int{"redis-7.2": 190, "redis-8.8": 210, "valkey-9.1": 230} {
		text, names := defaultsOf(t, version)
		c, rows, err := config.Explain(files(map[string]string{"holdfast.conf": text}))
		if err != nil {
			t.Errorf("%s: %v", version, err)
			continue
		}
		if len(names) < lowest || len(rows) != len(names) {
			t.Errorf("%s: %d names and %d rows, want %d or more", version, len(names), len(rows), lowest)
		}
		s := config.NewSettings(c)
		all := s.Get("*")
		for _, name := range names {
			if len(s.Get(name)) != 1 {
				t.Errorf("%s: CONFIG GET %s returns no value", version, name)
			}
			listed := slices.ContainsFunc(all, func(s config.Setting) bool { return s.Name == name })
			if version == "redis-7.2" && !listed {
				t.Errorf("CONFIG GET * lacks %s", name)
			}
		}
	}
}

// Directives added in Valkey 9.2 and Redis 8.12 are accepted, and CONFIG GET hides their passwords.
func TestNewerRedisDirectives(t *testing.T) {
	text := `forkless-infrastructure-enabled yes
forkless-policy prefer-forkless
rdbcompression lz4
repl-compression zstd
repl-throttling-enabled yes
priority-preemptive-poll-interval-us 1000
priority-subnets "10.0.0.0/8"
maxclients-reserved 100
maxmemory-scripts 5%
hotkeys-top-k 10
hotkeys-sampling-percentage 10
hotkeys-window-seconds 5
cluster-replica-priority 1
cluster-replica-no-failover if-empty
cluster-message-gossip-perc 20
io-threads-always-active yes
tls-groups X25519
tls-alt-cert-file /a.crt
tls-alt-key-file /a.key
tls-alt-key-file-pass s3cret
`
	c, rows, err := config.Explain(files(map[string]string{"holdfast.conf": text}))
	if err != nil {
		t.Fatal(err)
	}
	s := config.NewSettings(c)
	for _, row := range rows {
		if row.Status == "" || strings.Contains(get(s, row.Name), "s3cret") {
			t.Errorf("%s: %q, shown as %q", row.Name, row.Status, get(s, row.Name))
		}
	}
}

// Directives that have no effect are grouped by reason, and unimplemented ones are flagged. Values
// that match Holdfast's behavior are not reported.
func TestUnusedDirectivesAreListedOnce(t *testing.T) {
	c, err := fromFile("appendonly yes\nappendfsync everysec\nsave 900 1\nsave 300 10\nmaxmemory 0\nsyslog-enabled yes\nport 1\nhz 20\n")
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]bool{}
	for _, u := range c.Unused {
		got[strings.Join(u.Names, " ")] = u.Unimplemented
		if u.Reason == "" {
			t.Errorf("no reason is given for %v", u.Names)
		}
	}
	if len(got) != 3 || got["appendfsync save"] || !got["syslog-enabled"] || got["hz"] {
		t.Errorf("got %v", c.Unused)
	}
	if v := get(config.NewSettings(c), "save"); v != "900 1 300 10" {
		t.Errorf("CONFIG GET save returned %q", v)
	}
}

// Unsupported or invalid lines are rejected with their file and line number.
func TestUnsupportedLinesAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		"loadmodule /a/b.so x":     "holdfast.conf:1: loadmodule: Holdfast cannot load modules",
		"role reader ~a +@read":    "holdfast.conf:1: role: ACL roles are not supported yet",
		"sentinel monitor a b 1 2": "holdfast.conf:1: sentinel: this line belongs in sentinel.conf; move it there and set sentinel-config to that file's path",
		"appendfsync sometimes":    "holdfast.conf:1: appendfsync: argument(s) must be one of the following: everysec, always, no",
		"save 900":                 "holdfast.conf:1: save: Invalid save parameters",
		"hz fast":                  "holdfast.conf:1: hz: argument couldn't be parsed into an integer",
	} {
		_, err := fromFile(text)
		wantError(t, err, want)
	}
}

// CONFIG SET accepts whatever Redis accepts, but for an unimplemented feature, CONFIG GET shows the
// value that is actually in effect.
func TestSetForeignDirectives(t *testing.T) {
	s := config.NewSettings(config.Default())
	if err := set(s, "maxmemory-clients", "1gb", "HZ", "50", "slave-lazy-flush", "yes", "port", "6379"); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"maxmemory-clients": "0", "hz": "50", "replica-lazy-flush": "yes"} {
		if got := get(s, name); got != want {
			t.Errorf("%s is shown as %q, want %q", name, got, want)
		}
	}
	missed := config.Unimplemented([]config.Setting{{Name: "MaxMemory-Clients", Value: "1gb"}, {Name: "hz", Value: "50"}, {Name: "latency-monitor-threshold", Value: "0"}})
	if !slices.Equal(missed, []string{"maxmemory-clients"}) {
		t.Errorf("reported as unimplemented: %v", missed)
	}
}

// Files can be included by name or glob pattern. Once the "dir" directive is set, relative paths
// are resolved against it. The last value wins, and errors name the included file.
func TestIncludes(t *testing.T) {
	texts := map[string]string{
		"holdfast.conf":     "port 1\ninclude first.conf\ndir /data\ninclude \"more/*.conf\"\nlogfile a.log\n",
		"first.conf":        "port 2\ntimeout 2\n",
		"/data/more/a.conf": "timeout 3\naclfile /etc/users\n",
		"/data/more/b.conf": "timeout 4\npidfile run/pid\n",
	}
	c := mustLoad(t, files(texts))
	if c.Port != 2 || c.Timeout.Seconds() != 4 || c.LogFile != "/data/a.log" || c.ACLFile != "/etc/users" || c.PidFile != "/data/run/pid" {
		t.Errorf("got port %d, timeout %v, logfile %s, aclfile %s, pidfile %s", c.Port, c.Timeout, c.LogFile, c.ACLFile, c.PidFile)
	}
	texts["/data/more/b.conf"] = "\nnosuch 1"
	_, err := config.Load(files(texts))
	wantError(t, err, "/data/more/b.conf:2: unknown directive 'nosuch'")
	texts["/data/more/b.conf"] = "include /data/more/b.conf"
	_, err = config.Load(files(texts))
	wantError(t, err, "nested more than 16 levels deep")
	texts["/data/more/b.conf"] = "include gone.conf"
	_, err = config.Load(files(texts))
	wantError(t, err, "/data/more/b.conf:1: include: open /data/gone.conf")
}

// Files named by --include are read at the point where the flag appears on the command line.
// Relative paths are resolved against an earlier --dir.
func TestIncludeFlag(t *testing.T) {
	load := func(args ...string) (*config.Config, error) {
		src := files(map[string]string{
			"holdfast.conf": "port 1\n", "a.conf": "port 2\ntimeout 2\n", "bad.conf": "\nnosuch 1",
			"/data/b.conf": "port 3\nlogfile b.log\n", "s.conf": "sentinel-config x.conf\n",
		})
		var err error
		if _, src.Flags, err = config.Args(args); err != nil {
			t.Fatal(err)
		}
		return config.Load(src)
	}
	for args, port := range map[string]int{
		"--include a.conf": 2, "--port 9 --include a.conf": 2, "--include a.conf --port 9": 9,
		"--include a.conf --include /data/*.conf": 3,
	} {
		if c, err := load(strings.Fields(args)...); err != nil || c.Port != port {
			t.Errorf("%s: got %+v, %v, want port %d", args, c, err, port)
		}
	}
	c, err := load("--dir", "/data", "--include", "b.conf")
	if err != nil || c.LogFile != "/data/b.log" {
		t.Errorf("relative to dir: got %+v, %v", c, err)
	}
	for file, want := range map[string]string{
		"gone.conf": "flag --include: include: open gone.conf",
		"bad.conf":  "bad.conf:2: unknown directive 'nosuch'",
		"s.conf":    "set sentinel-config in the main file",
	} {
		_, err := load("--include", file)
		wantError(t, err, want)
	}
}

// The modules that are bundled with Redis 8 are ignored with one warning each.
func TestBundledModulesAreIgnored(t *testing.T) {
	src := files(map[string]string{"holdfast.conf": "loadmodule ./modules/redisbloom/redisbloom.so\n" +
		"loadmodule /usr/lib/redis/modules/rejson.so\nLOADMODULE redistimeseries.so\n"})
	var err error
	_, src.Flags, err = config.Args([]string{"--loadmodule", "/m/redisearch.so", "TIMEOUT", "5"})
	if err != nil {
		t.Fatal(err)
	}
	if got := mustLoad(t, src).Warnings; len(got) != 4 || !strings.Contains(got[3], "redisearch.so") {
		t.Errorf("got warnings %q, want one per module", got)
	}
}

func TestRaftPortIsDerivedFromDataPort(t *testing.T) {
	for text, want := range map[string]int{
		"": 16379, "port 7000": 17000, "port 0\ntls-port 6380": 16380, "port 60000": 50000,
		"port 7000\nraft-port 5": 5, "port 0": 16379, "port 6379\nport 0\ntls-port 7001": 17001,
	} {
		c, err := fromFile(text)
		if err != nil || c.RaftPort != want {
			t.Errorf("%q: got %v, %v; want %d", text, c, err, want)
		}
	}
}
