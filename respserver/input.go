package respserver

import (
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// input is what a client sends. Its memory is counted before more is read. Unless a comment says
// otherwise, it belongs to the connection's goroutine.
type input struct {
	srv  *Server
	sock *clientconn.Socket
	life *lifecycle
	card *card
	rd   *resp.Reader // of the input itself

	requests clientconn.Account // memory of what was not carried out yet; safe for concurrent use
	shown    usage              // as the card has it
}

// Read reads from the connection. It is for rd.
func (in *input) Read(p []byte) (int, error) {
	in.charge()
	n, err := in.sock.Read(p)
	if n > 0 {
		in.srv.stats.netIn.Add(int64(n))
		in.life.since.Store(in.srv.tick.Load())
	}
	return n, err
}

// charge counts the memory that the client's requests take now.
func (in *input) charge() {
	size := in.memory()
	in.show(usage{Usage: in.rd.Usage(), memory: size})
	if size <= smallRequest {
		size = 0
	}
	if size == in.requests.Load() {
		return
	}
	if in.requests.Set(size) > 0 && in.srv.bounds.requests.Load() > in.srv.cfg.RequestBudget {
		in.srv.freeRequests()
	}
}

// usage is the memory of commands that a client has sent and that were not carried out yet, in
// bytes. CLIENT LIST and INFO show it.
type usage struct {
	resp.Usage
	memory int64 // including queued commands and watched keys
}

// input is the memory of the requests alone.
func (u *usage) input() int64 { return int64(u.Query + u.Args + u.Free) }

// show publishes u for other connections. It is called for every read of the connection, and nearly
// always nothing has changed.
func (in *input) show(u usage) {
	if u == in.shown {
		return
	}
	in.shown = u
	in.card.update(func(p *particulars) { p.usage = u })
}

// present is the usage while a command of the client itself runs, which has args.
func (in *input) present(args [][]byte) usage {
	u := usage{Usage: in.rd.Usage(), memory: in.memory()}
	u.Args = 0
	for _, a := range args {
		u.Args += len(a)
	}
	return u
}

// memory is what the server keeps of the client's requests.
func (in *input) memory() int64 {
	return int64(in.rd.Memory()) + in.card.tx.queued.Load() + in.card.tx.watched.Load()
}
