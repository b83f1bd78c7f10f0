package preflight_test

import (
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/migrate/preflight"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/testkit"
)

type target = preflight.Target

func skewed(d time.Duration) func() int64 {
	return func() int64 { return time.Now().Add(d).UnixMilli() }
}

// matching returns a target that is compatible with a default Redis server.
func matching() target {
	return target{ID: "self", Users: []string{"default"}, Now: skewed(0)}
}

func connect(t *testing.T, redis *testkit.Redis, user string) *respclient.Client {
	t.Helper()
	server := respclient.Server{Addr: redis.Addr(), Dial: new(net.Dialer).DialContext}
	if user != "" {
		server.User, server.Password = user, "secret"
	}
	c, err := server.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// expect fails unless the only finding contains want, or there is none and want is empty.
func expect(t *testing.T, c *respclient.Client, to target, want string) []string {
	t.Helper()
	got, err := preflight.Check(t.Context(), c, to)
	if err != nil || len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
		t.Fatalf("got %q, %v; want %q", got, err, want)
	}
	return got
}

func TestFindings(t *testing.T) {
	t.Parallel()
	const events, large = "CONFIG SET notify-keyspace-events ", "SETRANGE k 4000000 x"
	for _, test := range []struct {
		name   string
		source string // commands, separated by semicolons
		target func(*target)
		want   string
	}{
		{"missing user", "ACL SETUSER app on >secret;ACL SETUSER old off", nil, `("app")`},
		{"existing user", "ACL SETUSER app on", func(to *target) { to.Users = []string{"app", "default"} }, ""},
		{"default user", "PING", func(to *target) { to.Users = nil }, `("default")`},
		{"own user", "ACL SETUSER repl on >secret +info +time +acl|list +config|get +client|list", func(to *target) { to.Login = "repl" }, ""},
		{"permissions", "ACL SETUSER repl on >secret +info", func(to *target) { to.Login = "repl" }, "grant +acl|list +config|get +time +client|list there"},
		{"estimate too large", large, func(to *target) { to.MaxMemory = 2 << 20 }, "below the estimated size"},
		{"copy fits", large, func(to *target) { to.MaxMemory, to.UsedMemory, to.Complete = 9, 9, true }, ""},
		{"copy too large", "PING", func(to *target) { to.MaxMemory, to.UsedMemory, to.Complete = 8, 9, true }, "below the size"},
		{"events differ", events + "xgE", nil, `notify-keyspace-events "Egx"`},
		{"events equivalent", events + "AKE", func(to *target) { to.NotifyEvents = "Etezxhsl$gK" }, ""},
		{"events without effect", events + "A", func(to *target) { to.NotifyEvents = "KE" }, ""},
		{"clock ahead", "PING", func(to *target) { to.Now = skewed(10 * time.Minute) }, "2 s ahead of"},
		{"clock behind", "PING", func(to *target) { to.Now = skewed(-10 * time.Minute) }, "2 s behind"},
		{"clock within tolerance", "PING", func(to *target) { to.Now = skewed(1500 * time.Millisecond) }, ""},
		{"own connection", "CLIENT SETNAME holdfast-peer-self", nil, ""},
		{"another importer", "CLIENT SETNAME holdfast-peer-other", nil, `cluster ID "other"`},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			redis, to := testkit.StartRedis(t), matching()
			admin := testkit.MustDial(t, redis.Addr())
			for command := range strings.SplitSeq(test.source, ";") {
				admin.MustDo(t, strings.Fields(command)...)
			}
			if test.target != nil {
				test.target(&to)
			}
			c := connect(t, redis, to.Login)
			first := expect(t, c, to, test.want)
			admin.MustDo(t, "APPEND", "k", "more data")
			if second := expect(t, c, to, test.want); !slices.Equal(first, second) {
				t.Errorf("findings changed from %q to %q", first, second)
			}
		})
	}
}

func TestRoundTripIsNotSkew(t *testing.T) {
	t.Parallel()
	to, offset := matching(), time.Hour
	to.Now = func() int64 { offset = -offset; return skewed(offset)() }
	expect(t, connect(t, testkit.StartRedis(t), ""), to, "")
}

func TestMissingCommandsAreSkipped(t *testing.T) {
	t.Parallel()
	var directives []string
	for _, name := range []string{"ACL", "CLIENT", "CONFIG", "TIME"} {
		directives = append(directives, "--rename-command", name, "hidden-"+name)
	}
	to := matching()
	to.NotifyEvents, to.Now = "KEA", skewed(time.Hour)
	expect(t, connect(t, testkit.StartRedis(t, directives...), ""), to, "")
}

func TestNamesAreBoundedAndEscaped(t *testing.T) {
	t.Parallel()
	redis := testkit.StartRedis(t)
	admin := testkit.MustDial(t, redis.Addr())
	for i := range 50 {
		admin.MustDo(t, "ACL", "SETUSER", "\x1b"+strconv.Itoa(i)+strings.Repeat("x", 1000), "on")
	}
	if got := expect(t, connect(t, redis, ""), matching(), "and more")[0]; len(got) > 500 || strings.Contains(got, "\x1b") {
		t.Errorf("got %q, want a short finding without control characters", got)
	}
}

func TestUnavailableSourceIsAnError(t *testing.T) {
	t.Parallel()
	redis := testkit.StartRedis(t)
	testkit.MustDial(t, redis.Addr()).MustDo(t, "CONFIG", "SET", "requirepass", "secret")
	closed, unauthenticated := connect(t, redis, "default"), connect(t, redis, "")
	_ = closed.Close()
	for _, c := range []*respclient.Client{closed, unauthenticated} {
		if got, err := preflight.Check(t.Context(), c, matching()); err == nil || got != nil {
			t.Errorf("got %q, %v; want only an error", got, err)
		}
	}
}
