package respserver_test

import (
	"crypto/tls"
	"log/slog"
	"net"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// transport has servers and clients use TLS, if its fields are set.
type transport struct{ server, client *tls.Config }

// secured is that of all tests.
var secured transport

// listen adds TLS to a listener.
func (s *transport) listen(l net.Listener) net.Listener {
	if s.server == nil {
		return l
	}
	return listen.NewSecure(l, func() *tls.Config { return s.server }, listen.NewHandshakes(listen.MaxHandshakes), slog.New(slog.DiscardHandler))
}

// wrap adds TLS to a client's connection.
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

// closeWrite ends the client's side of the connection, below TLS too.
func (p *peer) closeWrite() {
	conn := p.conn
	if secure, ok := conn.(*tls.Conn); ok {
		_ = secure.CloseWrite()
		conn = secure.NetConn()
	}
	_ = conn.(*net.TCPConn).CloseWrite()
}

// secure has the rest of a test use TLS.
func secure(t *testing.T) {
	t.Helper()
	ca := authority.New(t)
	pair, err := tls.X509KeyPair(ca.Issue(t, authority.Want{Names: []string{"127.0.0.1"}}))
	if err != nil {
		t.Fatal(err)
	}
	secured.server = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	secured.client = ca.Client(t)
	t.Cleanup(func() { secured.server, secured.client = nil, nil })
}

// P8: with TLS clients see the same as without it: while a planned handover sends them away, while they
// track keys, and when they are slow, send much ahead, or end one side of the connection.
func TestClientsWithTLSAreServedTheSame(t *testing.T) {
	secure(t)
	for name, test := range map[string]func(t *testing.T){
		"answers":            TestServerAnswersReadsAndWrites,
		"order":              TestPipelineKeepsOrder,
		"huge replies":       TestHugeRepliesAreSentInParts,
		"handover":           TestRetiringClosesBehindReplies,
		"arrived":            TestRetiringAnswersWhatHasArrived,
		"read ahead":         TestRetiringAnswersWhatWasReadAhead,
		"slow in a handover": TestRetiringLetsSlowReadersFinish,
		"transactions":       TestRetiringWaitsForTransactions,
		"newcomers":          TestRetiringKeepsNewcomersWaiting,
		"introductions":      TestRetiringLetsClientsIntroduceThemselves,
		"no reset":           TestSentAwayClientsSeeNoReset,
		"former master":      TestClientsOfTheFormerMasterAreClosed,
		"invalidations":      TestInvalidationsComeBehindTheReply,
		"changes":            TestAcknowledgedChangesAreInvalidated,
		"waiting caches":     TestWaitingClientsGetInvalidations,
		"slow caches":        TestSlowTrackingClientIsCutOff,
		"stale caches":       TestCachesAreNeverStale,
		"subscribers":        TestSubscribeInRESP3,
		"messages":           TestMessagesKeepTheirOrder,
		"slow subscribers":   TestSlowSubscriberIsClosed,
		"slow senders":       TestSlowSender,
		"pipelines":          TestPipelineBeforeTheFirstRead,
		"slow readers":       TestSlowReaders,
		"idle clients":       TestIdleTimeout,
		"gone while blocked": TestBlockedClientMayGoAwayAfterSendingMuch,
		"waiting":            TestWaitsEnd,
		"gone while waiting": TestClientsThatGoAwayTakeNothing,
		"elements":           TestElementsGoToOneClientEach,
		"the end":            TestServeEndsWithItsContext,
	} {
		t.Run(name, test)
	}
}
