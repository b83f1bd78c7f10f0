// Package backup keeps the past of clusters in a folder or in a bucket: whole states, and the log
// behind them. It knows neither nodes, nor what states and entries mean.
//
// A backup is unbroken. It begins with a state, and grows by files with the next entries of the log.
// Now and then a later state is added, from which a restore is faster. The name of each file says what
// it holds and which file comes before, so no list is kept that could be wrong. See
// docs/adr/0047-backups.md.
package backup

import (
	"context"
	"errors"
	"io"
)

// Entry is a committed entry of the log.
type Entry struct {
	Index, Term uint64
	Type        uint8 // as raft numbers them
	Data        []byte
	At          int64 // cluster time, ms; 0 if the entry has none
}

// State is a whole state.
type State struct {
	Index, Term uint64 // of the last entry in it; 0 for the empty state before the first entry
	At          int64  // cluster time, ms
	Contents    io.ReadCloser
}

// Source is the log of a node, with its states.
type Source interface {
	// Last is the index of the last committed entry.
	Last() uint64
	// Entry reads a committed entry. If the log does not have it, the error is ErrGone.
	Entry(index uint64) (Entry, error)
	// State opens a state that is as new as possible. The caller closes its contents. With again the last
	// one will do: it could not be saved, and a new one costs the node much.
	State(ctx context.Context, again bool) (*State, error)
	// Past opens the last state that the node has from before an entry, or else the first one after it. The
	// caller closes its contents. If the log does not lead on from any state, the error is ErrGone.
	Past(index uint64) (*State, error)
}

// Errors of reading.
var (
	// ErrGone is an entry that the log does not have any more.
	ErrGone = errors.New("the log does not have this entry any more")
	// ErrDamaged is a file that is not what was written.
	ErrDamaged = errors.New("damaged backup")
)
