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
	for visit == nil && b.more(blockTables) {
		b.rest = nil
	}
	if !b.more(blockTables) {
		return b.err
	}
	err := visit(func(n int) ([]byte, error) {
		p := b.take(n)
		return p, b.err
	})
	if errors.Is(err, session.ErrMalformed) {
		return fmt.Errorf("%w: %w", ErrBadSnapshot, err)
	}
	return err
}
