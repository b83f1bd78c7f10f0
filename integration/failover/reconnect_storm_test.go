package failover_test

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/authority"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	stormClients = 5000
	// stormTimeout limits each attempt to connect, and each reply. It is long because all clients
	// share the CPUs with each other and with the servers.
	stormTimeout = time.Minute
)

// P8: after the master crashes, 5,000 TLS clients that reconnect at once are all served.
func TestReconnectStormEnds(t *testing.T) {
	testkit.SkipIfShort(t)
	s := newStorm(t)
	s.crashMaster(t, s.startHoldfast(t, harness.StableFlags()...))
}

// P8: from the crash until the last client has written, Holdfast takes at most twice as long as
// Redis with Sentinel. The reconnect metrics exclude the time until the new master is announced.
func BenchmarkReconnectStorm(b *testing.B) {
	for b.Loop() {
		s := newStorm(b)
		redisTotal, reconnect := s.crashMaster(b, s.startRedis(b))
		b.ReportMetric(float64(redisTotal.Milliseconds()), "redis-ms")
		b.ReportMetric(float64(reconnect.Milliseconds()), "redis-reconnect-ms")

		s = newStorm(b)
		total, reconnect := s.crashMaster(b, s.startHoldfast(b))
		b.ReportMetric(float64(reconnect.Milliseconds()), "holdfast-reconnect-ms")
		harness.CheckLatency(b, "holdfast", total, 2*redisTotal)
	}
}

// storm is a fleet of clients for a system with an RSA-2048 certificate. Like the connections of a
// pool, the clients share the result of asking the Sentinels. They do not resume TLS sessions.
type storm struct {
	certDir   string
	firstPort int // machine i serves TLS on firstPort+i
	dialer    tls.Dialer
}

func newStorm(t testing.TB) *storm {
	t.Helper()
	s := &storm{certDir: t.TempDir(), firstPort: testkit.Ports(t)}
	ca := authority.New(t)
	ca.Write(t, s.certDir, authority.CertSpec{Names: []string{"127.0.0.1"}, RSA: true})
	s.dialer.Config = ca.Client(t)
	s.dialer.Config.CurvePreferences = []tls.CurveID{tls.X25519} // the same for both systems
	return s
}

// directives returns the TLS settings of a machine as alternating names and values.
func (s *storm) directives(machine int) []string {
	return append(authority.Directives(s.certDir), "tls-auth-clients", "no", "tls-port", strconv.Itoa(s.firstPort+machine))
}

func (s *storm) startHoldfast(t testing.TB, extra ...string) *deployment.System {
	t.Helper()
	return deployment.StartHoldfastWith(t, func(i int) []string {
		flags := slices.Clone(extra)
		for pair := range slices.Chunk(s.directives(i), 2) {
			flags = append(flags, "--"+pair[0], pair[1])
		}
		return flags
	})
}

func (s *storm) startRedis(t testing.TB) *deployment.System {
	t.Helper()
	system := deployment.StartRedis(t)
	for i, m := range system.Machines {
		reply, err := m.Query(append([]string{"CONFIG", "SET"}, s.directives(i)...)...)
		if err := errors.Join(err, reply.Err()); err != nil {
			t.Fatal(err)
		}
	}
	return system
}

// crashMaster kills the master while all clients are connected. It returns the time until every
// client has written again, from the crash and from the announcement of the new master.
func (s *storm) crashMaster(t testing.TB, system *deployment.System) (total, reconnect time.Duration) {
	t.Helper()
	clients := make([]*testkit.Client, stormClients)
	defer closeClients(clients)
	old := system.WaitHealthy(t)
	for few := range slices.Chunk(clients, 20) { // a storm could cause a failover of its own
		s.connectAll(t, system, old, few)
	}

	crashed := time.Now()
	system.Machines[old].Kill()
	closeClients(clients)
	master := system.WaitMaster(t, old)

	announced := time.Now()
	retries := s.connectAll(t, system, master, clients)
	total, reconnect = time.Since(crashed), time.Since(announced)
	t.Logf("%s: all clients served %v after the crash and %v after the announcement, with %d retries", system.Name, total, reconnect, retries)
	return total, reconnect
}

func closeClients(clients []*testkit.Client) {
	for _, c := range clients {
		if c != nil {
			_ = c.Close()
		}
	}
}

// connectAll connects all clients to the master at once, and returns the number of failed attempts.
// After a failure, a client asks a Sentinel again, because Redis may fail over under the load.
func (s *storm) connectAll(t testing.TB, system *deployment.System, master int, clients []*testkit.Client) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*stormTimeout)
	defer cancel()

	var retries atomic.Int64
	var connecting sync.WaitGroup
	errs := make([]error, len(clients))
	for i := range clients {
		connecting.Go(func() {
			for machine := master; ; machine = askSentinel(system, machine) { //nolint:contextcheck // testkit uses timeouts
				clients[i], errs[i] = s.connectAndWrite(ctx, machine, "session:"+strconv.Itoa(i))
				if errs[i] == nil || ctx.Err() != nil {
					return
				}
				retries.Add(1)
				testkit.Pause(ctx, rand.N(200*time.Millisecond))
			}
		})
	}
	connecting.Wait()

	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) > 0 {
		t.Fatalf("%d of %d clients were not served after %d retries: %v", len(errs), len(clients), retries.Load(), errs[0])
	}
	return retries.Load()
}

// askSentinel returns the master according to the Sentinel on the given machine, or that machine if
// the Sentinel names none.
func askSentinel(system *deployment.System, machine int) int {
	reply, err := system.Machines[machine].QuerySentinel("get-master-addr-by-name")
	for i, m := range system.Machines {
		if err == nil && m.Data == strings.Join(reply.Strings(), ":") {
			return i
		}
	}
	return machine
}

func (s *storm) connectAndWrite(ctx context.Context, machine int, key string) (*testkit.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, stormTimeout)
	defer cancel()
	conn, err := s.dialer.DialContext(ctx, "tcp", testkit.Loopback(s.firstPort+machine))
	if err != nil {
		return nil, err
	}

	c := testkit.NewClient(conn, stormTimeout)
	replies, err := c.Pipeline([]string{"AUTH", deployment.DataPassword}, []string{"SET", key, "v"})
	if err := errors.Join(append(harness.ReplyErrors(replies), err)...); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}
