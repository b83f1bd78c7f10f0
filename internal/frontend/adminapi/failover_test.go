package adminapi_test

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// FAILOVER passes only well-formed requests to the node.
func TestFailoverCommand(t *testing.T) {
	var requests []adminapi.FailoverRequest
	var result error
	p := newConn(t, adminapi.Config{
		Failover: func(f adminapi.FailoverRequest) error {
			requests = append(requests, f)
			return result
		},
	})
	p.want("FAILOVER", "OK")
	p.want("FAILOVER TO h 7 TIMEOUT 1500", "OK")
	p.want("failover timeout 20 force to h 7", "OK")
	p.want("FAILOVER ABORT", "OK")
	want := []adminapi.FailoverRequest{
		{}, {Host: "h", Port: 7, Timeout: 1500 * time.Millisecond}, {Host: "h", Port: 7, Timeout: 20 * time.Millisecond}, {Abort: true},
	}
	for i := range want {
		if i >= len(requests) || requests[i] != want[i] {
			t.Errorf("got requests %+v, want %+v", requests, want)
			break
		}
	}
	for _, line := range []string{"FAILOVER FORCE", "FAILOVER TO h 7 FORCE", "FAILOVER TIMEOUT 5 FORCE"} {
		p.want(line, "!"+string(resp.ErrFailoverForce))
	}
	result = resp.ErrFailoverBusy
	p.want("FAILOVER", "!"+string(resp.ErrFailoverBusy))
	if len(requests) != 5 {
		t.Errorf("got %d requests, want 5", len(requests))
	}
}
