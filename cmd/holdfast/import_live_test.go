package main

import (
	"net"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// The live import subcommands are sent to the master, even if --server is a replica.
func TestLiveImportCommandsGoToMaster(t *testing.T) {
	master, replica := listen(t), listen(t)
	requests := serveFake(t, master, func(line string) resp.Value {
		switch line {
		case "IMPORT start old:1":
			return resp.Simple("OK, but look out")
		case "IMPORT status":
			return resp.Array(resp.BulkString("phase"), resp.BulkString("following"))
		}
		return resp.Err(resp.Error("ERR no"))
	})
	host, port, _ := net.SplitHostPort(master.Addr().String())
	serveFake(t, replica, func(string) resp.Value {
		return resp.BulkString("role:slave\r\nmaster_host:" + host + "\r\nmaster_port:" + port + "\r\n")
	})
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"start --from old:1", exitOK, "OK, but look out\n"},
		{"status", exitOK, "phase:          following\n"},
		{"cutover", exitFailed, "holdfast: import cutover: no\n"},
		{"start --from-sentinel s:1 --name shop", exitFailed, "no"},
		{"start --from-cluster c:1", exitFailed, "no"},
		{"start --from old:2 --by-scan", exitFailed, "no"},
		{"cutover --stopped", exitFailed, "no"},
		{"cutover --accept-loss", exitFailed, "no"},
		{"start --from old:3 --accept-limits --discard", exitFailed, "no"},
		{"rollback --to old:4", exitFailed, "no"},
		{"finish", exitFailed, "no"},
		{"start --from-sentinel s:1", exitUsage, "--name"},
		{"start --from old:1 --from-cluster c:1", exitUsage, "--from-cluster"},
		{"start", exitUsage, "specify one source"},
		{"abort --from old:1", exitUsage, "unknown flag: --from"},
		{"abort now", exitUsage, "takes no arguments"},
		{"abort --help", exitOK, "holdfast import abort"},
	} {
		args := append([]string{"import"}, strings.Fields(c.args)...)
		if c.code != exitUsage {
			args = append(args, "--server", replica.Addr().String())
		}
		o := runProgram(t, nil, nil, args...)
		if o.code != c.code || !strings.Contains(o.stdout+o.stderr, c.want) {
			t.Errorf("%s: exit code %d, output %q%q", c.args, o.code, o.stdout, o.stderr)
		}
	}
	if got := strings.Join(requests(), ","); got != "IMPORT start old:1,IMPORT status,IMPORT cutover,IMPORT start SENTINEL s:1 shop,IMPORT start CLUSTER c:1,"+
		"IMPORT start old:2 BYSCAN,IMPORT cutover STOPPED,IMPORT cutover ACCEPTLOSS,"+
		"IMPORT start old:3 ACCEPTLIMITS DISCARD,IMPORT rollback old:4,IMPORT finish" {
		t.Errorf("the master received %s", got)
	}
}
