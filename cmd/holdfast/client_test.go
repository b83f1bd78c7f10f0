package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/security/pki"
	"github.com/holdfast/holdfast/internal/testkit"
)

// serveFake runs a fake server on l that calls handler to produce each reply. It returns a function
// that drains the commands received so far.
func serveFake(t *testing.T, l net.Listener, handler func(command string) resp.Value) (received func() []string) {
	t.Helper()
	commands := make(chan string, 100)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				for in := bufio.NewReader(conn); ; {
					request, err := resp.ReadReply(in, 1<<10)
					if err != nil {
						return
					}
					var fields []string
					for _, w := range request.Elems() {
						fields = append(fields, string(w.Bytes()))
					}
					line := strings.Join(fields, " ")
					commands <- line
					if _, err := conn.Write(handler(line).Append(nil, 2)); err != nil {
						return
					}
				}
			}()
		}
	}()
	t.Cleanup(func() { _ = l.Close() })
	return func() (list []string) {
		for len(commands) > 0 {
			list = append(list, <-commands)
		}
		return list
	}
}

// ping connects with the given flags and sends PING.
func ping(t *testing.T, environ []string, args ...string) error {
	t.Helper()
	var s server
	set := pflag.NewFlagSet("test", pflag.ContinueOnError)
	s.addFlags(set)
	if err := set.Parse(args); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	c, err := s.dial(ctx, environ)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Do(ctx, "PING")
	return err
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// The password comes from the environment, and authentication errors are returned.
func TestSubcommandsAuthenticate(t *testing.T) {
	l := listen(t)
	commands := serveFake(t, l, func(command string) resp.Value {
		if strings.HasSuffix(command, "wrong") {
			return resp.Err(resp.Error("WRONGPASS no"))
		}
		if strings.HasSuffix(command, "needless") {
			return resp.Err(resp.Error("ERR AUTH <password> called without any password configured for the default user."))
		}
		return resp.Simple("OK")
	})
	for _, c := range []struct {
		environ, args []string
		want          []string
		err           string
	}{
		{nil, nil, []string{"PING"}, ""},
		{[]string{"HOLDFAST_REQUIREPASS=b", "REDISCLI_AUTH=a"}, nil, []string{"AUTH default a", "PING"}, ""},
		{[]string{"HOLDFAST_REQUIREPASS=b"}, []string{"--user", "admin"}, []string{"AUTH admin b", "PING"}, ""},
		{[]string{"REDISCLI_AUTH=wrong"}, nil, []string{"AUTH default wrong"}, "WRONGPASS no. Set the environment variable REDISCLI_AUTH"},
		{[]string{"REDISCLI_AUTH=needless"}, nil, []string{"AUTH default needless", "PING"}, ""},
	} {
		err := ping(t, c.environ, append(c.args, "--server", l.Addr().String())...)
		if got := commands(); !slices.Equal(got, c.want) {
			t.Errorf("%q %q: the server got %q, want %q", c.environ, c.args, got, c.want)
		}
		if (err == nil) != (c.err == "") || err != nil && !strings.HasPrefix(err.Error(), c.err) {
			t.Errorf("%q: got error %v, want %q", c.environ, err, c.err)
		}
	}
}

// With --tls, the server's certificate is verified and a client certificate can be presented.
func TestSubcommandsUseTLS(t *testing.T) {
	dir := t.TempDir()
	authority, err := pki.OpenAuthority(dir, time.UnixMilli(time.Now().UnixMilli()))
	if err != nil {
		t.Fatal(err)
	}
	for _, request := range []pki.Request{{Name: "n1", Node: true, Addresses: []string{"127.0.0.1"}, Validity: time.Hour}, {Name: "app", Validity: time.Hour}} {
		if _, err := authority.Issue(request); err != nil {
			t.Fatal(err)
		}
	}
	node := func(file string) string { return filepath.Join(dir, "n1", file) }
	pair, err := tls.LoadX509KeyPair(node("tls.crt"), node("tls.key"))
	if err != nil {
		t.Fatal(err)
	}
	l := tls.NewListener(listen(t), &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert})
	serveFake(t, l, func(string) resp.Value { return resp.Simple("OK") })
	own := []string{"--server", l.Addr().String(), "--tls", "--cert", filepath.Join(dir, "app", "tls.crt"), "--key", filepath.Join(dir, "app", "tls.key")}
	for want, args := range map[string][]string{
		"":                                 append(slices.Clone(own), "--cacert", node("ca.crt")),
		"certificate signed by unknown":    own,
		"no certificate found in":          append(slices.Clone(own), "--cacert", node("tls.key")),
		"certificate is valid for local":   append(slices.Clone(own), "--cacert", node("ca.crt"), "--sni", "elsewhere"),
		"remote error: tls: certificate r": {"--server", l.Addr().String(), "--tls", "--insecure"},
		"If this port uses TLS, add --tls": {"--server", l.Addr().String()},
	} {
		if err := ping(t, nil, args...); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", args, err, want)
		}
	}
}

// A frozen process still accepts connections, but never replies.
func TestSubcommandsGiveUpOnAFrozenNode(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	frozen := listen(t)
	defer frozen.Close()

	var running sync.WaitGroup
	for _, args := range [][]string{
		{"backup", "save", t.TempDir()},
		{"standby", "fence"},
		{"standby", "promote"},
		{"import", "cutover"},
		{"session", "discover", "--owner", "alice"},
	} {
		running.Go(func() {
			o := runProgram(t, nil, nil, append(args, "--server", frozen.Addr().String())...)
			if o.code != exitFailed || !strings.Contains(o.stderr, "has not responded") {
				t.Errorf("%v: exit status %d, %s", args, o.code, o.stderr)
			}
		})
	}
	running.Wait()
}
