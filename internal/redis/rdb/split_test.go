package rdb_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/rdb"
)

// elementsByKey reads a stream and checks that the parts of each key are flagged correctly.
func elementsByKey(t *testing.T, s *rdb.Stream) (elements map[string]string, parts int) {
	t.Helper()
	list, err := records(s)
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	elements = map[string]string{}
	more := false
	for _, r := range list {
		key := fmt.Sprint(r.DB, string(r.Key), r.ExpireTime)
		if _, seen := elements[key]; r.Continued != more || r.Continued != seen {
			t.Errorf("key %s has Continued set to %v", r.Key, r.Continued)
		}
		more = r.More
		in, err := rdb.NewReader(r.Payload, sizeLimit)
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		for e := range in.Elements() {
			fmt.Fprintln(&text, string(e.Name), string(e.Value), e.Score, e.ExpireTime)
		}
		if err := errors.Join(in.Err(), rdb.Check(r.Payload)); err != nil {
			t.Errorf("key %s: %v", r.Key, err)
		}
		elements[key] += text.String()
	}
	return elements, len(list)
}

// For every encoding, the parts of a collection add up to the whole collection.
func TestSplitPreservesElements(t *testing.T) {
	want, keys := elementsByKey(t, stream(file(t)))
	s := stream(file(t))
	s.Split(1)
	if got, parts := elementsByKey(t, s); !maps.Equal(got, want) || parts <= keys {
		t.Errorf("%d keys in %d parts; equal elements: %v", keys, parts, maps.Equal(got, want))
	}
}

// An oversized element makes the rest of its collection unsupported, but not the following keys.
func TestSplitSkipsRestOfOversizedCollection(t *testing.T) {
	var b strings.Builder
	f := rdb.NewFile(&b, false, false)
	f.Key([]byte("list"), 0, rdb.List, 4, 0)
	for _, size := range []int{1, sizeLimit + 1, 1, 1} {
		f.Add(&rdb.Element{Name: make([]byte, size)})
	}
	f.Key([]byte("next"), 0, rdb.String, 1, 0)
	f.Add(&rdb.Element{Name: []byte("v")})
	if err := f.Finish(); err != nil {
		t.Fatal(err)
	}
	s := stream([]byte(b.String()))
	s.Split(1)
	list, err := records(s)
	if !errors.Is(err, io.EOF) || len(list) != 3 || list[1].Unsupported == "" || list[1].More || string(list[2].Key) != "next" {
		t.Errorf("got %+v (%v)", list, err)
	}
}
