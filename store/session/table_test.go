package session_test

import (
	"bytes"
	"io"
	"reflect"
	"testing"

	"github.com/holdfast/holdfast/store/session"
)

// churn returns a table in which n sessions have ended, one per millisecond.
func churn(n int) *session.Table {
	table := &session.Table{Policy: &session.Policy{Tombstone: 3600}}
	var log session.Log
	for i := range n {
		s := session.Session{Key: session.Key{ID: session.ID(i)}}
		table.Begin(&log, &s)
		table.End(&log, &s, session.Deleted)
		table.AddTombstone(&log, session.TombstoneID(s.ID), s.Owner, session.Deleted, int64(i))
		log.Reset()
	}
	return table
}

func encode(table *session.Table) (encoded []byte) {
	table.Encode(func(b []byte) { encoded = append(encoded, b...) })
	return encoded
}

// Any input that Decode accepts is the encoding of the resulting table.
func FuzzDecodeTable(f *testing.F) {
	f.Add(encode(churn(100)))
	f.Fuzz(func(t *testing.T, input []byte) {
		table, r := churn(0), bytes.NewReader(input)
		err := table.Decode(func(n int) ([]byte, error) {
			b := make([]byte, n)
			_, err := io.ReadFull(r, b)
			return b, err
		})
		if err == nil && (!bytes.HasPrefix(input, encode(table)) || table.Digest() != table.Recompute()) {
			t.Error("the decoded table differs from its input")
		}
	})
}

// A policy that DecodePolicy accepts survives a round trip.
func FuzzDecodePolicy(f *testing.F) {
	f.Add("\x03\x06prefix\x02s:\x05owner\x07@json/u\x09tombstone\x010\x06maxage\x019")
	f.Fuzz(func(t *testing.T, contents string) {
		if p, err := session.DecodePolicy("web", contents); err == nil {
			if again, err := session.DecodePolicy("web", p.Encode()); err != nil || !reflect.DeepEqual(again, p) {
				t.Errorf("got %+v, %v; want %+v", again, err, p)
			}
		}
	})
}
