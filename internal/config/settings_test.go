package config_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/glob"
)

// set runs CONFIG SET with name-value pairs.
func set(s *config.Settings, args ...string) error {
	var list []config.Setting
	for pair := range slices.Chunk(args, 2) {
		list = append(list, config.Setting{Name: pair[0], Value: pair[1]})
	}
	return s.Set(context.Background(), list)
}

// get returns the CONFIG GET value for a name, or "<none>".
func get(s *config.Settings, name string) string {
	if got := s.Get(name); len(got) == 1 {
		return got[0].Value
	}
	return "<none>"
}

// CONFIG SET errors match redis-server 7.0.15.
func TestSetErrorsMatchRedis(t *testing.T) {
	const about = "CONFIG SET failed (possibly related to argument '%s') - %s"
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"foo", "bar"}, "Unknown option or number of arguments for CONFIG SET - 'foo'"},
		{[]string{"timeout", "10", "foo", "bar"}, "Unknown option or number of arguments for CONFIG SET - 'foo'"},
		{[]string{"foo", "bar", "databases", "3"}, "Unknown option or number of arguments for CONFIG SET - 'foo'"},
		{[]string{"databases", "3"}, fmt.Sprintf(about, "databases", "can't set immutable config")},
		{[]string{"timeout", "x", "databases", "3"}, fmt.Sprintf(about, "databases", "can't set immutable config")},
		{[]string{"timeout", "1", "TIMEOUT", "2"}, fmt.Sprintf(about, "TIMEOUT", "duplicate parameter")},
		{[]string{"timeout", "abc"}, fmt.Sprintf(about, "timeout", "argument couldn't be parsed into an integer")},
		{[]string{"timeout", "-1"}, fmt.Sprintf(about, "timeout", "argument must be between 0 and 2147483647 inclusive")},
		{[]string{"loglevel", "foo"}, fmt.Sprintf(about, "loglevel", "argument(s) must be one of the following: debug, verbose, notice, warning, nothing")},
		{[]string{"maxclients", "0"}, fmt.Sprintf(about, "maxclients", "argument must be between 1 and 4294967295 inclusive")},
		{[]string{"client-output-buffer-limit", "pubsub 1mb 2mb"}, fmt.Sprintf(about, "client-output-buffer-limit", "Wrong number of arguments in buffer limit configuration.")},
		{[]string{"protected-mode", "foo"}, fmt.Sprintf(about, "protected-mode", "argument must be 'yes' or 'no'")},
		{[]string{"client-query-buffer-limit", "1.5mb"}, fmt.Sprintf(about, "client-query-buffer-limit", "argument must be a memory value")},
		{[]string{"dir", "/tmp"}, fmt.Sprintf(about, "dir", "can't set protected config")},
		{[]string{"dbfilename", "x"}, fmt.Sprintf(about, "dbfilename", "can't set protected config")},
		{[]string{"io-threads", "4"}, fmt.Sprintf(about, "io-threads", "can't set immutable config")},
		{[]string{"maxmemory", "much"}, fmt.Sprintf(about, "maxmemory", "argument must be a memory value")},
		{[]string{"notify-keyspace-events", "?"}, fmt.Sprintf(about, "notify-keyspace-events", "Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.")},
		{[]string{"port", "6380"}, fmt.Sprintf(about, "port", "changing this value requires a restart; set it in the config file")},
		{[]string{"cluster-secret", "x"}, fmt.Sprintf(about, "cluster-secret", "can't set immutable config")},
	} {
		s := config.NewSettings(config.Default())
		before := s.Config()
		if err := set(s, c.args...); err == nil || err.Error() != c.want {
			t.Errorf("%q: got %v, want %s", c.args, err, c.want)
		}
		if s.Config() != before {
			t.Errorf("%q changed the configuration", c.args)
		}
	}
}

func TestSetIsAllOrNothing(t *testing.T) {
	s := config.NewSettings(config.Default())
	before := s.Config()
	if err := set(s, "maxclients", "5", "sentinel-requirepass", "p", "timeout", "x"); err == nil {
		t.Fatal("an invalid value was accepted")
	}
	if s.Config() != before {
		t.Error("a rejected CONFIG SET replaced the configuration")
	}
	if err := set(s, "maxclients", "5", "Sentinel-RequirePass", "p", "timeout", "7", "hz", "10"); err != nil {
		t.Fatal(err)
	}
	if c := s.Config(); c.MaxClients != 5 || c.SentinelRequirePass != "p" || c.Timeout != 7*time.Second {
		t.Errorf("got %d %q %v", c.MaxClients, c.SentinelRequirePass, c.Timeout)
	}
	if before.MaxClients != 10000 || before.SentinelRequirePass != "" {
		t.Error("a previously returned Config was modified")
	}
}

