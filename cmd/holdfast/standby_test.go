package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/slotmap"
)

// A promotion that may lose writes requires confirmation. The subsequent forced promotion request
// includes the timestamp that was shown to the operator.
func TestPromoteConfirmsDataLoss(t *testing.T) {
	l := listen(t)
	requests := serveFake(t, l, func(line string) resp.Value {
		switch line {
		case "ROLE":
			return resp.Array(resp.BulkString("master"), resp.Int(0), resp.Array())
		case "STANDBY PROMOTE":
			return resp.Err(resp.Error("NOSOURCE the peer is unreachable, and writes made in the last 12 s may be missing here"))
		case "STANDBY STATUS":
			return resp.Array(resp.BulkString("peer"), resp.BulkString("a:1"), resp.BulkString("complete-until"),
				resp.BulkString("2026-12-24T02:00:00.250Z"), resp.BulkString("seconds-behind"), resp.BulkString("12"))
		case "STANDBY PROMOTE IGNOREPREFLIGHT":
			return resp.Err(resp.Error("NOSOURCE the peer is unreachable, and writes made in the last 12 s may be missing here"))
		case "STANDBY PROMOTE SINCE 2026-12-24T02:00:00.250Z IGNOREPREFLIGHT":
			return resp.OK
		case "STANDBY PROMOTE SINCE 2026-12-24T02:00:00.250Z", "STANDBY START a:1,b:2 DISCARD", "STANDBY UNFENCE ACCEPTLOSS":
			return resp.OK
		}
		return resp.Err(resp.Error("ERR no"))
	})
	for _, c := range []struct {
		args, typed string
		code        int
		want        string
	}{
		{"promote", "yes\n", exitOK, "UP TO 12 SECONDS"},
		{"promote --ignore-preflight", "yes\n", exitOK, "standby fence --server a:1\n"},
		{"promote", "y\n", exitFailed, "nothing was changed"},
		{"promote", "", exitFailed, "nothing was changed"},
		{"promote --accept-loss 12", "", exitOK, "OK\n"},
		{"promote --accept-loss 11", "", exitFailed, "12 seconds of writes may be missing, more than --accept-loss allows: the peer is unreachable\n"},
		{"status", "", exitOK, "peer:"},
		{"start --from a:1,b:2 --discard", "", exitOK, "OK\n"},
		{"stop", "", exitFailed, "no"},
		{"start", "", exitUsage, "--from is required"},
		{"unfence --accept-loss", "", exitOK, "OK\n"},
		{"rise", "", exitUsage, "expected a subcommand"},
		{"stop now", "", exitUsage, "takes no arguments"},
		{"promote --help", "", exitOK, "holdfast standby promote"},
	} {
		var out bytes.Buffer
		args := append([]string{"standby"}, strings.Fields(c.args)...)
		if c.code != exitUsage {
			args = append(args, "--server", l.Addr().String())
		}
		p := program{args: args, stdin: strings.NewReader(c.typed), stdout: &out, stderr: &out}
		if code := p.run(t.Context()); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit code %d, output %q", c.args, code, out.String())
		}
	}
	if n := strings.Count(strings.Join(requests(), "\n"), "SINCE"); n != 3 {
		t.Errorf("got %d forced promotions, want 3", n)
	}
}

func TestPromotingAShardAdvisesARepair(t *testing.T) {
	state, err := slotmap.Step(nil, slotmap.Init{}, slotmap.Env{Cluster: "0123456789abcdef"})
	if err != nil {
		t.Fatal(err)
	}
	l := listen(t)
	serveFake(t, l, func(command string) resp.Value {
		switch command {
		case "INFO cluster":
			return resp.BulkString("cluster_enabled:1")
		case "SHARD INFO":
			return resp.BulkString(`{"State":` + state.Suspend().Encode() + "}")
		}
		return masterReply(command, "")
	})
	runOn(t, l.Addr().String(), "standby promote", exitOK, "holdfast shard repair")
}
