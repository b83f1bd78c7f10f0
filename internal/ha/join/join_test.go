package join

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

func probe(t *testing.T, addr, user, password string) (Server, error) {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	s := Prober{Dial: new(net.Dialer).DialContext, User: user, Password: password}
	return s.Probe(t.Context(), host, port)
}

// A probe identifies a Redis server using only a replica's permissions, and does not modify it.
func TestProbeDoesNotModifyRedis(t *testing.T) {
	t.Parallel()
	r := testkit.StartRedis(t)
	conn := testkit.MustDial(t, r.Addr())
	conn.MustDo(t, "CONFIG", "SET", "requirepass", "root")
	conn.MustDo(t, "ACL", "SETUSER", "replica", "on", ">pw", "-@all", "+psync", "+replconf", "+ping")
	conn.MustDo(t, "SET", "k", "v")
	before := conn.MustDo(t, "INFO", "replication").String()
	if f, err := probe(t, r.Addr(), "replica", "pw"); err != nil || f.Kind != KindRedis {
		t.Errorf("got %+v, %v", f, err)
	}
	if after := conn.MustDo(t, "INFO", "replication").String(); after != before {
		t.Errorf("INFO replication changed from\n%s\nto\n%s", before, after)
	}
	if got := testkit.ParseInfo(string(conn.MustDo(t, "INFO", "persistence").Text))["rdb_changes_since_last_save"]; got != "1" {
		t.Errorf("got %s changes, want 1", got)
	}
	_, err := probe(t, r.Addr(), "replica", "no")
	if err == nil || !strings.Contains(err.Error(), "authentication with masteruser") {
		t.Errorf("with a wrong password: %v", err)
	}
}

// Probing a closed or unresponsive port fails promptly.
func TestProbeFailsPromptly(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	testkit.Within(t, 20*time.Second, "failed probes", func() {
		if f, err := probe(t, l.Addr().String(), "", ""); err == nil {
			t.Errorf("unresponsive port: %+v", f)
		}
		if f, err := probe(t, testkit.Loopback(testkit.Ports(t)), "", ""); err == nil {
			t.Errorf("closed port: %+v", f)
		}
	})
}

// An advertised loopback address is replaced with the address at which the node was reached.
func TestReachableAddrReplacesLoopback(t *testing.T) {
	remote := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 6379}
	for advertised, want := range map[string]string{
		"127.0.0.1:16379": "10.0.0.1:16379", "[::1]:7": "10.0.0.1:7", "0.0.0.0:7": "10.0.0.1:7", "10.0.0.9:7": "10.0.0.9:7", "host:7": "host:7", "": "",
	} {
		if got := reachableAddr(advertised, remote); got != want {
			t.Errorf("%q became %q, want %q", advertised, got, want)
		}
	}
}

// A rejected certificate is reported as such, not as a connection failure.
func TestRejectedCertificateIsReported(t *testing.T) {
	f := Finder{dir: t.TempDir(), host: "h", port: "1", prober: Prober{Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.OpError{Op: "remote error", Err: errors.New("tls: expired certificate")}
	}}}
	_, err := f.Find(t.Context())
	const want = "cannot query the replicaof target at h port 1: the server rejected this node's certificate or TLS settings: tls: expired certificate"
	if err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
