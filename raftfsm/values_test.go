package raftfsm_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// putValues stores an n-element value of each type in database 0. If until is nonzero, the list
// expires at that time, and every fifth hash field expires then or shortly afterward.
func putValues(s *store.Store, n int, until int64) {
	s.Update(0, 0, func(tx *store.Tx) {
		tx.Begin(0)
		h, l, set, z := tx.Hash(nil), tx.List(nil), tx.Reader.Set(nil), tx.SortedSet(nil)
		for i := range n {
			name := fmt.Append(nil, i, "\x00\r\n")
			f := collection.Field{Name: name, Value: bytes.Repeat([]byte{byte(i)}, i%300)}
			if until != 0 && i%5 == 0 {
				f.ExpireTime = until + int64(i%50)
			}
			h.Set(f)
			l.Insert(i/2, name)
			set.Add(name)
			z.Set(collection.Member{Name: name, Score: float64(i%7) / 3})
		}
		for t, b := range map[store.Type]collection.Body{
			store.TypeHash: h.Body(), store.TypeList: l.Body(), store.TypeSet: set.Body(), store.TypeSortedSet: z.Body(),
		} {
			key, expireTime := fmt.Append(nil, t, ":", n), int64(0)
			if t == store.TypeList {
				expireTime = until
			}
			tx.Set(key, store.CollectionValue(t, b), expireTime)
		}
	})
}

// Snapshots preserve values of all types and sizes, including hash field TTLs (P6).
func TestSnapshotsHoldValuesOfAllTypes(t *testing.T) {
	r := newMaster(t)
	until := r.fsm.Now() + 10_000
	for _, n := range []int{1, 2, 64, 65, 400, 512, 1000} {
		putValues(r.store, n, until)
	}
	encoded := r.snapshot()
	twin := newFSM(t)
	if err := twin.restore(encoded); err != nil {
		t.Fatal(err)
	}
	if twin.fsm.Digest() != r.fsm.Digest() || !bytes.Equal(twin.snapshot(), encoded) {
		t.Fatal("the restored state differs")
	}
	expire := func(s *store.Store, now int64) string {
		expired := s.Expired(nil, now, 1000)
		s.Update(now, 1, func(tx *store.Tx) {
			for _, v := range expired {
				tx.Expire(v)
			}
		})
		return fmt.Sprintf("%d expired keys, digest %x", len(expired), s.Digest())
	}
	for _, now := range []int64{until - 1, until, until + 20, until + 50} {
		if got, want := expire(twin.store, now), expire(r.store, now); got != want {
			t.Errorf("at %d: %s, want %s", now-until, got, want)
		}
	}
}

func TestRealRedisLoadsValuesOfAllTypes(t *testing.T) {
	r := newMaster(t)
	for _, n := range []int{1, 300} {
		putValues(r.store, n, 0)
	}
	var aof bytes.Buffer
	if err := raftfsm.Export(&aof, bytes.NewReader(r.snapshot())); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "export.aof"), aof.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	ask := startRedis(t, dir)
	for command, want := range map[string]string{
		"DBSIZE": "8", "HLEN hash:300": "300", "LLEN list:300": "300", "SCARD set:1": "1", "ZCARD zset:300": "300",
		"HGET hash:300 65\x00\r\n": strings.Repeat("A", 65), "LINDEX list:300 0": "1\x00\r\n", "SISMEMBER set:300 299\x00\r\n": "1",
		"ZSCORE zset:300 3\x00\r\n": "1", "ZRANK zset:300 0\x00\r\n": "0", "PTTL list:1": "-1",
	} {
		if got := ask(strings.Split(command, " ")...); got != want {
			t.Errorf("%q: got %q, want %q", command, got, want)
		}
	}
}
