package command

import (
	"cmp"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

const primacySetName = "primacyset"

// CheckWritable returns an error if the primacy state does not let clients write.
func CheckWritable(s *primacy.State) error {
	switch {
	case s.Writable():
		return nil
	case s.Resuming:
		return resp.ErrResuming
	case !s.Replicating():
		return resp.Fenced(s.Peer.Addr)
	case s.Peer.Kind.IsRedis():
		return resp.ErrImporting
	}
	return resp.StandbyOf(s.Peer.Addr)
}

// CheckReadable returns an error if the primacy state does not let clients read keys.
func CheckReadable(s *primacy.State) error {
	switch {
	case s.Readable():
		return nil
	case s.Resuming:
		return resp.ErrResuming
	case s.Replicating():
		return resp.ErrSyncing
	}
	return resp.ErrFencedRead
}

// checkReadable returns an error if c, a read command, may not see the keys in primacy state s.
// The caller must take s from the view that the command reads, which orders the read relative to
// the log entry that fences the cluster.
func (c *Call) checkReadable(s *primacy.State) error {
	if s.Readable() || c.User == "" || c.Spec.Has(FlagNotReadOnly) {
		return nil
	}
	return CheckReadable(s)
}

// PrimacySet returns the arguments for the operation that applies effects and replaces the
// primacy record, provided that the record's version still is next.Version. If progress is not
// nil, it replaces the import record, which invalidates all import operations in flight.
func PrimacySet(next *primacy.State, progress *store.Import, effects ...Effect) [][]byte {
	return appendEffects([][]byte{
		[]byte(primacySetName), strconv.AppendUint(nil, next.Version, 10), []byte(next.Encode()), []byte(progress.Encode()),
	}, effects)
}

func primacySet(sc *ScriptContext, args [][]byte) resp.Value {
	next, err := primacy.Parse(string(args[2]))
	progress, importErr := store.ParseImport(string(args[3]))
	if err != nil || importErr != nil || next == nil || progress == nil && sc.r.Import() == nil {
		return resp.Err(resp.ErrSyntax)
	}
	current := cmp.Or(sc.r.Primacy(), &primacy.State{})
	switch {
	case string(args[1]) != strconv.FormatUint(current.Version, 10):
		return resp.Err(resp.ErrImportChanged)
	case sc.r.SlotMap().Joined() && next.Peer.Kind.IsRedis():
		return resp.Err(resp.ErrShardImport)
	case current.Writable() && next.Replicating() && sc.hasData(): // a client may just have written
		return resp.Err(resp.ErrImportNotEmpty)
	}
	if err := sc.applyEffects(args[4:]); err != nil {
		return resp.Err(err)
	}
	next.Version, next.Since = current.Version+1, current.Since
	if next.IsPrimary() != current.IsPrimary() {
		next.Since = sc.r.Now()
	}
	sc.tx.SetPrimacy(next)
	if progress != nil {
		progress.Version = 1
		if old := sc.r.Import(); old != nil {
			progress.Version = old.Version + store.ImportVersionGap
		}
		sc.tx.SetImport(progress)
	}
	return resp.OK
}

// hasData reports whether the store has any keys or function libraries.
func (sc *ScriptContext) hasData() bool {
	for db := range sc.r.Databases() {
		if sc.r.Select(db); sc.r.Len() > 0 {
			return true
		}
	}
	return sc.r.Scripts().Len(store.ScriptLibrary) > 0
}
