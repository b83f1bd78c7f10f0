package adminapi

import (
	"context"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// BackupSource serves the node's log and snapshots to backup tools, in chunks of about 1 MiB.
type BackupSource interface {
	// ReadLog returns the entries starting at the given index, or no entries if the log lacks that
	// index.
	ReadLog(from uint64) (LogChunk, error)
	// ReadSnapshot returns the snapshot data at the given offset. Offset 0 starts a new snapshot,
	// and an empty chunk marks the end. Only one client at a time can read a snapshot.
	ReadSnapshot(ctx context.Context, offset int64) (SnapshotChunk, error)
}

// LogChunk is a run of consecutive log entries.
type LogChunk struct {
	Cluster string
	Last    uint64 // index of the last committed entry
	Entries []LogEntry
}

// LogEntry is a Raft log entry.
type LogEntry struct {
	Term uint64
	Type uint8 // a raft.LogType
	At   int64 // cluster time in milliseconds; 0 if the entry has no timestamp
	Data []byte
}

// SnapshotChunk is a byte range of a snapshot.
type SnapshotChunk struct {
	Index, Term uint64 // last entry included in the snapshot
	At          int64  // cluster time of that entry, in milliseconds
	Data        []byte
}

// describeRead describes RAFT READ so that a backup is one audit event, and not one per chunk.
func describeRead(r *command.Result) command.Description {
	if len(r.Args) == 3 {
		return command.Description{Object: "log", Continues: true}
	}
	return command.Description{Object: "snapshot", Continues: string(r.Args[3]) != "0"}
}

func (a api) raftRead(c Conn, args [][]byte) resp.Value {
	src := a.cfg.Backup
	if src == nil {
		return resp.Err(resp.ErrInternal)
	}
	pos, err := resp.ParseInt(args[len(args)-1])
	switch {
	case len(args) == 4 && command.IsKeyword(args[2], "STATE") && err == nil && pos >= 0:
		chunk, err := src.ReadSnapshot(c.Context(), pos)
		if err != nil {
			return resp.Err(err)
		}
		return resp.Array(resp.Int(int64(chunk.Index)), resp.Int(int64(chunk.Term)), resp.Int(chunk.At), resp.Bulk(chunk.Data))
	case len(args) != 3:
		return resp.Err(resp.ErrSyntax)
	case err != nil || pos < 1:
		return resp.Err(resp.ErrNotInteger)
	}
	chunk, err := src.ReadLog(uint64(pos))
	if err != nil {
		return resp.Err(err)
	}
	list := make([]resp.Value, len(chunk.Entries))
	for i, e := range chunk.Entries {
		list[i] = resp.Array(resp.Int(int64(e.Term)), resp.Int(int64(e.Type)), resp.Int(e.At), resp.Bulk(e.Data))
	}
	return resp.Array(resp.BulkString(chunk.Cluster), resp.Int(int64(chunk.Last)), resp.Array(list...))
}
