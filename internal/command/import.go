package command

import (
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Effect is a command from an import source's replication stream.
type Effect struct {
	DB   int // database selected at the source
	Args [][]byte
}

// Progress is the position of an import. See store.Import.
type Progress struct {
	Offset        int64
	DB            int
	Keys          int64
	CompleteUntil int64
}

const (
	importStepName   = "importstep"
	importUpdateName = "importupdate"
)

// importSpecs returns the internal operations for imports and standby clusters. Each one atomically
// applies its effects and updates a record. Its first argument is the expected version of that
// record.
func importSpecs() []*Spec {
	spec := func(name string, arity int, summary, syntax string, run func(sc *ScriptContext, args [][]byte) resp.Value) *Spec {
		return &Spec{
			Name: name, Arity: arity, Flags: FlagInternal | FlagAdmin, Group: "server", Since: "7.0.0",
			Summary: summary, Complexity: "The total cost of the embedded commands", Syntax: syntax,
			Do: Handler{Route: RouteReplicated, Check: func([][]byte) error { return nil }, Script: run},
		}
	}
	return []*Spec{
		spec(importStepName, -6, "Applies commands from the import source and records the import's progress.",
			"version offset db keys complete [db count arg [arg ...] ...]", importStep),
		spec(importUpdateName, -3, "Replaces the import record.", "version record [db count arg [arg ...] ...]", importUpdate),
		spec(primacySetName, -4, "Replaces the primacy record, which decides whether clients may write.",
			"version record import [db count arg [arg ...] ...]", primacySet),
	}
}

// ImportStep returns the arguments for the operation that applies effects and records the progress.
func ImportStep(version uint64, p Progress, effects ...Effect) [][]byte {
	args := [][]byte{[]byte(importStepName), strconv.AppendUint(nil, version, 10), formatInt(p.Offset), formatInt(int64(p.DB)), formatInt(p.Keys), formatInt(p.CompleteUntil)}
	return appendEffects(args, effects)
}

// ImportUpdate returns the arguments for the operation that applies effects and replaces the import
// record. next.Version is ignored.
func ImportUpdate(version uint64, next *store.Import, effects ...Effect) [][]byte {
	args := [][]byte{[]byte(importUpdateName), strconv.AppendUint(nil, version, 10), []byte(next.Encode())}
	return appendEffects(args, effects)
}

func appendEffects(args [][]byte, effects []Effect) [][]byte {
	for i := range effects {
		e := &effects[i]
		args = append(args, strconv.AppendInt(nil, int64(e.DB), 10), strconv.AppendInt(nil, int64(len(e.Args)), 10))
		args = append(args, e.Args...)
	}
	return args
}

func importStep(sc *ScriptContext, args [][]byte) resp.Value {
	current := sc.r.Import()
	var p [4]int64
	for i := range p {
		n, ok := decimal.Parse(args[2+i])
		if !ok || n < 0 {
			return resp.Err(resp.ErrSyntax)
		}
		p[i] = n
	}
	if !sc.isCurrentImport(args[1]) {
		return resp.Err(resp.ErrImportChanged)
	}
	if err := sc.applyEffects(args[6:]); err != nil {
		return resp.Err(err)
	}
	next := *current
	next.Version++
	next.Offset, next.DB, next.Keys, next.CompleteUntil = p[0], int(p[1]), p[2], p[3]
	sc.tx.SetImport(&next)
	return resp.OK
}

func importUpdate(sc *ScriptContext, args [][]byte) resp.Value {
	next, err := store.ParseImport(string(args[2]))
	if err != nil || next == nil {
		return resp.Err(resp.ErrSyntax)
	}
	if !sc.isCurrentImport(args[1]) {
		return resp.Err(resp.ErrImportChanged)
	}
	if err := sc.applyEffects(args[3:]); err != nil {
		return resp.Err(err)
	}
	next.Version = sc.r.Import().Version + 1
	sc.tx.SetImport(next)
	return resp.OK
}

// isCurrentImport reports whether the cluster is replicating and its import record has the given
// version.
func (sc *ScriptContext) isCurrentImport(version []byte) bool {
	return sc.r.Primacy().Replicating() && string(version) == strconv.FormatUint(sc.r.Import().Version, 10)
}

// effectsWork is the extra allowance for the effects of one operation: in work units beyond
// work-limit, and in bytes beyond the request's memory limit. It ensures that the steps of a full
// sync fit, however low those limits are.
const effectsWork = 200 * store.WorkPerMilli

// applyEffects applies encoded effects. If one fails, all are undone. Effects that exceed the limit
// have already been executed by the source, so the importer must transfer them in some other way.
func (sc *ScriptContext) applyEffects(args [][]byte) error {
	return sc.eachEffect(args, sc.applyEffect)
}

func (sc *ScriptContext) eachEffect(args [][]byte, apply func(e *Effect) error) error {
	sc.r.Extend(effectsWork)
	sc.r.Memory.Extend(effectsWork)
	sc.r.Memory.EndCommand() // each effect is a command of its own
	for len(args) > 0 {
		e, rest, err := decodeEffect(args)
		if err == nil {
			err = apply(&e)
		}
		if err != nil {
			sc.tx.Undo()
			return err
		}
		args = rest
	}
	return nil
}

func decodeEffect(args [][]byte) (e Effect, rest [][]byte, err error) {
	if len(args) < 3 {
		return e, nil, resp.ErrSyntax
	}
	db, ok := decimal.Parse(args[0])
	n, okCount := decimal.Parse(args[1])
	if !ok || !okCount || db < 0 || n < 1 || n > int64(len(args)-2) {
		return e, nil, resp.ErrSyntax
	}
	return Effect{DB: int(min(db, maxEffectDB)), Args: args[2 : 2+n]}, args[2+n:], nil
}

// maxEffectDB is larger than any valid database index.
const maxEffectDB = 1 << 20

// applyEffect executes a command from the source without permission checks. It ignores commands
// that Holdfast treats as reads. One example is PFCOUNT, which Redis replicates because it updates
// a cached estimate.
func (sc *ScriptContext) applyEffect(e *Effect) error {
	if e.DB >= sc.r.Databases() {
		return resp.ErrDBIndex
	}
	spec, err := sc.outer.Spec.table.Lookup(e.Args)
	switch {
	case e.IsShardState():
		return sc.followShard(e)
	case spec == nil || spec.Level > sc.r.Level(): // other nodes may not support it
		return resp.ImportUnknown.With(string(e.Args[0]))
	case err != nil:
		return err
	case !spec.Do.Logged():
		return nil
	case spec.Has(FlagAdmin): // Redis never replicates admin commands, and they could create users
		return resp.ImportUnknown.With(spec.FullName())
	}
	if err := spec.Do.Check(e.Args); err != nil {
		return err
	}
	sc.tx.BeginNested(e.DB)
	sc.inner = Call{Spec: spec, DB: e.DB, Args: e.Args}
	if reply := sc.inner.run(sc.r, sc.tx, sc.observer); reply.IsError() {
		return resp.Error(reply.Bytes())
	}
	return nil
}
