package sessions_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/integration/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
)

// limit is the number of visits allowed per user.
const limit = 40

// P1, P5: rate limiters stay exact across a failover. One user sends requests continuously while
// the master is killed. Another user sends requests only before and after the failover. Neither
// user exceeds the limit or is rejected early, and requests are accepted again once the counters
// expire.
func TestRateLimitsSurviveFailover(t *testing.T) {
	run(t, selectLibraries(t, sessions.Limits), appsPerCluster, func(t testing.TB, libraries []sessions.Library) {
		s := newFixture(t, nil)
		var applications []*application
		var occasional []*browser
		for i, l := range libraries {
			a := &application{Library: l, test: t, database: i}
			s.start(t, a, "LIMIT="+strconv.Itoa(limit))
			a.browsers = []*browser{a.browser("10.0.0.1")}
			applications = append(applications, a)
			occasional = append(occasional, a.browser("10.0.0.2"))
		}
		for _, b := range occasional {
			b.visitUntil(t, limit/2)
		}
		stop := browse(t, applications, (*browser).visitLimited)
		defer stop()
		waitServed(t, applications)
		master := s.killMaster(t)
		for _, b := range occasional {
			b.visitUntil(t, limit)
			b.must(t, http.MethodPost, "/?user="+b.user, http.StatusTooManyRequests)
		}
		waitStatus(t, applications, http.StatusTooManyRequests)
		master.Start()
		s.WaitHealthy(clusterTimeout)
		waitStatus(t, applications, http.StatusTooManyRequests)
		stop()

		admin := testkit.MustDial(t, s.Nodes[s.WaitMaster(clusterTimeout)].Addr())
		for i, a := range applications {
			admin.MustDo(t, "SELECT", strconv.Itoa(a.database))
			expireKeys(t, admin, admin.MustDo(t, "KEYS", "*").Strings())
			occasional[i].must(t, http.MethodPost, "/?user="+occasional[i].user, http.StatusOK)
		}
	})
}

// visitLimited visits a rate-limited application. It returns an error if more than limit visits
// have been accepted.
func (b *browser) visitLimited() error {
	status, _, err := b.post("/?user=" + b.user)
	if err == nil && status == http.StatusOK {
		b.visits++
	}
	return testkit.Check(b.visits <= limit, "%s: %s was allowed %d visits, exceeding the limit", b.app.title(), b.user, b.visits)
}

// visitUntil visits an application until the given total number of visits has been accepted.
func (b *browser) visitUntil(t testing.TB, visits int) {
	t.Helper()
	for ; b.visits < visits; b.visits++ {
		b.must(t, http.MethodPost, "/?user="+b.user, http.StatusOK)
	}
}

func TestBrowserDetectsExceededLimit(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "{}")
	}))
	defer server.Close()
	b := (&application{url: server.URL}).browser("10.0.0.1")
	for range limit {
		if err := b.visitLimited(); err != nil {
			t.Fatal(err)
		}
	}
	if b.visitLimited() == nil {
		t.Error("visit above the limit was not detected")
	}
}
