package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	writers  = 4
	interval = 50 * time.Millisecond // between the writes of one writer
)

// application writes sessions through go-redis, whose retries and timeouts are at their defaults.
type application struct {
	client  redis.UniversalClient
	stopped atomic.Bool
	writing sync.WaitGroup

	mu           sync.Mutex
	acknowledged []string // keys
	errors       []string
	slowest      time.Duration
}

// startApplication starts writing, and returns a handler for these requests:
//
//	/report        returns the number of acknowledged writes, the errors and the longest latency
//	/verify        stops writing, and returns the keys of the acknowledged writes that are lost
//	/do/COMMAND    returns the reply to a command, whose arguments are separated by slashes
func startApplication() http.Handler {
	a := &application{client: newClient()}
	for writer := range writers {
		a.writing.Go(func() { a.write(fmt.Sprintf("sess:%s:%d:", os.Getenv("HOSTNAME"), writer)) })
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/report", a.report)
	mux.HandleFunc("/verify", a.verify)
	mux.HandleFunc("/do/{command...}", a.do)
	return mux
}

// newClient connects as the environment specifies. SSL_CERT_FILE enables TLS, and PLAIN selects a
// client that supports neither Sentinel nor Redis Cluster.
func newClient() redis.UniversalClient {
	var secure *tls.Config
	if os.Getenv("SSL_CERT_FILE") != "" {
		secure = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	addrs, password := []string{os.Getenv("ADDRESS")}, os.Getenv("PASSWORD")
	if os.Getenv("PLAIN") != "" {
		// Each command opens a connection and is not retried, so every pod has to serve it.
		return redis.NewClient(&redis.Options{
			Addr: addrs[0], Username: "app", Password: password, TLSConfig: secure,
			MaxRetries: -1, ConnMaxLifetime: time.Millisecond,
		})
	}
	if strings.HasSuffix(addrs[0], ":6379") {
		return redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, Username: "app", Password: password, TLSConfig: secure})
	}
	return redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "mymaster", SentinelAddrs: addrs, SentinelPassword: password,
		Username: "app", Password: password, TLSConfig: secure,
	})
}

func session(key string) string { return fmt.Sprintf(`{"passport":{"user":%q}}`, key) }

func (a *application) write(prefix string) {
	for n := 0; !a.stopped.Load(); n++ {
		key, start := fmt.Sprint(prefix, n), time.Now()
		err := a.client.Set(context.Background(), key, session(key), time.Hour).Err()
		a.mu.Lock()
		a.slowest = max(a.slowest, time.Since(start))
		if err == nil {
			a.acknowledged = append(a.acknowledged, key)
		} else {
			log.Print(err)
			a.errors = append(a.errors, time.Now().Format(time.TimeOnly)+" "+err.Error())
		}
		a.mu.Unlock()
		time.Sleep(interval)
	}
}

func (a *application) report(w http.ResponseWriter, _ *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	_ = json.NewEncoder(w).Encode(map[string]any{"Writes": len(a.acknowledged), "Errors": a.errors, "Slowest": a.slowest})
}

func (a *application) verify(w http.ResponseWriter, r *http.Request) {
	a.stopped.Store(true)
	a.writing.Wait()
	ctx, lost := r.Context(), []string{}
	for keys := range slices.Chunk(a.acknowledged, 500) {
		pipeline := a.client.Pipeline()
		var replies []*redis.StringCmd
		for _, key := range keys {
			replies = append(replies, pipeline.Get(ctx, key))
		}
		_, _ = pipeline.Exec(ctx) // each reply has its own error
		for i, reply := range replies {
			if err := reply.Err(); err != nil && !errors.Is(err, redis.Nil) {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			if reply.Val() != session(keys[i]) {
				lost = append(lost, keys[i])
			}
		}
	}
	_ = json.NewEncoder(w).Encode(lost)
}

func (a *application) do(w http.ResponseWriter, r *http.Request) {
	var args []any
	for arg := range strings.SplitSeq(r.PathValue("command"), "/") {
		args = append(args, arg)
	}
	_ = json.NewEncoder(w).Encode(a.client.Do(r.Context(), args...).String())
}
