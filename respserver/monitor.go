package respserver

import (
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// MONITOR output is published on the only channel of a dedicated hub. Slow readers are therefore
// disconnected like slow subscribers, and there is no cost while no client is monitoring.
const monitorChannel = "commands"

const (
	maxMonitorArgs       = 1 << 10 // arguments per command
	maxMonitorArgBytes   = 4 << 10 // bytes per argument
	maxMonitorQueue      = 16 << 20
	maxMonitorQueueTotal = 64 << 20 // bytes queued for all clients together
)

func newMonitors() *pubsub.Hub {
	return pubsub.NewHub(pubsub.Limits{Bytes: maxMonitorQueue, Total: maxMonitorQueueTotal})
}

func monitorCommand(conn command.Conn, _ [][]byte) resp.Value {
	c := conn.(*client)
	if c.inExec() {
		return resp.Err(resp.ErrMonitorInExec)
	}
	if c.pushes.monitor != nil {
		return resp.None
	}
	c.pushes.startMonitor(c.current.call.entry)
	return resp.OK // sent before any MONITOR line, because the reply lock is held
}

// startMonitor starts streaming executed commands to the client. cmd is the table entry for
// MONITOR; it is kept for later ACL checks.
func (p *pushes) startMonitor(cmd *entry) {
	s := p.srv.diag.monitors.NewSubscriber(pubsub.Plain, p.replies.closeSlow)
	p.monitor = s
	p.info.monitors.Store(cmd)
	p.start(s.Ready(), func() { p.writeLines(s) })
	s.Subscribe(pubsub.ToChannel, monitorChannel)
}

// writeLines encodes the queued lines, or drops them if the user has lost permission to see them.
func (p *pushes) writeLines(s *pubsub.Subscriber) {
	lines := s.Take(nil)
	if !p.isAuthorized() {
		return
	}
	for i := range lines {
		p.replies.write(resp.Simple(string(lines[i].Payload)), false)
	}
}

func (p *pushes) stopMonitor() {
	if p.monitor != nil {
		p.monitor.Close()
		p.monitor = nil
		p.info.monitors.Store(nil)
	}
}

// feedMonitors sends q and its sender's address to MONITOR clients. Admin commands are skipped.
func (s *Server) feedMonitors(db int, from string, q *call) {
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
	for _, arg := range q.entry.formatArgs(q.Args, maxMonitorArgs, maxMonitorArgBytes, s.runtimeConfig().Diagnostics.Arguments) {
		line = appendQuoted(append(line, ' '), arg)
	}
	s.diag.monitors.Publish(monitorChannel, line)
}

// appendQuoted appends text in quotes, escaping non-printable bytes as Redis does.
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
	return withDocs(serverSpec("monitor", 1, flagsAdmin, "1.0.0", monitorCommand), "", "Streams the commands that the node receives from clients.")
}
