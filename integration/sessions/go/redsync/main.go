// Redsync is a test application that serializes requests with a redsync lock over go-redis.
package main

import (
	"errors"
	"net/http"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"

	"github.com/holdfast/holdfast/integration/sessions/go/pages"
)

// visit runs the critical section if it can acquire the lock, and returns the HTTP status.
func visit(r *http.Request, locks *redsync.Redsync) (status int, err error) {
	lock := locks.NewMutex("lock", redsync.WithExpiry(pages.Settings.Lifetime))
	var taken *redsync.ErrTaken
	if err := lock.TryLockContext(r.Context()); errors.As(err, &taken) {
		return http.StatusConflict, nil
	} else if err != nil {
		return 0, err
	}
	defer func() {
		_, unlockErr := lock.UnlockContext(r.Context())
		err = errors.Join(err, unlockErr)
	}()
	if err := pages.Work(r.Context()); err != nil {
		return 0, err
	}
	_, err = lock.ExtendContext(r.Context())
	return http.StatusOK, err
}

func main() {
	locks := redsync.New(goredis.NewPool(pages.Client()))
	pages.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, err := visit(r, locks)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.WriteHeader(status)
		_, _ = w.Write([]byte("{}"))
	}))
}
