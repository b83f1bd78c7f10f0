package respserver_test

import (
	"crypto/tls"
	"log/slog"
	"net"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// transport makes test servers and clients use TLS if its fields are set.
type transport struct{ server, client *tls.Config }

// testTransport is used by all tests.
var testTransport transport

func (s *transport) listen(l net.Listener) net.Listener {
	if s.server == nil {
		return l
	}
	return listen.NewTLS(l, func() *tls.Config { return s.server }, listen.NewHandshakes(listen.MaxHandshakes), slog.New(slog.DiscardHandler))
}

func (s *transport) wrap(tb testing.TB, conn net.Conn) net.Conn {
	tb.Helper()
	if s.client == nil {
		return conn
	}
	secure := tls.Client(conn, s.client)
	if err := secure.HandshakeContext(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	return secure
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

// useTLS enables TLS for the rest of the test.
func useTLS(t *testing.T) {
	t.Helper()
	ca := authority.New(t)
	pair, err := tls.X509KeyPair(ca.Issue(t, authority.CertSpec{Names: []string{"127.0.0.1"}}))
	if err != nil {
		t.Fatal(err)
	}
	testTransport.server = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	testTransport.client = ca.Client(t)
	t.Cleanup(func() { testTransport.server, testTransport.client = nil, nil })
}

// P8: Draining, tracking, slow clients, pipelining and half-closed connections work the same over
// TLS.
func TestClientsWithTLSAreServedTheSame(t *testing.T) {
	useTLS(t)
	for name, test := range map[string]func(t *testing.T){
		"answers":            TestServerAnswersReadsAndWrites,
		"order":              TestPipelineKeepsOrder,
		"huge replies":       TestHugeRepliesAreSentInChunks,
		"handover":           TestDrainClosesAfterReplies,
		"arrived":            TestDrainAnswersReceivedCommands,
		"read ahead":         TestDrainAnswersReadAheadCommands,
		"slow in a handover": TestDrainLetsSlowReadersFinish,
		"transactions":       TestDrainWaitsForTransactions,
		"newcomers":          TestDrainHoldsNewConnections,
		"introductions":      TestDrainWaitsForCommandAfterHandshake,
		"no reset":           TestDrainedClientsSeeNoReset,
		"former master":      TestClientsOfTheFormerMasterAreClosed,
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
