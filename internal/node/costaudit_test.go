package node

import (
	"bytes"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/extreme"
)

// unaudited lists the commands that cannot be audited because they stop the node.
var unaudited = []string{"shutdown"}

// P7: the cost of connection and server commands must be proportional to the request size, because
// these commands are not metered. Package command audits all other commands. Replies are turned
// off, since the server encodes them incrementally as the client reads.
func TestCostAuditOfLocalCommands(t *testing.T) {
	testkit.SkipIfRace(t)
	m := single(t)
	for port, table := range tables(t) {
		addr := map[string]string{"data": m.data(), "sentinel": m.sentinel()}[port]
		idle := string(testkit.MustDial(t, addr).MustDo(t, "CLIENT", "ID").Text)
		g := extreme.Generator{Huge: 1 << 20, Many: 5000, Values: map[string][]string{
			"command-name": {"client"}, "command": {"get"}, "client-id": {idle}, "section": {"all"}, "parameter": {"*"},
			"timeout": {"1"}, "numreplicas": {"0"}, "numlocal": {"0"}, "seconds": {"0"}, "username": {"default"},
		}}
		if port == "sentinel" {
			g.Huge, g.Many = 16<<10, 1000 // the Sentinel port's request limits
		}
		subscribeToLongNames(t, addr, g.Huge)
		for spec := range table.Each() {
			if spec.Do.Route == command.RouteLocal && !slices.Contains(unaudited, spec.FullName()) {
				t.Run(port+"/"+spec.FullName(), func(t *testing.T) { auditLocal(t, addr, spec, g.Calls(spec, "key")) })
			}
		}
	}
}

// subscribeToLongNames creates channels and patterns for the commands that list them.
func subscribeToLongNames(t *testing.T, addr string, size int) {
	t.Helper()
	c := testkit.MustDial(t, addr)
	for i := range 4 {
		for _, name := range []string{"SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE"} {
			_, _ = c.Do(name, strings.Repeat("c", size-i)) // the Sentinel port lacks SSUBSCRIBE
		}
	}
}

func auditLocal(t *testing.T, addr string, spec *command.Spec, calls [][]string) {
	t.Helper()
	const workPerRequest = 500_000 // SAVE allocates buffers of about this size
	workPerByte := int64(10)
	if spec.Has(command.FlagPubSub) || spec.Group == "pubsub" {
		workPerByte = 120 // each channel is replicated, and gets a reply even with CLIENT REPLY OFF
	}
	for _, args := range calls {
		if args[0] == "client" && args[1] == "pause" && args[2] != "1" {
			continue // a long pause would block the remaining calls
		}
		call, mute := testkit.AppendCommand(nil, args...), []byte("CLIENT REPLY OFF\r\n")
		for mode, request := range map[string][]byte{
			"alone":            slices.Concat(mute, call),
			"in a transaction": slices.Concat(mute, []byte("MULTI\r\n"), call, []byte("EXEC\r\n")),
		} {
			cost, _, covered := testkit.Auditor{}.Check(func() (testkit.Cost, int64) {
				return exchange(t, addr, request), workPerRequest + workPerByte*int64(len(request))
			})
			if !covered {
				t.Errorf("%.60s, %s: a request of %d bytes allocated %d bytes", strings.Join(args, " "), mode, len(request), cost.Bytes)
			}
		}
	}
}

// exchange sends a request on a new connection and measures the cost of executing it.
func exchange(t *testing.T, addr string, request []byte) testkit.Cost {
	t.Helper()
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(soon))
	return testkit.Measure(func() {
		go func() {
			_, _ = io.Copy(conn, bytes.NewReader(request)) // the server may close the connection first
			_ = conn.(*net.TCPConn).CloseWrite()
		}()
		_, _ = io.Copy(io.Discard, conn)
	})
}
