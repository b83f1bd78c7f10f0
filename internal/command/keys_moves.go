package command

import (
	"math"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func moveSpecs() []*Spec {
	from := KeyRW | KeyAccess | KeyDelete
	return []*Spec{
		{
			Name: "rename", Arity: 3, Flags: FlagRemoves, Keys: twoKeys(from, KeyOW|KeyUpdate), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Renames a key, preserving its TTL and replacing any existing destination.", Syntax: "key newkey",
			Do: Writes(parseRename, rename),
		},
		{
			Name: "renamenx", Arity: 3, Flags: FlagFast | FlagRemoves, Keys: twoKeys(from, KeyOW|KeyInsert), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Renames a key, preserving its TTL, unless the destination exists.", Syntax: "key newkey",
			Do: Writes(parseRename, renameNX),
		},
		{
			Name: "copy", Arity: -3, Flags: FlagDenyOOM, Keys: twoKeys(KeyRO|KeyAccess, KeyOW|KeyUpdate), Since: "6.2.0",
			Complexity: "O(N) in the size of the value",
			Summary:    "Copies the value and TTL of a key to another key.",
			Syntax:     "source destination [DB destination-db] [REPLACE]",
			Do:         Writes(parseCopy, copyKey),
			ClusterCheck: func(args [][]byte) error {
				if op, err := parseCopy(args); err == nil && op.db > 0 {
					return resp.ErrClusterCopy
				}
				return nil
			},
		},
		{
			Name: "move", Arity: 3, Flags: FlagFast | FlagRemoves, Keys: oneKey(KeyRW | KeyAccess | KeyUpdate), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Moves a key to another database unless it already exists there.", Syntax: "key db",
			Do:           Writes(parseMove, move),
			ClusterCheck: func([][]byte) error { return resp.ErrClusterMove },
		},
	}
}

type renameOp struct{ from, to []byte }

func parseRename(args [][]byte) (renameOp, error) { return renameOp{from: args[1], to: args[2]}, nil }

func rename(tx *store.Tx, op renameOp) resp.Value {
	e := tx.Find(op.from)
	if e == nil {
		return resp.Err(resp.ErrNoSuchKey)
	}
	op.apply(tx, e)
	return resp.OK
}

func renameNX(tx *store.Tx, op renameOp) resp.Value {
	e := tx.Find(op.from)
	if e == nil {
		return resp.Err(resp.ErrNoSuchKey)
	}
	if tx.Find(op.to) != nil {
		return resp.Zero
	}
	op.apply(tx, e)
	return resp.One
}

// apply renames e. Renaming a key to itself has no effect.
func (op *renameOp) apply(tx *store.Tx, e *store.Entry) {
	if string(op.from) == string(op.to) {
		return
	}
	tx.Move(e, tx.DB(), op.to)
	tx.Notify(store.ClassGeneric, "rename_from", op.from)
	tx.Notify(store.ClassGeneric, "rename_to", op.to)
}

// sameDB is used in a copyOp to refer to the selected database.
const sameDB = -1

type copyOp struct {
	from, to []byte
	db       int64 // destination database, or sameDB
	replace  bool
}

func parseCopy(args [][]byte) (copyOp, error) {
	op := copyOp{from: args[1], to: args[2], db: sameDB}
	for i := 3; i < len(args); i++ {
		switch {
		case is(args[i], "replace"):
			op.replace = true
		case is(args[i], "db") && i+1 < len(args):
			i++
			db, err := parseDB(args[i])
			if err != nil {
				return copyOp{}, err
			}
			op.db = db
		default:
			return copyOp{}, resp.ErrSyntax
		}
	}
	return op, nil
}

// parseDB parses a database index. The caller must check the upper bound.
func parseDB(text []byte) (int64, error) {
	n, ok := decimal.Parse(text)
	switch {
	case !ok:
		return 0, resp.ErrNotInteger
	case n > math.MaxInt32 || n < math.MinInt32:
		return 0, resp.ErrIntRange
	case n < 0:
		return 0, resp.ErrDBIndex
	}
	return n, nil
}

func copyKey(tx *store.Tx, op copyOp) resp.Value {
	srcDB := tx.DB()
	dstDB := srcDB
	if op.db != sameDB {
		if op.db >= int64(tx.Databases()) {
			return resp.Err(resp.ErrDBIndex)
		}
		dstDB = int(op.db)
	}
	if srcDB == dstDB && string(op.from) == string(op.to) {
		return resp.Err(resp.ErrSameObject)
	}
	e := tx.Find(op.from)
	if e == nil {
		return resp.Zero
	}
	value, expireTime := e.Value(), e.ExpireTime()
	tx.Select(dstDB)
	defer tx.Select(srcDB)
	if !op.replace && tx.Find(op.to) != nil {
		return resp.Zero
	}
	tx.Set(op.to, value, expireTime)
	tx.Notify(store.ClassGeneric, "copy_to", op.to)
	return resp.One
}

type moveOp struct {
	key []byte
	db  int64
}

func parseMove(args [][]byte) (moveOp, error) {
	db, err := parseDB(args[2])
	return moveOp{key: args[1], db: db}, err
}

func move(tx *store.Tx, op moveOp) resp.Value {
	srcDB, dstDB := tx.DB(), int(op.db)
	switch {
	case dstDB >= tx.Databases():
		return resp.Err(resp.ErrDBIndex)
	case dstDB == srcDB:
		return resp.Err(resp.ErrSameObject)
	}
	e := tx.Find(op.key)
	if e == nil {
		return resp.Zero
	}
	tx.Select(dstDB)
	defer tx.Select(srcDB)
	if tx.Find(op.key) != nil {
		return resp.Zero
	}
	tx.Select(srcDB)
	tx.Move(e, dstDB, op.key)
	tx.Notify(store.ClassGeneric, "move_from", op.key)
	tx.Select(dstDB)
	tx.Notify(store.ClassGeneric, "move_to", op.key)
	return resp.One
}
