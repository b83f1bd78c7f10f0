package importer

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/testkit"
)

// turns are two clusters that take over from each other, and what the sessions must be.
type turns struct {
	both   [2]*dataCentre
	holder int // has the sessions
	want   map[string]int64
	said   []string
}

// write changes some sessions.
func (p *turns) write(t *testing.T, r *rand.Rand) {
	t.Helper()
	app := p.both[p.holder].app
	for range r.IntN(40) {
		key := strconv.Itoa(r.IntN(50))
		if r.IntN(4) > 0 {
			p.want[key] = app.MustDo(t, "INCR", key).Int()
		} else {
			app.MustDo(t, "DEL", key)
			delete(p.want, key)
		}
	}
}

// has returns an error unless a cluster has the sessions as they must be.
func (p *turns) has(t *testing.T, d *dataCentre) error {
	t.Helper()
	got := map[string]int64{}
	for _, key := range d.app.MustDo(t, "KEYS", "*").Elems {
		n, _ := strconv.ParseInt(string(d.app.MustDo(t, "GET", string(key.Text)).Text), 10, 64)
		got[string(key.Text)] = n
	}
	return testkit.Check(maps.Equal(got, p.want), "it has %v, want %v, after\n%s", got, p.want, strings.Join(p.said, "\n"))
}

// step has an operator do something at the cluster that does not have the sessions.
func (p *turns) step(t *testing.T, r *rand.Rand) {
	t.Helper()
	next, now := p.both[1-p.holder], p.both[p.holder]
	if r.IntN(3) == 0 {
		go next.disconnect() // at any moment from now on
	}
	request, err := "stop", error(nil)
	switch r.IntN(5) {
	case 0, 1:
		request, err = "promote", next.Promote(t.Context(), adminapi.PromoteOptions{})
	case 2, 3:
		request, err = "start", next.Follow(t.Context(), []string{now.addr}, false)
	case 4:
		_, err = next.Stop(t.Context())
	}
	p.said = append(p.said, fmt.Sprintf("%s at %s: %v", request, next.addr, err))
	if request != "promote" || err != nil {
		return
	}
	now.refuses(t, next.addr)
	p.holder = 1 - p.holder
	if err := p.has(t, next); err != nil {
		t.Fatal(err)
	}
}

// P1, P8: whatever operators order, and whenever a connection ends: as long as nobody agrees to a
// loss, one of two clusters takes writes, and it has the acknowledged ones, each once. The other
// one can follow it.
func TestClustersTakeTurns(t *testing.T) {
	t.Parallel()
	steps := 60
	if testing.Short() {
		steps = 8
	}
	r := rand.New(rand.NewPCG(rand.Uint64(), 0)) // the moments differ anyway
	p := turns{both: [2]*dataCentre{neighbour(t), neighbour(t)}, want: map[string]int64{}}
	p.write(t, r)
	p.both[1].follow(t, p.both[0])
	for range steps {
		p.write(t, r)
		p.step(t, r)
	}
	p.write(t, r)
	last := p.both[1-p.holder]
	if !last.cfg.Store.Import().IsFollowing() {
		last.follow(t, p.both[p.holder])
	}
	testkit.Eventually(t, soon, "the standby has everything", func() error { return p.has(t, last) })
}
