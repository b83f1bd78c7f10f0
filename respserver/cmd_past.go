package respserver

import (
	"context"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Past gives the log and the state of this node to programs that save them.
type Past interface {
	// Log is a part of the log, about 1 MiB, that begins with the entry at an index. It is empty if the
	// log does not have that entry.
	Log(from uint64) (LogPart, error)
	// State is a part of the newest state, about 1 MiB. Offset 0 begins with a new one. An empty part
	// is the end. One client at a time can read a state.
	State(ctx context.Context, offset int64) (StatePart, error)
}

// LogPart is a part of the log.
type LogPart struct {
	Cluster string // its id
	Last    uint64 // the index of the last committed entry
	Entries []LogEntry
}

// LogEntry is an entry of the log.
type LogEntry struct {
	Term uint64
	Type uint8 // as raft numbers them
	At   int64 // cluster time, ms; 0 if the entry has none
	Data []byte
}

// StatePart is a part of a state. Index and Term are those of the last entry in it, and At is its
// cluster time, ms.
type StatePart struct {
	Index, Term uint64
	At          int64
	Data        []byte
}

// raftRead answers a part of the log, or of a state, to a program that saves them.
func raftRead(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	past := c.srv.cfg.Past
	if past == nil {
		return resp.Err(resp.ErrInternal)
	}
	at, err := resp.ParseInt(args[len(args)-1])
	switch {
	case len(args) == 4 && strings.EqualFold(string(args[2]), "state") && err == nil && at >= 0:
		part, err := past.State(c.life.ctx, at)
		if err != nil {
			return resp.Err(err)
		}
		return resp.Array(resp.Int(int64(part.Index)), resp.Int(int64(part.Term)), resp.Int(part.At), resp.Bulk(part.Data))
	case len(args) != 3:
		return resp.Err(resp.ErrSyntax)
	case err != nil || at < 1:
		return resp.Err(resp.ErrNotInteger)
	}
	part, err := past.Log(uint64(at))
	if err != nil {
		return resp.Err(err)
	}
	list := make([]resp.Value, len(part.Entries))
	for i, e := range part.Entries {
		list[i] = resp.Array(resp.Int(int64(e.Term)), resp.Int(int64(e.Type)), resp.Int(e.At), resp.Bulk(e.Data))
	}
	return resp.Array(resp.BulkString(part.Cluster), resp.Int(int64(part.Last)), resp.Array(list...))
}
