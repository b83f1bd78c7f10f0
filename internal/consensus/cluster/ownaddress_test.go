package cluster

import (
	"net"
	"testing"
)

// An address that was learned from a connection stays while this machine has it. Loopback gives way.
func TestLearnedAddressStays(t *testing.T) {
	for _, tt := range []struct {
		last, seen string
		want       bool
	}{
		{"127.0.0.1:7", "127.0.0.1", true},
		{"127.0.0.1:7", "192.0.2.7", false},
		{"192.0.2.7:7", "127.0.0.1", false}, // no machine has it
		{"name:7", "127.0.0.1", false},
	} {
		if got := keeps(tt.last, net.ParseIP(tt.seen)); got != tt.want {
			t.Errorf("%s, then %s: %v", tt.last, tt.seen, got)
		}
	}
}
