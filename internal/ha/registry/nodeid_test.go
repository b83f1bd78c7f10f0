package registry

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
)

// A node finds its entry in peers by address or name, and reports every ambiguity or conflict. With
// a stored ID, it never queries DNS.
func TestNodeFindsItsIDInPeers(t *testing.T) {
	const byAddress = "peers a=10.0.0.1:16379,b=10.0.0.2:16379"
	const loopback = "peers a=127.0.0.1:16379,b=127.0.0.2:16379,c=127.0.0.1:16380"
	for _, tc := range []struct{ directives, stored, want, wantErr string }{
		{directives: byAddress, want: "b"},
		{directives: "peers a=[2001:db8::1]:16379,b=[2001:DB8:0::2]:16379", want: "b"},
		{directives: "peers a=web-20.example:16379,b=WEB-2.example:16379", want: "b"},
		{directives: "peers a=unknown.example:16379,b=alias.example:16379", want: "b"},
		{directives: "peers web-1=192.0.2.1:16379,web-2=192.0.2.2:16379", want: "web-2"},
		{directives: "peers web-2=10.0.0.1:16379,b=10.0.0.2:16379", want: "b"},
		{directives: byAddress + ";raft-announce 10.0.0.1:16379", want: "a"},
		{directives: byAddress + ";bind -10.0.0.1 -10.0.0.2", want: "b"},
		{directives: loopback + ";bind 127.0.0.2", want: "b"},
		{directives: loopback + ";port 6380", want: "c"},
		{directives: loopback, wantErr: "several entries match this node (a, b); set node-id"},
		{directives: byAddress + ";raft-port 7000", wantErr: "raft-port 7000); correct the list, or set node-id to one of a, b"},
		{directives: "peers a=10.0.0.8:16379,b=unknown.example:16379", wantErr: "no entry matches"},

		{directives: byAddress, stored: "b", want: "b"},
		{directives: loopback, stored: "b", want: "b"},
		{directives: "peers a=unknown.example:16379,b=alias.example:16379", stored: "a", want: "a"},
		{directives: byAddress, stored: "a", wantErr: "listed as b, but the data directory ./data belongs to node a"},
		{directives: byAddress, stored: "n1", wantErr: "belongs to node n1, but the list has only a, b"},
	} {
		c, err := config.Load(config.Sources{Lines: strings.Split(tc.directives, ";")})
		if err != nil {
			t.Fatal(err)
		}
		own := []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("2001:db8::2")}
		m := machine{name: "web-2", addrs: own, lookup: func(host string) []netip.Addr {
			if tc.stored != "" {
				t.Errorf("%s: looked up %s despite the stored ID", tc.directives, host)
			}
			return map[string][]netip.Addr{"alias.example": {netip.MustParseAddr("::ffff:10.0.0.2")}}[host]
		}}
		got, err := m.findNodeID(c, tc.stored)
		if tc.wantErr == "" && (err != nil || got != tc.want) || tc.wantErr != "" && (err == nil || !strings.Contains(err.Error(), tc.wantErr)) {
			t.Errorf("%s, stored ID %q: got %q, %v; want %s%s", tc.directives, tc.stored, got, err, tc.want, tc.wantErr)
		}
	}
}
