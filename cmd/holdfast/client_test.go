package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/security/pki"
)

// answering serves connections of l with answers, and returns a function that returns the commands
// received so far.
func answering(t *testing.T, l net.Listener, answer func(command string) resp.Value) (received func() []string) {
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
					var words []string
					for _, w := range request.Elems() {
						words = append(words, string(w.Bytes()))
					}
					line := strings.Join(words, " ")
					commands <- line
					if _, err := conn.Write(answer(line).Append(nil, 2)); err != nil {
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

// asked has a subcommand with the given flags ask a server for PING.
func asked(t *testing.T, environ []string, args ...string) error {
	t.Helper()
	var s server
	set := pflag.NewFlagSet("test", pflag.ContinueOnError)
	s.flags(set)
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
	_, err = c.do(ctx, "PING")
	return err
}

func listening(t *testing.T) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// The password comes from the environment, for the default user or the given one. Errors of the
// server are returned.
func TestSubcommandsLogIn(t *testing.T) {
	l := listening(t)
	commands := answering(t, l, func(command string) resp.Value {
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
		err := asked(t, c.environ, append(c.args, "--server", l.Addr().String())...)
		if got := commands(); !slices.Equal(got, c.want) {
			t.Errorf("%q %q: the server got %q, want %q", c.environ, c.args, got, c.want)
		}
		if (err == nil) != (c.err == "") || err != nil && !strings.HasPrefix(err.Error(), c.err) {
			t.Errorf("%q: got error %v, want %q", c.environ, err, c.err)
		}
	}
}

// With --tls the server must have a certificate of the authority, and may want one.
func TestSubcommandsUseTLS(t *testing.T) {
	dir := t.TempDir()
	authority, err := pki.OpenAuthority(dir, time.UnixMilli(time.Now().UnixMilli()))
	if err != nil {
		t.Fatal(err)
	}
	for _, order := range []pki.Order{{Name: "n1", Node: true, Addresses: []string{"127.0.0.1"}, Life: time.Hour}, {Name: "app", Life: time.Hour}} {
		if _, err := authority.Issue(order); err != nil {
			t.Fatal(err)
		}
	}
	node := func(file string) string { return filepath.Join(dir, "n1", file) }
	pair, err := tls.LoadX509KeyPair(node("tls.crt"), node("tls.key"))
	if err != nil {
		t.Fatal(err)
	}
	l := tls.NewListener(listening(t), &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert})
	answering(t, l, func(string) resp.Value { return resp.Simple("OK") })
	own := []string{"--server", l.Addr().String(), "--tls", "--cert", filepath.Join(dir, "app", "tls.crt"), "--key", filepath.Join(dir, "app", "tls.key")}
	for want, args := range map[string][]string{
		"":                                 append(slices.Clone(own), "--cacert", node("ca.crt")),
		"certificate signed by unknown":    own,
		"there is no certificate in":       append(slices.Clone(own), "--cacert", node("tls.key")),
		"certificate is valid for local":   append(slices.Clone(own), "--cacert", node("ca.crt"), "--sni", "elsewhere"),
		"remote error: tls: certificate r": {"--server", l.Addr().String(), "--tls", "--insecure"},
		"If this port uses TLS, add --tls": {"--server", l.Addr().String()},
	} {
		if err := asked(t, nil, args...); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", args, err, want)
		}
	}
}
