package script

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Session executes script steps, usually against a server. A new session starts with an empty
// dataset and opens each connection on first use.
type Session interface {
	// Do sends a command on a connection and reads its reply. The error is io.EOF if the connection
	// is closed.
	Do(conn string, args []string) (testkit.Reply, error)
}

// Sender is a Session that can send a command without expecting a reply. An unexpected reply makes
// the next command fail.
type Sender interface {
	Send(conn string, args []string) error
}

// Receiver is a Session whose connections can receive pushed messages.
type Receiver interface {
	Receive(conn string) (testkit.Reply, error)
}

// Closer is a Session whose connections can be closed.
type Closer interface {
	Close(conn string) error  // closes the client side
	Closed(conn string) error // waits for the server to close the connection
}

// TimePasser is a Session that can advance time.
type TimePasser interface {
	Pass(d time.Duration) error
}

// EventSource is a Session that reports the keyspace events of the last command, in order and
// formatted as event(key).
type EventSource interface {
	Events() ([]string, error)
}

var errUnsupported = errors.New("step not supported by this session")

// Options configures a script run.
type Options struct {
	Proto int // protocol version of the expected replies: 2 or 3
	// Oracle is set if the session talks to a real server. Steps that the server lacks or that are
	// marked @differs are then skipped.
	Oracle bool
	Server testkit.Oracle // the real server's version
}

// Run runs the script and reports every unexpected reply. A session error is fatal.
func (s *Script) Run(tb testing.TB, session Session, opt Options) {
	tb.Helper()
	for i := range s.steps {
		st := &s.steps[i]
		if opt.Oracle && st.skippedOn(opt.Server) {
			continue
		}
		reply, err := st.execute(session)
		if err != nil {
			tb.Fatalf("%s:%d: %s: %v", s.Name, st.line, s.lines[st.line-1], err)
		}
		compared := !opt.Oracle || st.verifiedBy(opt.Server)
		if want, got := st.want[opt.Proto-2], st.render(reply); compared && !matches(want, got) {
			tb.Errorf("%s:%d: %s\n got %s\nwant %s", s.Name, st.line, s.lines[st.line-1], got, want)
		}
		events, err := st.actualEvents(session)
		if err != nil {
			tb.Fatalf("%s:%d: events: %v", s.Name, st.line, err)
		}
		if compared && st.eventsLine >= 0 && events != st.events {
			tb.Errorf("%s:%d: %s\n got events %q\nwant events %q", s.Name, st.line, s.lines[st.line-1], events, st.events)
		}
	}
}

// Uses reports whether the script sends the named command.
func (s *Script) Uses(name string) bool {
	return slices.ContainsFunc(s.steps, func(st step) bool { return len(st.args) > 0 && strings.EqualFold(st.args[0], name) })
}

// skippedOn reports whether o lacks the command or intentionally replies differently.
func (st *step) skippedOn(o testkit.Oracle) bool {
	return st.extension || st.differs != "" || !st.changed && !o.Has(st.since)
}

// verifiedBy reports whether the step's reply and events are compared with those of o.
func (st *step) verifiedBy(o testkit.Oracle) bool { return !st.skippedOn(o) && o.Verifies(st.since) }

func (st *step) execute(session Session) (testkit.Reply, error) {
	switch st.kind {
	case command:
		if !st.silent {
			return session.Do(st.conn, st.args)
		}
		if r, ok := session.(Sender); ok {
			return testkit.Reply{}, r.Send(st.conn, st.args)
		}
	case receive:
		if r, ok := session.(Receiver); ok {
			return r.Receive(st.conn)
		}
	case clientCloses, serverCloses:
		if c, ok := session.(Closer); ok && st.kind == clientCloses {
			return testkit.Reply{}, c.Close(st.conn)
		} else if ok {
			return testkit.Reply{}, c.Closed(st.conn)
		}
	case pass:
		if p, ok := session.(TimePasser); ok {
			return testkit.Reply{}, p.Pass(st.wait)
		}
	}
	return testkit.Reply{}, errUnsupported
}

// render formats a reply to this step in script notation.
func (st *step) render(r testkit.Reply) string {
	if st.sorted {
		r = Sorted(r)
	}
	return Render(r)
}

// actualEvents returns the events since the previous step. If the session cannot report events, it
// returns the expected ones.
func (st *step) actualEvents(session Session) (string, error) {
	e, ok := session.(EventSource)
	if !ok {
		return st.events, nil
	}
	events, err := e.Events()
	return strings.Join(events, " "), err
}

// Update runs a script file in a new session for each protocol version and rewrites the replies and
// events that do not match. Steps that o does not verify are left unchanged.
func Update(path string, o testkit.Oracle, open func(proto int) (Session, error)) error {
	s, err := Parse(path)
	if err != nil {
		return err
	}
	var got [2][]string
	var events []string
	for v := range got {
		if s.Proto != 0 && s.Proto != v+2 {
			continue
		}
		session, err := open(v + 2)
		if err != nil {
			return err
		}
		if got[v], events, err = s.record(session, o); err != nil {
			return err
		}
	}
	if s.Proto != 0 { // single-protocol script: reuse the replies for the other version
		got[3-s.Proto] = got[s.Proto-2]
	}
	return os.WriteFile(path, []byte(s.rewrite(o, got, events)), 0o644) //nolint:gosec // checked-in test data
}

// record runs the script and returns the replies and events of each step.
func (s *Script) record(session Session, o testkit.Oracle) (replies, events []string, err error) {
	for i := range s.steps {
		st := &s.steps[i]
		reply, actual := st.want[0], st.events
		if !st.skippedOn(o) {
			r, err := st.execute(session)
			if err != nil && !errors.Is(err, io.EOF) {
				return nil, nil, fmt.Errorf("%s:%d: %w", s.Name, st.line, err)
			}
			reply = st.render(r)
			if actual, err = st.actualEvents(session); err != nil {
				return nil, nil, fmt.Errorf("%s:%d: events: %w", s.Name, st.line, err)
			}
		}
		replies, events = append(replies, reply), append(events, actual)
	}
	return replies, events, nil
}

// rewrite returns the script source updated with the given replies and events.
func (s *Script) rewrite(o testkit.Oracle, got [2][]string, events []string) string {
	var out []string
	at := 0
	for i := range s.steps {
		st := &s.steps[i]
		if !st.verifiedBy(o) {
			continue
		}
		out = append(out, s.lines[at:st.wantFrom]...)
		at = st.wantTo
		switch a, b := got[0][i], got[1][i]; {
		case matches(st.want[0], a) && matches(st.want[1], b):
			out = append(out, s.lines[st.wantFrom:st.wantTo]...)
		case a == b:
			out = append(out, a)
		default:
			out = append(out, "2 "+a, "3 "+b)
		}
		if st.eventsLine >= 0 {
			out = append(out, s.lines[at:st.eventsLine]...)
			out = append(out, strings.TrimSpace("! "+events[i]))
			at = st.eventsLine + 1
		}
	}
	out = append(out, s.lines[at:]...)
	return strings.Join(out, "\n") + "\n"
}
