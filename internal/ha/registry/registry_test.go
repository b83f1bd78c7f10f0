package registry

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/store"
)

// The common level is known only if all voters are reachable and their records are in the log. It
// is the lowest level of any reachable node, including non-voters.
func TestCommonLevel(t *testing.T) {
	member := func(id string, level int) store.Member {
		return store.Member{ID: id, RunID: fmt.Sprintf("%040d", 1), Level: level}
	}
	const self, a, b, c = "self", "a", "b", "c"
	for name, x := range map[string]struct {
		sent, logged map[string]int
		away         string
		voters       []string
		want         int
	}{
		"alone":                        {nil, map[string]int{self: 3}, "", []string{self}, 3},
		"alone, not recorded":          {nil, nil, "", []string{self}, 0},
		"all support it":               {map[string]int{a: 3, b: 3}, map[string]int{self: 3, a: 3, b: 3}, "", []string{self, a, b}, 3},
		"one has a lower level":        {map[string]int{a: 3, b: 2}, map[string]int{self: 3, a: 3, b: 2}, "", []string{self, a, b}, 2},
		"one is unreachable":           {map[string]int{a: 3, b: 3}, map[string]int{self: 3, a: 3, b: 3}, a, []string{self, a, b}, 0},
		"one sent no record":           {map[string]int{a: 3}, map[string]int{self: 3, a: 3, b: 3}, "", []string{self, a, b}, 0},
		"not in the log yet":           {map[string]int{a: 3, b: 3}, map[string]int{self: 3, a: 3, b: 2}, "", []string{self, a, b}, 0},
		"a downgrade":                  {map[string]int{a: 3, b: 2}, map[string]int{self: 3, a: 3, b: 3}, "", []string{self, a, b}, 0},
		"non-voter with a lower level": {map[string]int{a: 3, b: 3, c: 1}, map[string]int{self: 3, a: 3, b: 3}, "", []string{self, a, b}, 1},
		"unreachable non-voter":        {map[string]int{a: 3, b: 3, c: 1}, map[string]int{self: 3, a: 3, b: 3}, c, []string{self, a, b}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			r := New(&Advertiser{self: member(self, 3)}, config.NewSettings(config.Default()), nil)
			sys := store.System{Members: map[string]store.Member{}}
			for id, level := range x.logged {
				sys.Members[id] = member(id, level)
			}
			r.SetSystem(&sys)
			v := raftnode.View{Self: self, Voters: slices.Clone(x.voters)}
			for _, id := range []string{a, b, c} {
				level, known := x.sent[id]
				p := raftnode.PeerView{ID: id, Contact: id != x.away}
				if known {
					p.Info = New(&Advertiser{self: member(id, level)}, r.settings, nil).Encode(nil, true)
				}
				v.Peers = append(v.Peers, p)
			}
			if got := r.CommonLevel(&v); got != x.want {
				t.Errorf("got %d, want %d", got, x.want)
			}
		})
	}
}

// A record is valid only if it is well formed and describes its sender.
func TestParseRecord(t *testing.T) {
	good := `{"ID":"n2","RunID":"` + strings.Repeat("a", 40) + `","DataHost":"h","DataPort":1,"Priority":7}`
	if r := parseRecord("n2", []byte(good)); !r.valid || r.entry.DataHost != "h" || r.entry.DataPort != 1 || r.attrs.Priority != 7 {
		t.Errorf("got %+v", r)
	}
	if r := parseRecord("n2", []byte(strings.Replace(good, "{", `{"later":{},`, 1))); !r.valid || r.attrs.Priority != 7 || r.entry.DataHost != "h" {
		t.Errorf("got %+v", r)
	}
	for _, text := range []string{"", "{", "null", "[]", `{"ID":"n2"}`, strings.Replace(good, "n2", "n3", 1), strings.Replace(good, "aaa", "a", 1)} {
		if r := parseRecord("n2", []byte(text)); r.valid {
			t.Errorf("%q was accepted as %+v", text, r)
		}
	}
}
