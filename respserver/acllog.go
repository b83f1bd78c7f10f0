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

type denialReason uint8

const (
	deniedCommand denialReason = iota
	deniedKey
	deniedChannel
	deniedLogin
	numDenialReasons
)

func (r denialReason) String() string {
	return [numDenialReasons]string{"command", "key", "channel", "auth"}[r]
}

func reasonOf(d acl.Denial) denialReason {
	switch d {
	case acl.DeniedKey, acl.DeniedAllKeys:
		return deniedKey
	case acl.DeniedChannel:
		return deniedChannel
	case acl.Permitted, acl.DeniedCommand:
	}
	return deniedCommand
}

type aclDenial struct {
	reason     denialReason
	object     []byte // the command, key or channel
	user       string
	userExists bool
}

// aclLog records denied commands and logins for ACL LOG. It never stores values, and it truncates
// long keys. It is safe for concurrent use.
type aclLog struct {
	counts     [numDenialReasons]atomic.Int64    // denials since startup
	lastClient atomic.Pointer[clientDescription] // cached for repeated script denials

	mu struct {
		sync.Mutex
		entries list.List // of *aclLogEntry, newest first
		created int64     // entries created since startup
	}
}

// aclLogEntry aggregates similar denials that occur in quick succession.
type aclLogEntry struct {
	aclLogKey
	id, count        int64
	client           string // CLIENT LIST line of the most recently denied client
	created, updated int64  // Unix milliseconds
}

type aclLogKey struct {
	reason                denialReason
	context, object, user string
}

const (
	// As in Redis, a denial is merged into a matching entry if that entry is among the newest
	// aclLogSearchDepth entries and was updated within the last aclLogGroupMillis.
	aclLogGroupMillis = 60_000
	aclLogSearchDepth = 10
)

const scriptContext = "lua"

// RecordScriptDenial adds an ACL LOG entry for a script that called a forbidden command. origin is
// the ID of the script's client, or 0 if another node forwarded the script. It is safe for
// concurrent use.
func (s *Server) RecordScriptDenial(origin int64, c *command.Call, why acl.Denial, object []byte) {
	if why == acl.DeniedCommand {
		object = []byte(c.Spec.FullName())
	}
	rejection := aclDenial{reason: reasonOf(why), object: object, user: c.User, userExists: true}
	s.diag.aclLog.add(s, s.client(origin), scriptContext, &rejection)
}

// record logs a denial for client c. It must be called on that client's goroutine.
func (l *aclLog) record(c *client, a *aclDenial) {
	context := "toplevel"
	if c.tx != nil || c.inExec() {
		context = "multi"
	}
	l.add(c.srv, c, context, a)
}

// add counts and logs a denial. c is nil if the client is not connected to this node.
func (l *aclLog) add(s *Server, c *client, context string, a *aclDenial) {
	l.counts[a.reason].Add(1)
	limit := s.runtimeConfig().ACLLogMaxLen
	if limit <= 0 {
		return
	}
	object := a.object
	if a.reason == deniedKey || a.reason == deniedChannel {
		object = resp.Redact(object)
	}
	kind := aclLogKey{reason: a.reason, context: context, object: string(object), user: a.user}
	if !a.userExists {
		// The client may have sent a password as the user name.
		kind.user = string(resp.Redact([]byte(a.user)))
	}
	now := s.cfg.Clock.WallMilli()
	info := l.describe(c, context, now)

	l.mu.Lock()
	defer l.mu.Unlock()
	elem := l.findLocked(&kind, now)
	if elem == nil {
		elem = l.mu.entries.PushFront(&aclLogEntry{aclLogKey: kind, id: l.mu.created, created: now})
		l.mu.created++
	}
	l.mu.entries.MoveToFront(elem)
	e := elem.Value.(*aclLogEntry) //nolint:forcetypeassert // only type in the list
	e.count, e.updated, e.client = e.count+1, now, info
	for l.mu.entries.Len() > limit {
		l.mu.entries.Remove(l.mu.entries.Back())
	}
}

// clientDescription is a CLIENT LIST line with its creation time in milliseconds.
type clientDescription struct {
	id, at int64
	text   string
}

// describe returns a denial's client-info field. A script can cause millions of denials while it
// blocks other clients, so for scripts the field is rebuilt at most once per millisecond.
func (l *aclLog) describe(c *client, context string, now int64) string {
	if c == nil {
		return ""
	}
	last := l.lastClient.Load()
	if context == scriptContext && last != nil && last.id == c.id && last.at == now {
		return last.text
	}
	var info strings.Builder
	describeClient(&info, c, c.info.attrs().usage, 0)
	d := &clientDescription{c.id, now, strings.TrimSuffix(info.String(), "\n")}
	if context == scriptContext {
		l.lastClient.Store(d)
	}
	return d.text
}

func (l *aclLog) findLocked(kind *aclLogKey, now int64) *list.Element {
	elem := l.mu.entries.Front()
	for range aclLogSearchDepth {
		if elem == nil {
			return nil
		}
		if e := elem.Value.(*aclLogEntry); e.aclLogKey == *kind && now-e.updated <= aclLogGroupMillis { //nolint:forcetypeassert // only type in the list
			return elem
		}
		elem = elem.Next()
	}
	return nil
}

func (l *aclLog) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.entries.Init()
}

func (l *aclLog) latest(limit, now int64) []resp.Value {
	l.mu.Lock()
	defer l.mu.Unlock()
	shown := []resp.Value{}
	for elem := l.mu.entries.Front(); elem != nil && int64(len(shown)) < limit; elem = elem.Next() {
		e := elem.Value.(*aclLogEntry) //nolint:forcetypeassert // only type in the list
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
