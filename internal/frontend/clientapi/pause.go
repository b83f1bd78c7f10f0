package clientapi

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Pauser is the connection that the server passes to the handlers of PauseSubcommands.
type Pauser interface{ Gate() *Gate }

// PauseSubcommands returns CLIENT PAUSE and CLIENT UNPAUSE.
func PauseSubcommands() []*command.Spec {
	pause := command.LocalSpec("pause", -3, command.FlagsAdmin, "2.9.50", clientPause).WithDocs(
		"timeout [WRITE | ALL]", "Suspends command processing for all clients. The timeout is in milliseconds.")
	pause.Audit.Describe = command.DescribeArguments
	unpause := command.LocalSpec("unpause", 2, command.FlagsAdmin, "6.2.0", clientUnpause).WithDocs("", "Resumes processing commands from paused clients.")
	pause.Group, unpause.Group, unpause.Complexity = "connection", "connection", "O(N) Where N is the number of paused clients"
	return []*command.Spec{pause, unpause}
}

// Gate implements CLIENT PAUSE for all connections. It is safe for concurrent use.
type Gate struct {
	current atomic.Pointer[Pause] // nil if not paused
	mu      sync.Mutex            // serializes updates of current
}

// Pause is an immutable CLIENT PAUSE request. Its channel is closed when the pause is replaced or
// lifted.
type Pause struct {
	Until   time.Duration // monotonic time
	all     bool          // pause reads as well as writes
	Changed chan struct{}
}

// Current returns the latest pause, which may have expired, or nil. It costs a single atomic load.
func (p *Gate) Current() *Pause { return p.current.Load() }

// begin pauses clients until the given time. It never shortens or weakens an active pause.
func (p *Gate) begin(until time.Duration, all bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := &Pause{Until: until, all: all, Changed: make(chan struct{})}
	if old := p.current.Load(); old != nil && old.Until > clock.Mono() {
		next.Until, next.all = max(until, old.Until), all || old.all
	}
	p.replace(next)
}

func (p *Gate) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.replace(nil)
}

func (p *Gate) replace(next *Pause) {
	if old := p.current.Swap(next); old != nil {
		close(old.Changed)
	}
}

// Blocks reports whether a command must wait. writes indicates that the command may modify data. p
// may be nil.
func (p *Pause) Blocks(writes bool) bool {
	return p != nil && (p.all || writes) && clock.Mono() < p.Until
}

func clientPause(c Pauser, args [][]byte) resp.Value {
	all := len(args) == 3 || command.IsKeyword(args[3], "ALL")
	switch {
	case len(args) > 4:
		return resp.Err(resp.SubcommandArity("client", args[1]))
	case !all && !command.IsKeyword(args[3], "WRITE"):
		return resp.Err(resp.ErrPauseMode)
	}
	timeout, err := resp.ParseTimeout(args[2])
	if err != nil {
		return resp.Err(err)
	}
	c.Gate().begin(clock.Mono()+min(timeout, maxPause), all)
	return resp.OK
}

// maxPause caps the length of a pause so that its end time cannot overflow a Duration.
const maxPause = 100 * 365 * 24 * time.Hour

func clientUnpause(c Pauser, _ [][]byte) resp.Value {
	c.Gate().end()
	return resp.OK
}