// P7: matching stops when its budget is used up, and lists each directive once.
func TestMatchIsBounded(t *testing.T) {
	s, work := config.NewSettings(config.Default()), glob.Work(1<<20)
	got := s.Match([]string{"po?t", "port", "*[" + strings.Repeat("x", 1<<20) + "]", "*"}, &work)
	if len(got) != 1 || work > 0 {
		t.Errorf("%d directives matched, and %d steps are left", len(got), work)
	}
}

// CONFIG GET matches names and patterns case-insensitively and sorts the results by name. Like
// Redis, it echoes a name as the client spelled it.
func TestGet(t *testing.T) {
	s := config.NewSettings(config.Default())
	for pattern, want := range map[string][]config.Setting{
		"PoRt":              {{Name: "PoRt", Value: "6379"}},
		"TIME*":             {{Name: "timeout", Value: "0"}},
		"[^c]*-announce-ip": {{Name: "replica-announce-ip"}, {Name: "sentinel-announce-ip"}, {Name: "slave-announce-ip"}},
		"*-read-only":       {{Name: "replica-read-only", Value: "yes"}, {Name: "slave-read-only", Value: "yes"}},
		"[a":                nil,
		"nothing":           nil,
	} {
		work := glob.Work(1 << 20)
		if got := s.Match([]string{pattern}, &work); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", pattern, got, want)
		}
	}
	for name, want := range map[string]string{
		"bind": "* -::*", "appendonly": "yes", "save": "", "maxmemory": "0", "maxmemory-policy": "noeviction",
		"notify-keyspace-events": "", "proto-max-bulk-len": "33554432", "election-timeout": "250ms", "protected-mode": "yes",
		"client-output-buffer-limit": "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
	} {
		if got := get(s, name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// CONFIG GET omits the cluster secret and shows passwords as empty strings.
func TestGetShowsNoSecret(t *testing.T) {
	c := config.Default()
	c.ClusterSecret, c.RequirePass, c.MasterAuth = "hidden", "hidden", "hidden"
	s := config.NewSettings(c)
	if got := get(s, "cluster-secret"); got != "<none>" {
		t.Errorf("got %q", got)
	}
	for _, got := range s.Get("*") {
		if got.Name == "cluster-secret" || got.Value == "hidden" {
			t.Errorf("CONFIG GET * shows %q", got)
		}
	}
	for _, name := range []string{"requirepass", "masterauth", "tls-key-file-pass"} {
		if got := get(s, name); got != "" {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

// For every mutable directive, CONFIG SET accepts the value that CONFIG GET returns.
func TestSetAcceptsGetOutput(t *testing.T) {
	s := config.NewSettings(config.Default())
	s.OnSubmit(func(context.Context, *config.Config, []config.Setting) error { return nil })
	before := s.Get("*")
	for _, d := range config.Directives() {
		if !d.Mutable {
			continue
		}
		if err := set(s, d.Name, get(s, d.Name)); err != nil {
			t.Errorf("%s: %v", d.Name, err)
		}
	}
	if after := s.Get("*"); !slices.Equal(before, after) {
		t.Errorf("got %q, want %q", after, before)
	}
}

// Watchers are called with no lock held, after the log level has been updated. If the configuration
// changes again during a call, the watcher is called again, so its last call sees the latest
// configuration.
func TestWatchersSeeChanges(t *testing.T) {
	c := config.Default()
	c.Verbosity = new(slog.LevelVar)
	s := config.NewSettings(c)
	calls := 0
	var timeout time.Duration
	s.OnChange(func(now *config.Config) {
		calls++
		if now.LogLevel != "debug" || c.Verbosity.Level() != slog.LevelDebug {
			t.Errorf("got %q, logger at %v", now.LogLevel, c.Verbosity.Level())
		}
		if calls == 1 { // would deadlock if a lock were held
			if err := set(s, "timeout", "1"); err != nil {
				t.Error(err)
			}
		}
		timeout = now.Timeout
	})
	if err := set(s, "loglevel", "debug"); err != nil || calls != 3 || timeout != time.Second {
		t.Errorf("got %d calls, error %v, timeout %v; want 3 calls and a timeout of 1s", calls, err, timeout)
	}
	if err := set(s, "loglevel", "loud"); err == nil || calls != 3 {
		t.Errorf("%d calls after a rejected change, %v", calls, err)
	}
}

// A replicated directive changes only after the cluster has committed the new value.
func TestReplicatedDirectives(t *testing.T) {
	s := config.NewSettings(config.Default())
	if err := set(s, "proto-max-bulk-len", "2mb"); err == nil {
		t.Error("accepted without a Submit function")
	}
	no := errors.New("no majority")
	s.OnSubmit(func(context.Context, *config.Config, []config.Setting) error { return no })
	if err := set(s, "timeout", "3", "proto-max-bulk-len", "2mb"); !errors.Is(err, no) || s.Config().Timeout != 0 {
		t.Errorf("got %v, timeout %v; want the Submit error and no change", err, s.Config().Timeout)
	}
	var submitted int64
	var list []config.Setting
	s.OnSubmit(func(_ context.Context, next *config.Config, all []config.Setting) error {
		submitted, list = next.ProtoMaxBulkLen, all
		return nil
	})
	if err := set(s, "timeout", "3"); err != nil || submitted != 0 {
		t.Errorf("timeout was submitted to the cluster: %v", err)
	}
	before := s.Config().ProtoMaxBulkLen
	if err := set(s, "timeout", "4", "proto-max-bulk-len", "2mb"); err != nil || submitted != 2<<20 || s.Config().Timeout != 4*time.Second {
		t.Errorf("got %v, submitted %d, timeout %v", err, submitted, s.Config().Timeout)
	}
	if got := s.Config().ProtoMaxBulkLen; got != before {
		t.Errorf("CONFIG SET stored %d before it was committed", got)
	}
	want := []config.Setting{{Name: "proto-max-bulk-len", Value: strconv.FormatInt(before, 10)}}
	if err := set(s, "timeout", "4", "PROTO-max-bulk-len", want[0].Value); err != nil || !slices.Equal(list, want) {
		t.Errorf("got %v, submitted %v; an unchanged value must still be submitted", err, list)
	}
	err := set(s, "proto-max-bulk-len", "1gb")
	wantError(t, err, "argument must be between 1048576 and 33554432 inclusive")
}

// Preview returns the configuration or error that Set would produce, without applying the change.
func TestPreview(t *testing.T) {
	s := config.NewSettings(config.Default())
	before := s.Config()
	next, err := s.Preview([]config.Setting{{Name: "timeout", Value: "7"}, {Name: "proto-max-bulk-len", Value: "2mb"}})
	if err != nil || next.Timeout != 7*time.Second || s.Config() != before {
		t.Fatalf("%+v, %v", next, err)
	}
	for name, want := range map[string]bool{"PROTO-MAX-BULK-LEN": true, "timeout": false, "nosuch": false} {
		if got := config.IsReplicated(name); got != want {
			t.Errorf("%s: %v", name, got)
		}
	}
	if _, err := s.Preview([]config.Setting{{Name: "timeout", Value: "x"}}); err == nil {
		t.Error("Preview accepted an invalid value")
	}
}

// Adopt overrides local values and notifies watchers.
func TestAdopt(t *testing.T) {
	s := config.NewSettings(config.Default())
	old := s.Config()
	got := 0
	s.OnChange(func(c *config.Config) { got = c.Databases })
	s.Adopt(func(c *config.Config) { c.Databases = 4 })
	if get(s, "databases") != "4" || got != 4 || old.Databases != 16 {
		t.Errorf("got %s databases; the watcher got %d, the old configuration has %d", get(s, "databases"), got, old.Databases)
	}
}

func TestConcurrentChangesAreNotLost(t *testing.T) {
	s := config.NewSettings(config.Default())
	var wg sync.WaitGroup
	for _, pair := range [][2]string{
		{"timeout", "1"}, {"maxclients", "2"}, {"sentinel-announce-ip", "3"}, {"tcp-keepalive", "4"}, {"sentinel-requirepass", "5"},
	} {
		wg.Go(func() {
			for range 200 {
				if err := set(s, pair[0], pair[1]); err != nil {
					t.Error(err)
				}
				_ = s.Get("*")
			}
		})
	}
	wg.Wait()
	c := s.Config()
	if c.Timeout != time.Second || c.MaxClients != 2 || c.SentinelAnnounceIP != "3" || c.TCPKeepAlive != 4*time.Second || c.SentinelRequirePass != "5" {
		t.Errorf("a change was lost: %+v", c)
	}
}

// CONFIG GET normalizes notify-keyspace-events as Redis does, including the A shorthand.
func TestKeyspaceEventsAreNormalized(t *testing.T) {
	s := config.NewSettings(config.Default())
	s.OnSubmit(func(_ context.Context, next *config.Config, _ []config.Setting) error {
		s.Adopt(func(c *config.Config) { c.NotifyEvents = next.NotifyEvents })
		return nil
	})
	for given, want := range map[string]string{
		"Egx": "gxE", "KEA": "AKE", "g$lshzxetd": "A", "Kg$lshz": "g$lshzK", "Anm": "Anm", "EKm": "KEm", "nE": "nE", "gg": "g", "oE": "E", "": "",
	} {
		if err := set(s, "notify-keyspace-events", given); err != nil || get(s, "notify-keyspace-events") != want {
			t.Errorf("%q: got %q, %v, want %q", given, get(s, "notify-keyspace-events"), err, want)
		}
	}
}
