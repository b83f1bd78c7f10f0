package respserver

import (
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Commands are shown to MONITOR as messages on a channel of a hub that has no other one. So a client that
// reads too slowly is closed as a subscriber is, and nothing is done while nobody looks.
const monitorChannel = "commands"

// Bounds for MONITOR.
const (
	monitorArgs    = 1 << 10 // arguments of a command
	monitorBytes   = 4 << 10 // of an argument
	monitorQueue   = 16 << 20
	monitorsQueues = 64 << 20 // of all clients together
)

func newMonitors() *pubsub.Hub {
	return pubsub.NewHub(pubsub.Limits{Bytes: monitorQueue, Total: monitorsQueues})
}

// monitorCommand has all commands shown to the client that are carried out from now on.
func monitorCommand(conn command.Conn, _ [][]byte) resp.Value {
	c := conn.(*client)
	if c.inExec() {
		return resp.Err(resp.ErrMonitorInExec)
	}
	if c.pushes.monitor != nil {
		return resp.None
	}
	c.pushes.startMonitor(c.now.call.entry)
	return resp.OK // it comes before the first line, which waits for the turn
}

// startMonitor has the client get the commands that are carried out. by is the command that asks
// for that.
func (p *pushes) startMonitor(by *entry) {
	s := p.srv.diag.monitors.Subscriber(pubsub.Plain, p.replies.closeSlow)
	p.monitor = s
	p.card.monitors.Store(by)
	p.start(s.Ready(), func() { p.writeLines(s) })
	s.Join(pubsub.ToChannel, monitorChannel)
}

// writeLines encodes the lines that wait, unless the client's user may not see them any more.
func (p *pushes) writeLines(s *pubsub.Subscriber) {
	lines := s.Take(nil)
	if !p.hears() {
		return
	}
	for i := range lines {
		p.replies.write(resp.Simple(string(lines[i].Payload)), false)
	}
}

// endMonitor ends MONITOR.
func (p *pushes) endMonitor() {
	if p.monitor != nil {
		p.monitor.Close()
		p.monitor = nil
		p.card.monitors.Store(nil)
	}
}

// showMonitors shows a command, unless it is for administrators. from is the address of its client.
func (s *Server) showMonitors(db int, from string, q *call) {
	if q.Spec.Has(command.FlagAdmin) {
		return
	}
	now := time.Duration(s.cfg.Clock.WallMilli()) * time.Millisecond
	line := strconv.AppendInt(nil, int64(now/time.Second), 10)
	line = append(line, '.')
	for unit := time.Second / 10; unit >= time.Microsecond; unit /= 10 {
		line = append(line, '0'+byte(now/unit%10))
	}
	line = append(strconv.AppendInt(append(line, " ["...), int64(db), 10), ' ')
	line = append(append(line, from...), ']')
	for _, arg := range q.entry.shown(q.Args, monitorArgs, monitorBytes, s.tuning().Watching.Arguments) {
		line = appendQuoted(append(line, ' '), arg)
	}
	s.diag.monitors.Publish(monitorChannel, line)
}

// appendQuoted appends text in quotes, with escapes for what is not printable, as Redis does.
func appendQuoted(dst []byte, text string) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for _, b := range []byte(text) {
		switch {
		case b == '"' || b == '\\':
			dst = append(dst, '\\', b)
		case b == '\n':
			dst = append(dst, `\n`...)
		case b == '\r':
			dst = append(dst, `\r`...)
		case b == '\t':
			dst = append(dst, `\t`...)
		case b == '\a':
			dst = append(dst, `\a`...)
		case b == '\b':
			dst = append(dst, `\b`...)
		case b < ' ' || b > '~':
			dst = append(dst, '\\', 'x', hex[b>>4], hex[b&15])
		default:
			dst = append(dst, b)
		}
	}
	return append(dst, '"')
}

func monitorSpec() *command.Spec {
	return documented(serverSpec("monitor", 1, flagsAdmin, "1.0.0", monitorCommand), "", "Shows all commands that clients of this node send.")
}
