package respserver

import (
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// input reads a client's requests and accounts for their memory before each read. Unless noted
// otherwise, it is owned by the connection's goroutine.
type input struct {
	srv       *Server
	sock      *clientconn.Socket
	lc        *lifecycle
	info      *clientInfo
	rd        *resp.Reader // parses the bytes that Read returns
	interrupt func()       // sock.Interrupt, bound once to avoid allocations

	requests  clientconn.Account // memory of unexecuted requests; safe for concurrent use
	published usage              // last value published to info
}

func (in *input) Read(p []byte) (int, error) {
	in.charge()
	n, err := in.sock.Read(p)
	if n > 0 {
		in.srv.activity.Count.NetIn.Add(int64(n))
		in.lc.lastActive.Store(in.srv.tick.Load())
	}
	return n, err
}

// charge updates the client's request memory and evicts clients if the budget is exceeded.
func (in *input) charge() {
	size := in.memory()
	in.publish(usage{Usage: in.rd.Usage(), memory: size})
	if size <= smallRequest {
		size = 0
	}
	if size == in.requests.Load() {
		return
	}
	if in.requests.Set(size) > 0 && in.srv.limits.requests.Load() > in.srv.cfg.RequestBudget {
		in.srv.evictForRequests()
	}
}

// usage is the number of bytes held by a client's pending requests, as reported by CLIENT LIST and
// INFO.
type usage struct {
	resp.Usage
	memory int64 // including queued commands and watched keys
}

// input returns the memory of the request buffers alone.
func (u *usage) input() int64 { return int64(u.Query + u.Args + u.Free) }

// publish makes u visible to other connections. It runs on every read, so it takes the lock only if
// u has changed.
func (in *input) publish(u usage) {
	if u == in.published {
		return
	}
	in.published = u
	in.info.update(func(p *clientAttrs) { p.usage = u })
}

// currentUsage returns the client's memory usage while it is running the command given by args.
func (in *input) currentUsage(args [][]byte) usage {
	u := usage{Usage: in.rd.Usage(), memory: in.memory()}
	u.Args = 0
	for _, a := range args {
		u.Args += len(a)
	}
	return u
}

func (in *input) memory() int64 {
	return int64(in.rd.Memory()) + in.info.tx.queued.Load() + in.info.tx.watched.Load()
}
