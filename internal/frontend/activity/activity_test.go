package activity

import (
	"math"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Rates are averaged over recent ticks and stay non-negative after a counter reset.
func TestRates(t *testing.T) {
	var n Registry
	if c, _, _ := n.Rates(); c != 0 {
		t.Errorf("got rate %v before the first sample", c)
	}
	for tick := range int64(100) {
		n.Count.Commands.Add(7)
		n.Count.NetIn.Add(100)
		n.Sample(tick, 200*tick)
	}
	perSecond := func(perTick float64) float64 { return perTick * float64(time.Second/clientconn.TickPeriod) }
	c, in, out := n.Rates()
	for _, pair := range [][2]float64{{c, perSecond(7)}, {in, perSecond(100)}, {out, perSecond(200)}} {
		if math.Abs(pair[0]-pair[1]) > 1e-6 {
			t.Errorf("rate %v, want %v", pair[0], pair[1])
		}
	}
	n.Reset()
	n.Sample(100, 0)
	if c, in, out := n.Rates(); c < 0 || in < 0 || out < 0 {
		t.Errorf("negative rates %v %v %v", c, in, out)
	}
}

// Errors are counted by code, but clients cannot create an unlimited number of codes.
func TestErrorCodesAreBounded(t *testing.T) {
	var n Registry
	n.CountError("ERR a")
	n.CountError("ERR b")
	n.CountError("WRONGTYPE c")
	for i := range 10 * maxErrorCodes {
		n.CountError(resp.Error("CODE" + string([]byte{'A' + byte(i/26), 'A' + byte(i%26)}) + " x"))
	}
	list := n.Errors()
	if len(list) != maxErrorCodes || n.Stats().Errors != 3+10*maxErrorCodes {
		t.Errorf("%d codes, %d errors", len(list), n.Stats().Errors)
	}
	if list["ERR"] != 2 || list["WRONGTYPE"] != 1 {
		t.Errorf("%+v", list)
	}
}
