package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// An online restore counts each key exactly once, regardless of the reply, and fails if the
// connections are closed early.
func TestOnlineRestoreCountsKeys(t *testing.T) {
	for _, c := range []struct {
		keys        int
		server      func(command string) resp.Value
		want, fails string
	}{
		{30, func(string) resp.Value { return resp.OK }, "30 keys were written. 0 already existed", ""},
		{30, func(command string) resp.Value {
			if strings.HasSuffix(command, "7") {
				return resp.Err(resp.Error("BUSYKEY Target key name already exists."))
			}
			return resp.OK
		}, "27 keys were written. 3 already existed", ""},
		{30, func(command string) resp.Value {
			if strings.HasSuffix(command, "7") {
				return resp.Err(resp.Error("OOM command not allowed"))
			}
			return resp.OK
		}, "27 keys were written. 0 already existed", "3 keys were not written: OOM"},
		{1_000_000, func(string) resp.Value {
			runtime.Goexit() // closes the connection
			return resp.None
		}, "", "EOF|reset|broken pipe"},
		{30, func(string) resp.Value {
			runtime.Goexit() // closes the connection after all keys have been sent
			return resp.None
		}, "", "may be incomplete; rerun the command"},
		{0, func(string) resp.Value { return resp.OK }, "0 keys were written", ""},
	} {
		l := listen(t)
		serveFake(t, l, func(command string) resp.Value {
			switch {
			case strings.HasPrefix(command, "RESTORE"):
				return c.server(command)
			case command == "PING "+lastReply:
				return resp.BulkString(lastReply)
			}
			return masterReply(command, "")
		})
		p := program{stderr: io.Discard, export: func(_ context.Context, _ *config.Config, _ *slog.Logger, _ pitr.Target, to io.Writer) (int64, string, error) {
			for i := range c.keys {
				if _, err := to.Write(resp.AppendRequest(nil, "RESTORE", fmt.Sprint(i))); err != nil {
					return 0, "", err
				}
			}
			return int64(c.keys), "", nil
		}}
		report, err := p.restoreKeys(t.Context(), &server{addr: l.Addr().String()}, config.Default(), pitr.Target{Into: &pitr.LiveCluster{}})
		if !strings.Contains(report, c.want) || c.want == "" && report != "" || (err == nil) != (c.fails == "") || err != nil && !regexp.MustCompile(c.fails).MatchString(err.Error()) {
			t.Errorf("%d keys: got %q, %v; want %q, %q", c.keys, report, err, c.want, c.fails)
		}
	}
}
