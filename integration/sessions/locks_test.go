package sessions_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
)

// lockTTL is long enough that a lock never expires during a test.
const lockTTL = 2 * time.Minute

// contest is a scenario in which the visitors of two application servers compete for a lock.
type contest struct {
	sessions.Library
	servers []*application
	test    testing.TB
	gate    sync.RWMutex // write-locked to keep the current holder in its critical section
	holders atomic.Int32
}

// ServeHTTP implements the critical section. An application requests this URL while it holds the
// lock.
func (c *contest) ServeHTTP(http.ResponseWriter, *http.Request) {
	if err := c.enter(); err != nil {
		c.test.Error(err)
	}
	c.gate.RLock()
	c.gate.RUnlock() //nolint:staticcheck // waits until the gate is open
	c.holders.Add(-1)
}

// enter records a lock holder and returns an error if there already is one.
func (c *contest) enter() error {
	n := c.holders.Add(1)
	return testkit.Check(n == 1, "%s %s: %d visitors hold the lock", c.Name, c.Version, n)
}

// P1, P5: locks stay exclusive across a failover. Each library runs on two servers that acquire a
// lock for every request. The master is killed while the lock is held. No other visitor acquires
// the lock until the holder releases it, after which the visitors take turns again.
func TestLocksStayExclusiveAcrossFailover(t *testing.T) {
	run(t, selectLibraries(t, sessions.Locks), 8, func(t testing.TB, libraries []sessions.Library) {
		s := newFixture(t, nil)
		contests := make([]*contest, len(libraries))
		var all []*application
		for i, l := range libraries {
			contests[i] = s.newContest(t, l, i)
			all = append(all, contests[i].servers...)
		}
		stop := browse(t, all, (*browser).visitOnce)
		defer stop()
		waitServed(t, all)

		for _, c := range contests {
			c.gate.Lock()
		}
		open := sync.OnceFunc(func() {
			for _, c := range contests {
				c.gate.Unlock()
			}
		})
		defer open()
		eachContest(t, contests, "every lock is held", func(c *contest) error {
			return testkit.Check(c.holders.Load() > 0, "lock is not held")
		})
		s.killMaster(t)
		s.WaitMaster(clusterTimeout)
		elected := testkit.Now()
		eachContest(t, contests, "other visitors are rejected", func(c *contest) error { return c.checkRejected(elected) })
		open()
		waitServed(t, all)
	})
}

// newContest starts two instances of an application that uses a lock.
func (s *fixture) newContest(t testing.TB, l sessions.Library, database int) *contest {
	t.Helper()
	c := &contest{Library: l, test: t}
	work := httptest.NewServer(c)
	t.Cleanup(work.Close)
	for range 2 {
		a := &application{Library: l, test: t, database: database}
		c.servers = append(c.servers, a)
		s.start(t, a, "WORK="+work.URL, "LIFETIME="+strconv.Itoa(int(lockTTL.Seconds())))
		a.browsers = []*browser{a.browser("visitor")}
	}
	return c
}

// eachContest waits until cond holds for all contests.
func eachContest(t testing.TB, contests []*contest, what string, cond func(c *contest) error) {
	t.Helper()
	testkit.Eventually(t, recoveryTimeout, what, func() error {
		var missing []error
		for _, c := range contests {
			if err := cond(c); err != nil {
				missing = append(missing, fmt.Errorf("%s %s: %w", c.Name, c.Version, err))
			}
		}
		return errors.Join(missing...)
	})
}

// checkRejected checks that at least one visitor failed to acquire the lock after the given time.
func (c *contest) checkRejected(after time.Duration) error {
	var missing []error
	for _, a := range c.servers {
		err := a.browsers[0].checkResponse(http.StatusConflict, after)
		if err == nil {
			return nil
		}
		missing = append(missing, err)
	}
	return errors.Join(missing...)
}

// visitOnce visits an application and records the response status. It always returns nil; lock
// violations are detected by the contest instead.
func (b *browser) visitOnce() error {
	_, _, _ = b.post("/")
	return nil
}

func TestContestDetectsTwoHolders(t *testing.T) {
	var c contest
	if err := c.enter(); err != nil {
		t.Error(err)
	}
	if c.enter() == nil {
		t.Error("second lock holder was not detected")
	}
}
