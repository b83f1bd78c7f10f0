package raftfsm

import (
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/store/session"
)

// writeTables writes the table of each session policy. The block is omitted if there are none.
func writeTables(b *blockWriter, tables []session.Table) {
	b.begin(blockTables)
	for i := range tables {
		tables[i].Encode(b.write)
	}
}

// readTables lets visit decode the session tables, or skips them if visit is nil.
func (b *blockReader) readTables(visit func(take func(n int) ([]byte, error)) error) error {
	ok, err := b.more(blockTables)
	for ; ok && visit == nil; ok, err = b.more(blockTables) {
		b.rest = nil
	}
	if ok {
		err = visit(b.take)
	}
	if errors.Is(err, session.ErrMalformed) {
		return fmt.Errorf("%w: %w", ErrBadSnapshot, err)
	}
	return err
}
