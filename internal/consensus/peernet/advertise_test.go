package peernet

import (
	"net"
	"testing"
)

// A learned address is kept as long as it is still assigned to this machine, unless it is a
// loopback address.
func TestLearnedAddressIsStable(t *testing.T) {
	for _, tt := range []struct {
		last, seen string
		want       bool
	}{
		{"127.0.0.1:7", "127.0.0.1", true},
		{"127.0.0.1:7", "192.0.2.7", false},
		{"192.0.2.7:7", "127.0.0.1", false}, // reserved for documentation, so never local
		{"name:7", "127.0.0.1", false},
	} {
		if got := keepAddr(tt.last, net.ParseIP(tt.seen)); got != tt.want {
			t.Errorf("%s, then %s: %v", tt.last, tt.seen, got)
		}
	}
}
