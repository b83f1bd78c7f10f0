package redisfiles

import (
	"hash/maphash"

	"github.com/holdfast/holdfast/internal/command"
)

// changes is the set of keys, in any database, that commands may have modified.
type changes struct {
	table *command.Table
	seed  maphash.Seed
	names map[uint64]struct{} // key hashes; a collision merely causes an extra key to be loaded
	all   *bool               // set if a command may have modified any key
}

func newChanges(table *command.Table) changes {
	return changes{table: table, seed: maphash.MakeSeed(), names: map[uint64]struct{}{}, all: new(bool)}
}

func (c changes) has(key []byte) bool {
	_, named := c.names[maphash.Bytes(c.seed, key)]
	return named || *c.all
}

func (c changes) add(key []byte) { c.names[maphash.Bytes(c.seed, key)] = struct{}{} }

// record adds the keys that a command may modify.
func (c changes) record(args [][]byte) error {
	for _, args := range command.RewriteNewer(args) {
		spec, err := c.table.Lookup(args)
		switch {
		case err != nil:
			if len(args) > 1 { // see handleUnsupported
				c.add(args[1])
			}
		case spec.NamesAllKeys(args):
			for _, at := range spec.KeysOf(nil, args) {
				c.add(args[at.Pos])
			}
		case spec.Do.Logged() && spec.Group != "pubsub" && (spec.HasKeys() || spec.Group != "scripting"):
			*c.all = true // for example, FLUSHALL or a script
		}
	}
	return nil
}
