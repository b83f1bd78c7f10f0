package importer

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/primacy"
)

// An accepted message survives encoding, and results in a primacy state that can be stored.
func FuzzDecodeMessage(f *testing.F) {
	f.Add([]byte(`{"cluster":"b","peer":"a","epoch":1,"joining":true,"nodes":["h:1","[::1]:2"]}`))
	f.Add([]byte(`{"cluster":"b","peer":"a","epoch":7,"holds-epoch":true,"writable":true,"mark":"0a-7","age-ms":5,"nodes":["h:1"]}`))
	f.Add([]byte(`{"cluster":"b","peer":"a","epoch":18446744073709551615,"joining":true,"nodes":["h:1"]}`))
	f.Add([]byte(`{"cluster":"b","nodes":["h h:1"]}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, text []byte) {
		in, err := decodeMessage(text)
		if err != nil {
			return
		}
		encoded, _ := json.Marshal(in)
		if again, err := decodeMessage(encoded); err != nil || !reflect.DeepEqual(again, in) {
			t.Fatalf("%+v was decoded as %+v (%v)", in, again, err)
		}
		from := in.sender()
		if !slices.Equal(from.Nodes.Elements(), in.Nodes) {
			t.Fatalf("the nodes %q were recorded as %q", in.Nodes, from.Nodes)
		}
		s, _, err := primacy.Step(primacy.State{}, primacy.Heard{Claim: in.Claim, From: from, Self: "a"})
		if err != nil || s.Epoch > maxEpoch {
			t.Fatalf("the message led to %+v (%v)", s, err)
		}
		if _, err := primacy.Parse(s.Encode()); err != nil {
			t.Fatalf("%+v cannot be stored: %v", s, err)
		}
	})
}

type namedCluster struct{ Cluster }

func (namedCluster) ID() string { return "a" }

// P8: nodes in a lost data center only time out, so polling them in turn would delay a promotion.
func TestPeerNodesArePolledConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		m := &Importer{cfg: Config{
			Cluster: namedCluster{},
			Server:  func(addr string) *respclient.Server { return &respclient.Server{Addr: addr, Dial: hang} },
		}}
		start := time.Now()
		_, reach, err := (&exchanger{m: m}).findMaster(t.Context(), primacy.Peer{Addr: "h:1", Nodes: "h:1 h:2 h:3 h:4 h:5"})
		if took := time.Since(start); reach != primacy.Unreachable || !errors.Is(err, context.DeadlineExceeded) || took > 2*pollTimeout {
			t.Errorf("findMaster returned %v and %v after %v", reach, err, took)
		}
	})
}

// A peer whose nodes have all been replaced is found again through the messages that it sends. The
// last known master gets a second attempt, because it may be the peer's only node.
func TestPeerIsPolledAtItsNewAddresses(t *testing.T) {
	var dialed []string
	var mu sync.Mutex
	refuse := func(_ context.Context, _, addr string) (net.Conn, error) {
		mu.Lock()
		defer mu.Unlock()
		dialed = append(dialed, addr)
		return nil, net.ErrClosed
	}
	x := &exchanger{m: &Importer{cfg: Config{
		Cluster: namedCluster{}, Clock: clock.System{},
		Server: func(addr string) *respclient.Server { return &respclient.Server{Addr: addr, Dial: refuse} },
	}}}
	x.heard.Store(&message{Cluster: "b", Nodes: []string{"new:1"}, received: x.m.cfg.Clock.Boot()})
	x.poll(t.Context(), primacy.Peer{ID: "b", Addr: "old:1", Nodes: "old:1"})
	slices.Sort(dialed)
	if want := []string{"new:1", "old:1", "old:1"}; !slices.Equal(dialed, want) {
		t.Errorf("dialed %q, want %q", dialed, want)
	}
}

// Clusters on different machines cannot be paired while one of them advertises a loopback address.
func TestRemotePeersMustAdvertiseRoutableAddresses(t *testing.T) {
	const local, a, b = "127.0.0.1:6379", "10.0.0.1:6379", "b.example:6379"
	for _, tc := range []struct {
		reachedAt, primary, standby string
		ok                          bool
	}{
		{a, a, b, true},
		{local, local, "localhost:6380", true},
		{a, local, b, false},
		{a, a, "[::1]:6379", false},
	} {
		if err := checkAdvertised(tc.reachedAt, []string{tc.primary}, []string{tc.standby}); (err == nil) != tc.ok {
			t.Errorf("%+v: got %v", tc, err)
		}
	}
}
