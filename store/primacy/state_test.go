package primacy_test

import (
	"math"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store/primacy"
)

var sampleStates = []primacy.State{
	{},
	{Phase: primacy.Fenced, HoldsEpoch: true, Reason: "an operator fenced it"},
	{Phase: primacy.Following, Confirmed: true, Peer: primacy.Peer{Kind: primacy.Holdfast, ID: "c1"}},
	{Forced: true, Since: -1, Reason: strings.Repeat("x", primacy.MaxBytes)},
	{
		Version: math.MaxUint64, Since: 1_700_000_000_000, Phase: primacy.Primary, Epoch: 300,
		Unreplicated: true, Resuming: true, Mark: "history:42", Reason: "reason",
		Peer: primacy.Peer{
			Kind: primacy.RedisCluster, Limits: primacy.NoFence | primacy.NoRollback, ID: "mymaster",
			Addr: "a:6379", Nodes: primacy.ListOf("a:26379", "b:26379"), Servers: primacy.ListOf("a:6379=0"),
		},
	},
}

func TestStateRoundTrip(t *testing.T) {
	for i, want := range sampleStates {
		if got, err := primacy.Parse(want.Encode()); err != nil || got == nil || *got != want {
			t.Errorf("state %d: got %+v, %v, want %+v", i, got, err, want)
		}
	}
	if got, err := primacy.Parse((*primacy.State)(nil).Encode()); got != nil || err != nil {
		t.Errorf("nil state: got %+v, %v", got, err)
	}
}

// The encoding is part of the log and snapshot formats.
func TestEncodingIsStable(t *testing.T) {
	s := primacy.State{
		Version: 1, Since: 2, Epoch: 3, Phase: primacy.Primary, HoldsEpoch: true, Forced: true, Mark: "m", Reason: "r",
		Peer: primacy.Peer{Kind: primacy.Redis, Limits: primacy.NoRollback, ID: "i", Addr: "a", Nodes: "n", Servers: "s"},
	}
	if got, want := s.Encode(), "O\x04\x05\x02\x04\x01\x02\x03\x01m\x01r\x01i\x01a\x01n\x01s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestParseRejectsMalformedRecords(t *testing.T) {
	valid := sampleStates[len(sampleStates)-1].Encode()
	records := map[string]string{
		"unknown format": "X" + valid[1:],
		"unknown phase":  (&primacy.State{Phase: primacy.Fenced + 1}).Encode(),
		"unknown flag":   valid[:2] + "\x20" + valid[3:],
		"unknown kind":   (&primacy.State{Peer: primacy.Peer{Kind: primacy.RedisCluster + 1}}).Encode(),
		"trailing byte":  valid + "\x00",
		"too long":       (&primacy.State{Mark: "m", Reason: strings.Repeat("x", primacy.MaxBytes)}).Encode(),
	}
	for name, record := range records {
		if _, err := primacy.Parse(record); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	for n := 1; n < len(valid); n++ {
		if _, err := primacy.Parse(valid[:n]); err == nil {
			t.Errorf("accepted the first %d of %d bytes", n, len(valid))
		}
	}
}

// Any record that parses has a valid phase, and encodes to the same bytes again.
func FuzzParse(f *testing.F) {
	for _, s := range sampleStates {
		f.Add(s.Encode())
	}
	f.Fuzz(func(t *testing.T, record string) {
		s, err := primacy.Parse(record)
		if err == nil && (s.Encode() != record || s != nil && s.Phase.String() == "") {
			t.Errorf("%q became %+v", record, s)
		}
	})
}
