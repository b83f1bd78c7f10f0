package respserver_test

import (
	"crypto/tls"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// tlsConfigs is set by TestClientsWithTLSAreServedTheSame before its subtests start.
var tlsConfigs struct{ server, client *tls.Config }

// usesTLS reports whether the test's servers and clients use TLS.
func usesTLS(tb testing.TB) bool { return strings.HasPrefix(tb.Name(), "TestClientsWithTLS") }

func withTransport(tb testing.TB, l net.Listener) net.Listener {
	if !usesTLS(tb) {
		return l
	}
	return listen.NewTLS(l, func() *tls.Config { return tlsConfigs.server }, listen.NewHandshakes(listen.MaxHandshakes), slog.New(slog.DiscardHandler))
}

// dialTLS returns once the server has accepted the connection. Handshakes may finish in any order,
// but tests rely on clients being accepted in the order in which they dial.
func (r *testServer) dialTLS(tb testing.TB) *peer {
	tb.Helper()
	before, p := r.Stats().Received, dialPeer(tb, r.addr)
	secure := tls.Client(p.conn, tlsConfigs.client)
	if err := secure.HandshakeContext(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	eventually(tb, "the connection is accepted", func() bool { return r.Stats().Received > before })
	p.conn = secure
	return p
}

// closeWrite shuts down the client's write side, at both the TLS and TCP layers.
func (p *peer) closeWrite() {
	conn := p.conn
	if secure, ok := conn.(*tls.Conn); ok {
		_ = secure.CloseWrite()
		conn = secure.NetConn()
	}
	_ = conn.(*net.TCPConn).CloseWrite()
}

// P8: Draining, tracking, slow clients, pipelining and half-closed connections work the same over
// TLS.
func TestClientsWithTLSAreServedTheSame(t *testing.T) {
	t.Parallel()
	ca := authority.New(t)
	pair, err := tls.X509KeyPair(ca.Issue(t, authority.CertSpec{Names: []string{"127.0.0.1"}}))
	if err != nil {
		t.Fatal(err)
	}
	tlsConfigs.server = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	tlsConfigs.client = ca.Client(t)
	for name, test := range map[string]func(t *testing.T){
		"answers":            TestServerAnswersReadsAndWrites,
		"order":              TestPipelineKeepsOrder,
		"huge replies":       TestHugeRepliesAreSentInChunks,
		"handover":           TestDrainClosesAfterReplies,
		"arrived":            TestDrainAnswersReceivedCommands,
		"read ahead":         TestDrainAnswersReadAheadCommands,
		"slow in a handover": TestDrainLetsSlowReadersFinish,
		"transactions":       TestDrainWaitsForTransactions,
		"introductions":      TestDrainWaitsForCommandAfterHandshake,
		"no reset":           TestDrainedClientsSeeNoReset,
		"refusal":            TestRefusalClosesTheConnection,
		"invalidations":      TestInvalidationsFollowTheReply,
		"changes":            TestAcknowledgedChangesAreInvalidated,
		"waiting caches":     TestBlockedClientsReceiveInvalidations,
		"slow caches":        TestSlowTrackingClientIsClosed,
		"stale caches":       TestCachesAreNeverStale,
		"subscribers":        TestSubscribeInRESP3,
		"messages":           TestMessagesKeepTheirOrder,
		"slow subscribers":   TestSlowSubscriberIsClosed,
		"slow senders":       TestSlowSender,
		"pipelines":          TestPipelineBeforeTheFirstRead,
		"slow readers":       TestSlowReaders,
		"idle clients":       TestIdleTimeout,
		"parking":            TestParkingIsInvisible,
		"gone while blocked": TestBlockedClientDisconnectWithUnreadInput,
		"waiting":            TestBlockingCommandTimeoutAndUnblock,
		"gone while waiting": TestDisconnectedWaiterConsumesNothing,
		"elements":           TestElementsGoToOneClientEach,
		"shutdown":           TestServeStopsWhenContextIsCanceled,
	} {
		t.Run(name, test)
	}
}
