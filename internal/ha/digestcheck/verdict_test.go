package digestcheck

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// at7 returns the digests that a node with intact memory has at index 7.
func at7(digest uint64) digests { return digests{index: 7, running: digest, computed: digest} }

// A node stops if and only if a majority of voters agree on a different digest. Any other mismatch
// only raises an alarm.
func TestVerdicts(t *testing.T) {
	three, five := []string{"a", "b", "c"}, []string{"a", "b", "c", "d", "e"}
	for name, c := range map[string]struct {
		own    digests
		others map[string]digests
		voters []string
		want   string
	}{
		"alone":                    {at7(1), nil, []string{"a"}, "majority"},
		"no responses":             {at7(1), nil, three, ""},
		"another index":            {at7(1), map[string]digests{"b": {index: 8, computed: 2}}, three, ""},
		"one agrees":               {at7(1), map[string]digests{"b": at7(1)}, three, "majority agree b"},
		"all agree":                {at7(1), map[string]digests{"b": at7(1), "c": at7(1)}, three, "majority agree b,c"},
		"a peer diverges":          {at7(1), map[string]digests{"b": at7(1), "c": at7(2)}, three, "majority agree b differ c"},
		"this node diverges":       {at7(1), map[string]digests{"b": at7(2), "c": at7(2)}, three, "outvoted differ b,c"},
		"three different digests":  {at7(1), map[string]digests{"b": at7(2), "c": at7(3)}, three, "differ b,c"},
		"two differ":               {at7(1), map[string]digests{"b": at7(2)}, three, "differ b"},
		"two voters differ":        {at7(1), map[string]digests{"b": at7(2)}, []string{"a", "b"}, "differ b"},
		"two of five differ":       {at7(1), map[string]digests{"b": at7(2), "c": at7(2)}, five, "differ b,c"},
		"three of five":            {at7(1), map[string]digests{"b": at7(2), "c": at7(2), "d": at7(2)}, five, "outvoted differ b,c,d"},
		"this node is not a voter": {at7(1), map[string]digests{"b": at7(2), "c": at7(2)}, []string{"b", "c", "d"}, "outvoted differ b,c"},
		"no voters yet":            {at7(1), map[string]digests{"b": at7(2)}, nil, "differ b"},
		"only a non-voter":         {at7(1), map[string]digests{"b": at7(1), "x": at7(2), "y": at7(2)}, three, "majority agree b differ x,y"},
		"running digest corrupt":   {digests{7, 9, 1}, map[string]digests{"b": at7(1)}, three, "majority agree b"},
	} {
		t.Run(name, func(t *testing.T) {
			v := judge("a", c.own, c.others, c.voters)
			var got []string
			if v.majority {
				got = append(got, "majority")
			}
			if v.outvoted {
				got = append(got, "outvoted")
			}
			if len(v.agree) > 0 {
				got = append(got, "agree "+strings.Join(v.agree, ","))
			}
			if len(v.differ) > 0 {
				got = append(got, "differ "+strings.Join(v.differ, ","))
			}
			if fmt.Sprint(strings.Join(got, " ")) != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// No combination of digests causes half or more of the voters to stop.
func TestOnlyAMinorityEverStops(t *testing.T) {
	for size := 1; size <= 5; size++ {
		var voters []string
		for i := range size {
			voters = append(voters, fmt.Sprint("n", i))
		}
		cases := 1
		for range size {
			cases *= 3
		}
		for c := range cases { // every assignment of three digests
			all := map[string]digests{}
			for i, rest := 0, c; i < size; i, rest = i+1, rest/3 {
				all[voters[i]] = at7(uint64(rest % 3))
			}
			stop := 0
			for _, id := range voters {
				if judge(id, all[id], all, voters).outvoted {
					stop++
				}
			}
			if 2*stop >= size {
				t.Fatalf("%d of %d stop with %v", stop, size, all)
			}
		}
	}
}

// The last few checkpoints are stored in order and without duplicates.
func TestRecentDigests(t *testing.T) {
	var r recent
	for _, index := range []uint64{5, 3, 9, 7, 3, 11, 13, 15, 17, 19, 1} {
		r = r.add(digests{index: index, computed: index * 2})
	}
	if len(r) != maxRecent || !slices.IsSortedFunc(r, func(a, b digests) int { return int(a.index) - int(b.index) }) {
		t.Errorf("got %v", r)
	}
	if d, ok := r.latest(); !ok || d.index != 19 {
		t.Errorf("latest = %v", d)
	}
	if d, ok := r.at(7); !ok || d.computed != 14 {
		t.Errorf("at(7) = %v", d)
	}
	if _, ok := r.at(4); ok {
		t.Error("found an index that was never added")
	}
}

// readDigests decodes what Checker.send writes. It rejects truncated, oversized and incompatible
// input.
func TestDigestExchange(t *testing.T) {
	a := New(Config{})
	for i := range uint64(20) {
		a.mu.own = a.mu.own.add(digests{i, i + 100, i + 200})
	}
	var sent bytes.Buffer
	if err := a.send(&sent); err != nil {
		t.Fatal(err)
	}
	whole := sent.Bytes()
	list, err := readDigests(bytes.NewReader(whole))
	if err != nil || !slices.Equal(list, a.mu.own) {
		t.Errorf("got %v, %v", list, err)
	}
	for n := range len(whole) {
		if _, err := readDigests(bytes.NewReader(whole[:n])); err == nil {
			t.Errorf("accepted %d of %d bytes", n, len(whole))
		}
	}
	for _, head := range [][]byte{{format + 1, 1}, {format, maxRecent + 1}, {0, 0}} {
		if _, err := readDigests(bytes.NewReader(append(head, make([]byte, 1000)...))); err == nil {
			t.Errorf("header % x was accepted", head)
		}
	}
}

// FuzzReadDigests checks that arbitrary input never causes a panic or yields too many digests.
func FuzzReadDigests(f *testing.F) {
	f.Add(binary.BigEndian.AppendUint64([]byte{format, 1}, 1))
	f.Fuzz(func(t *testing.T, data []byte) {
		if list, err := readDigests(bytes.NewReader(data)); err == nil && len(list) > maxRecent {
			t.Errorf("%d digests", len(list))
		}
	})
}
