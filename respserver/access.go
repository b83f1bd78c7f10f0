package respserver

import (
	"container/list"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// accessReason is why a command or a login was refused.
type accessReason uint8

const (
	deniedCommand accessReason = iota
	deniedKey
	deniedChannel
	deniedLogin
	accessReasons // how many there are
)

func (r accessReason) String() string {
	return [accessReasons]string{"command", "key", "channel", "auth"}[r]
}

func reasonOf(d acl.Denial) accessReason {
	switch d {
	case acl.DeniedKey, acl.DeniedAllKeys:
		return deniedKey
	case acl.DeniedChannel:
		return deniedChannel
	case acl.Permitted, acl.DeniedCommand:
	}
	return deniedCommand
}

// refusedAccess is what happened.
type refusedAccess struct {
	reason accessReason
	object []byte // the command, key or channel
	user   string
	known  bool // there is such a user
}

// accessLog remembers refused commands and logins for ACL LOG. It contains no values, and of long
// keys only the beginning. It is safe for concurrent use.
type accessLog struct {
	counts    [accessReasons]atomic.Int64       // since the start
	described atomic.Pointer[clientDescription] // the last client whose script was denied

	mu struct {
		sync.Mutex
		entries list.List // of *accessEntry, the last one first
		made    int64     // number of entries since the start
	}
}

// accessEntry stands for refusals that are alike and follow each other.
type accessEntry struct {
	accessKind
	id, count        int64
	client           string // as CLIENT LIST shows the last one
	created, updated int64  // ms since the epoch
}

// accessKind is what refusals of one entry have in common.
type accessKind struct {
	reason                accessReason
	context, object, user string
}

const (
	// accessGroup is how long, in ms, a refusal is counted with one before it, and accessSearched
	// among how many entries that one is searched, as in Redis.
	accessGroup    = 60_000
	accessSearched = 10
)

// scriptContext is the context in ACL LOG of denials inside scripts and functions.
const scriptContext = "lua"

// DeniedInScript records in ACL LOG and its counters that a script called a command that its user
// may not run. origin is the id of the script's client, or 0 if another node forwarded the script.
// It is safe for concurrent use.
func (s *Server) DeniedInScript(origin int64, c *command.Call, why acl.Denial, object []byte) {
	if why == acl.DeniedCommand {
		object = []byte(c.Spec.FullName())
	}
	refusal := refusedAccess{reason: reasonOf(why), object: object, user: c.User, known: true}
	s.diag.access.add(s, s.client(origin), scriptContext, &refusal)
}

// note adds a refusal of c. It must be called on the goroutine of c.
func (l *accessLog) note(c *client, a *refusedAccess) {
	context := "toplevel"
	if c.tx != nil || c.inExec() {
		context = "multi"
	}
	l.add(c.srv, c, context, a)
}

// add counts and logs a refusal. c is nil if the client is not connected to this node.
func (l *accessLog) add(s *Server, c *client, context string, a *refusedAccess) {
	l.counts[a.reason].Add(1)
	most := s.tuning().AccessLog
	if most <= 0 {
		return
	}
	object := a.object
	if a.reason == deniedKey || a.reason == deniedChannel {
		object = resp.Beginning(object)
	}
	kind := accessKind{reason: a.reason, context: context, object: string(object), user: a.user}
	if !a.known {
		kind.user = string(resp.Beginning([]byte(a.user))) // it may be a password in the wrong place
	}
	now := s.cfg.Clock.WallMilli()
	info := l.describe(c, context, now)

	l.mu.Lock()
	defer l.mu.Unlock()
	place := l.findLocked(&kind, now)
	if place == nil {
		place = l.mu.entries.PushFront(&accessEntry{accessKind: kind, id: l.mu.made, created: now})
		l.mu.made++
	}
	l.mu.entries.MoveToFront(place)
	e := place.Value.(*accessEntry) //nolint:forcetypeassert // the list has nothing else
	e.count, e.updated, e.client = e.count+1, now, info
	for l.mu.entries.Len() > most {
		l.mu.entries.Remove(l.mu.entries.Back())
	}
}

// clientDescription is a line of CLIENT LIST and the time, in ms, when it was built.
type clientDescription struct {
	id, at int64
	text   string
}

// describe returns the client-info of a refusal. A script can be denied a million times while
// others wait for it, so its client is described once per millisecond.
func (l *accessLog) describe(c *client, context string, now int64) string {
	if c == nil {
		return ""
	}
	last := l.described.Load()
	if context == scriptContext && last != nil && last.id == c.id && last.at == now {
		return last.text
	}
	var info strings.Builder
	describe(&info, c, c.card.read().usage, 0)
	d := &clientDescription{c.id, now, strings.TrimSuffix(info.String(), "\n")}
	if context == scriptContext {
		l.described.Store(d)
	}
	return d.text
}

// findLocked returns the entry to which such a refusal belongs, or nil.
func (l *accessLog) findLocked(kind *accessKind, now int64) *list.Element {
	place := l.mu.entries.Front()
	for range accessSearched {
		if place == nil {
			return nil
		}
		if e := place.Value.(*accessEntry); e.accessKind == *kind && now-e.updated <= accessGroup { //nolint:forcetypeassert // the list has nothing else
			return place
		}
		place = place.Next()
	}
	return nil
}

func (l *accessLog) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.entries.Init()
}

// show returns the last entries as ACL LOG answers them.
func (l *accessLog) show(most, now int64) []resp.Value {
	l.mu.Lock()
	defer l.mu.Unlock()
	shown := []resp.Value{}
	for place := l.mu.entries.Front(); place != nil && int64(len(shown)) < most; place = place.Next() {
		e := place.Value.(*accessEntry) //nolint:forcetypeassert // the list has nothing else
		shown = append(shown, resp.Map(
			resp.BulkString("count"), resp.Int(e.count),
			resp.BulkString("reason"), resp.BulkString(e.reason.String()),
			resp.BulkString("context"), resp.BulkString(e.context),
			resp.BulkString("object"), resp.BulkString(e.object),
			resp.BulkString("username"), resp.BulkString(e.user),
			resp.BulkString("age-seconds"), resp.Double(float64(now-e.updated)/1000),
			resp.BulkString("client-info"), resp.BulkString(e.client),
			resp.BulkString("entry-id"), resp.Int(e.id),
			resp.BulkString("timestamp-created"), resp.Int(e.created),
			resp.BulkString("timestamp-last-updated"), resp.Int(e.updated),
		))
	}
	return shown
}
