package sessions_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/integration/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
)

// workers is the number of jobs that an application runs concurrently. At most this many jobs can
// be in doubt when the connections to the master break.
const workers = 4

// queue tracks the jobs that an application has enqueued and how often each has run.
type queue struct {
	*application

	mu     sync.Mutex
	queued []string       // jobs that were successfully enqueued; guarded by mu
	runs   map[string]int // number of runs by job; guarded by mu
}

// P1, P5: the master is killed while applications enqueue and run jobs. Each job runs exactly once,
// unless a worker was fetching or acknowledging it during the kill. Libraries marked LosesJobs may
// lose such jobs, and the other libraries may repeat them.
func TestQueuesRunEachJob(t *testing.T) {
	run(t, selectLibraries(t, sessions.Queues), appsPerCluster, func(t testing.TB, libraries []sessions.Library) {
		s := newFixture(t, nil)
		var queues []*queue
		for i, l := range libraries {
			q := &queue{application: &application{Library: l, test: t, database: i}, runs: map[string]int{}}
			work := httptest.NewServer(q)
			t.Cleanup(work.Close)
			s.start(t, q.application, "WORK="+work.URL)
			queues = append(queues, q)
		}
		stops := make([]func(), len(queues))
		for i, q := range queues {
			q.browsers = []*browser{q.browser("visitor")}
			stops[i] = browse(t, []*application{q.application}, q.add)
			defer stops[i]()
		}
		for _, q := range queues {
			waitServed(t, []*application{q.application})
		}
		s.killMaster(t)
		for i, q := range queues {
			waitServed(t, []*application{q.application})
			stops[i]()
		}
		for _, q := range queues {
			testkit.Eventually(t, recoveryTimeout, "jobs run", q.checkAllRan)
			q.report(q.checkRepeats())
		}
	})
}

// add enqueues a new job.
func (q *queue) add(b *browser) error {
	b.visits++
	job := strconv.Itoa(b.visits)
	if status, _, err := b.post("/?job=" + job); err == nil && status == http.StatusOK {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.queued = append(q.queued, job)
	}
	return nil
}

// ServeHTTP records one run of a job.
func (q *queue) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.runs[r.FormValue("job")]++
}

// checkAllRan returns an error unless all enqueued jobs have run, allowing for those that the
// library may lose.
func (q *queue) checkAllRan() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	var missing []string
	for _, job := range q.queued {
		if q.runs[job] == 0 {
			missing = append(missing, job)
		}
	}
	lost := 0
	if q.LosesJobs {
		lost = workers
	}
	return testkit.Check(len(missing) <= lost, "%s: %d jobs were enqueued, but %v have not run", q.title(), len(q.queued), missing)
}

// checkRepeats returns an error if more jobs were repeated than could have been in flight.
func (q *queue) checkRepeats() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	again := 0
	for _, n := range q.runs {
		again += n - 1
	}
	return testkit.Check(again <= workers, "%s: %d jobs were repeated", q.title(), again)
}

func TestQueueDetectsLostAndRepeatedJobs(t *testing.T) {
	q := &queue{application: &application{}, queued: []string{"1", "2"}, runs: map[string]int{"1": 1}}
	if q.checkAllRan() == nil {
		t.Error("missing job was not detected")
	}
	q.runs["2"] = 1 + workers
	if err := errors.Join(q.checkAllRan(), q.checkRepeats()); err != nil {
		t.Error(err)
	}
	q.runs["1"]++
	if q.checkRepeats() == nil {
		t.Errorf("%v: excess repeats were not detected", q.runs)
	}
}
