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

// denialReason is the reason that ACL LOG reports for a denied command or login.
type accessReason uint8

const (
	deniedCommand accessReason = iota
	deniedKey
	deniedChannel
	deniedLogin
	accessReasons // number of reasons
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

// aclDenial describes a denied command or login.
type refusedAccess struct {
	reason accessReason
	object []byte // the command, key or channel
	user   string
	known  bool // the user exists
}

// aclLog records denied commands and logins for ACL LOG. It stores no values, and only a prefix of
// long keys. It is safe for concurrent use.
type accessLog struct {
	counts    [accessReasons]atomic.Int64       // since startup
	described atomic.Pointer[clientDescription] // cached for denials in scripts

	mu struct {
		sync.Mutex
		entries list.List // of *aclLogEntry, newest first
		made    int64     // entries created since startup
	}
}

// aclLogEntry aggregates similar denials that occur close together.
type accessEntry struct {
	accessKind
	id, count        int64
	client           string // CLIENT LIST line of the latest client
	created, updated int64  // Unix milliseconds
}

// aclLogKey holds the fields by which denials are grouped.
type accessKind struct {
	reason                accessReason
	context, object, user string
}

const (
	// As in Redis, a denial is merged into a matching entry among the newest aclLogSearchDepth, if
	// that entry was updated within aclLogGroupMillis.
	accessGroup    = 60_000
	accessSearched = 10
)

// scriptContext is the ACL LOG context of denials inside scripts and functions.
const scriptContext = "lua"

// RecordScriptDenial records in ACL LOG that a script called a command that its user may not run.
// origin is the ID of the script's client, or 0 if another node forwarded the script. It is safe
// for concurrent use.
func (s *Server) DeniedInScript(origin int64, c *command.Call, why acl.Denial, object []byte) {
	if why == acl.DeniedCommand {
		object = []byte(c.Spec.FullName())
	}
	refusal := refusedAccess{reason: reasonOf(why), object: object, user: c.User, known: true}
	s.diag.access.add(s, s.client(origin), scriptContext, &refusal)
}

// record adds a denial for c. It must be called on c's goroutine.
func (l *accessLog) note(c *client, a *refusedAccess) {
	context := "toplevel"
	if c.tx != nil || c.inExec() {
		context = "multi"
	}
	l.add(c.srv, c, context, a)
}

// add counts and logs a denial. c is nil if the client is not connected to this node.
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
		kind.user = string(resp.Beginning([]byte(a.user))) // may be a misplaced password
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
	e := place.Value.(*accessEntry) //nolint:forcetypeassert // only type in the list
	e.count, e.updated, e.client = e.count+1, now, info
	for l.mu.entries.Len() > most {
		l.mu.entries.Remove(l.mu.entries.Back())
	}
}

// clientDescription is a CLIENT LIST line with its creation time in milliseconds.
type clientDescription struct {
	id, at int64
	text   string
}

// describe returns the client-info field of a denial. A script can be denied a million times while
// it blocks other clients, so its client is described at most once per millisecond.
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

// findLocked returns the entry to merge a denial into, or nil.
func (l *accessLog) findLocked(kind *accessKind, now int64) *list.Element {
	place := l.mu.entries.Front()
	for range accessSearched {
		if place == nil {
			return nil
		}
		if e := place.Value.(*accessEntry); e.accessKind == *kind && now-e.updated <= accessGroup { //nolint:forcetypeassert // only type in the list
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

// latest returns the newest entries in the reply format of ACL LOG.
func (l *accessLog) show(most, now int64) []resp.Value {
	l.mu.Lock()
	defer l.mu.Unlock()
	shown := []resp.Value{}
	for place := l.mu.entries.Front(); place != nil && int64(len(shown)) < most; place = place.Next() {
		e := place.Value.(*accessEntry) //nolint:forcetypeassert // only type in the list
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
