package node

import (
	"fmt"
	"net"
	"testing"

	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/testkit"
)

// Another cluster can replicate from a node as it would from Redis. It also receives hash field
// expire times and can tell from INFO when it has caught up.
func TestClusterReplicatesFromNode(t *testing.T) {
	t.Parallel()
	m := single(t)
	client := m.dial()
	client.MustDo(t, "HSET", "h", "f", "v")
	client.MustDo(t, "HPEXPIREAT", "h", "4000000000000", "FIELDS", "1", "f")
	s := respclient.Server{Addr: testkit.Loopback(m.cfg.Port), Dial: (&net.Dialer{}).DialContext}
	replica, err := s.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	link, err := psyncclient.Follow(t.Context(), replica, psyncclient.Position{}, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer link.Close()
	copied := ""
	err = link.Copy(1<<20, func(r *rdb.Record) error {
		if r.Tombstones != nil {
			return nil
		}
		return r.Commands(1<<20, func(args [][]byte) error {
			copied += fmt.Sprintf("%s %s %d", args[0], args[1], len(rdbExpireTimes(t, r)))
			return nil
		})
	})
	if err != nil || copied != "RESTORE h 1" {
		t.Fatalf("got %s (%v)", copied, err)
	}
	client.MustDo(t, "EVAL", "redis.call('SET', 'a', 1) redis.call('HPEXPIREAT', 'h', '4000000000001', 'FIELDS', '1', 'f')", "0")
	var effects string
	for effects == "" {
		steps, err := link.Next()
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range steps {
			effects += fmt.Sprintf("%d:", len(step.Effects))
			for _, e := range step.Effects {
				effects += fmt.Sprintf(" %s", e.Args)
			}
		}
	}
	if want := "2: [SET a 1] [HPEXPIREAT h 4000000000001 FIELDS 1 f]"; effects != want {
		t.Errorf("got %s, want %s", effects, want)
	}
	conn, err := s.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if end, err := psyncclient.End(t.Context(), conn); err != nil || end.History != link.Position().History || end.Offset != link.Position().Offset {
		t.Errorf("the stream ends at %+v (%v), and the follower is at %+v", end, err, link.Position())
	}
}

func rdbExpireTimes(t *testing.T, r *rdb.Record) (list []int64) {
	t.Helper()
	in, err := rdb.NewReader(r.Payload, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	for e := range in.Elements() {
		if e.ExpireTime != 0 {
			list = append(list, e.ExpireTime)
		}
	}
	return list
}
