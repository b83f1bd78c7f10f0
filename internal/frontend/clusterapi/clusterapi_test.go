package clusterapi

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/slotmap"
)

// a, b and c are node IDs.
var a, b, c = strings.Repeat("a", 40), strings.Repeat("b", 40), strings.Repeat("c", 40)

// threeNodes returns a three-node cluster as seen by the second node. The first node is the master,
// and the third is down.
func threeNodes() View {
	return View{Self: b, Endpoint: config.EndpointIP, At: 5000, Shard: Shard{Master: a, Epoch: 7, Slots: slotmap.All(), Nodes: []Node{
		{Node: slotmap.Node{ID: a, Host: "10.0.0.1", Port: 7000, TLSPort: 7001, BusPort: 17000}, Live: Live{Seen: 4990, Offset: 90}},
		{Node: slotmap.Node{ID: b, Host: "10.0.0.2", Port: 7000, BusPort: 17000}, Live: Live{Offset: 91}},
		{Node: slotmap.Node{ID: c, Host: "10.0.0.3", TLSPort: 7001, BusPort: 17000}, Down: true, Live: Live{Seen: 1000, Offset: 80}},
	}}}
}

// text renders a reply as RESP2 on one line.
func text(v resp.Value) string {
	return strings.Join(strings.Fields(string(v.Append(nil, 2))), " ")
}

// TLS clients are given TLS ports. A failed replica appears in NODES and SHARDS, but not in SLOTS,
// which has no health field.
func TestRepliesShowReachableAddresses(t *testing.T) {
	top := Renew(nil, threeNodes())
	if got := top.MasterAddr(false) + " " + top.MasterAddr(true); got != "10.0.0.1:7000 10.0.0.1:7001" {
		t.Errorf("unexpected master address %s", got)
	}
	for tls, want := range map[bool]string{
		false: a + " 10.0.0.1:7000@17000 master - 0 4990 7 connected 0-16383\n" +
			b + " 10.0.0.2:7000@17000 myself,slave " + a + " 0 0 7 connected\n" +
			c + " 10.0.0.3:7001@17000 slave,fail " + a + " 1000 1000 7 disconnected\n",
		true: a + " 10.0.0.1:7001@17000 master - 0 4990 7 connected 0-16383\n" +
			b + " 10.0.0.2:7000@17000 myself,slave " + a + " 0 0 7 connected\n" +
			c + " 10.0.0.3:7001@17000 slave,fail " + a + " 1000 1000 7 disconnected\n",
	} {
		if got := string(top.of(tls).nodes.Bytes()); got != want {
			t.Errorf("TLS %t: got\n%swant\n%s", tls, got, want)
		}
		if slots := text(top.of(tls).slots); !strings.Contains(slots, b) || strings.Contains(slots, c) {
			t.Errorf("TLS %t: CLUSTER SLOTS returned %s", tls, slots)
		}
	}
	if shards := text(top.plain.shards); !strings.Contains(shards, "fail") || strings.Count(shards, "online") != 2 {
		t.Errorf("CLUSTER SHARDS returned %s", shards)
	}
}

// Replies are rebuilt only when the topology changes or its statistics are a second old.
func TestRepliesAreCached(t *testing.T) {
	first := Renew(nil, threeNodes())
	later := threeNodes()
	later.At += maxAge - 1
	later.Nodes[0].Offset = 95
	if Renew(first, later) != first {
		t.Error("replies were rebuilt without a change")
	}
	for name, change := range map[string]func(v *View){
		"a new master":     func(v *View) { v.Master = b },
		"no master":        func(v *View) { v.Master = "" },
		"a node is back":   func(v *View) { v.Nodes[2].Down = false },
		"another address":  func(v *View) { v.Nodes[1].Host = "10.0.0.9" },
		"a node left":      func(v *View) { v.Nodes = v.Nodes[:2] },
		"a second later":   func(v *View) { v.At = first.view.At + maxAge },
		"a clock set back": func(v *View) { v.At = first.view.At - 1 },
	} {
		v := threeNodes()
		if change(&v); Renew(first, v) == first {
			t.Errorf("%s: stale replies were reused", name)
		}
	}
}

// While the master is unknown, clients get CLUSTERDOWN instead of the old master's address.
func TestUnknownMasterIsClusterDown(t *testing.T) {
	v := threeNodes()
	v.Master = ""
	top := Renew(nil, v)
	for _, reply := range []resp.Value{top.plain.slots, top.tls.shards, top.plain.nodes} {
		if string(reply.Bytes()) != string(resp.ErrClusterDown) {
			t.Errorf("got %s", text(reply))
		}
	}
	info := string(api{fixed{top}}.info(nil, nil).Bytes())
	if top.MasterAddr(false) != "" || !strings.Contains(info, "cluster_state:fail\r\n") || !strings.Contains(info, "cluster_slots_ok:0\r\n") {
		t.Errorf("got master address %q and CLUSTER INFO\n%s", top.MasterAddr(false), info)
	}
}

func TestSlotsListsFailedShardsLast(t *testing.T) {
	v := threeNodes()
	v.Peers = []Shard{{Slots: slotmap.Range(0, 99), Nodes: v.Nodes[2:]}}
	v.Slots, v.Nodes = slotmap.Range(100, slotmap.Count-1), v.Nodes[:2]
	v.Peers[0].Fail(c)
	if got := text(Renew(nil, v).plain.slots); !strings.HasPrefix(got, "*2 *4 :100 :16383") {
		t.Errorf("CLUSTER SLOTS returned %s", got)
	}
}

type fixed struct{ top *Topology }

func (f fixed) Topology() *Topology { return f.top }
func (f fixed) ID() string          { return f.top.view.Self }

// cluster-preferred-endpoint-type selects the endpoint. Other known addresses follow the node ID.
func TestEndpoints(t *testing.T) {
	for endpoint, want := range map[string][2]string{
		config.EndpointIP:       {"10.0.0.1:7000", "$8 10.0.0.1 :7000 $40 " + a + " *2 $8 hostname $2 n1"},
		config.EndpointHostname: {"n1:7000", "$2 n1 :7000 $40 " + a + " *2 $2 ip $8 10.0.0.1"},
		config.EndpointUnknown:  {":7000", "$-1 :7000 $40 " + a + " *4 $2 ip $8 10.0.0.1 $8 hostname $2 n1"},
	} {
		v := threeNodes()
		v.Endpoint, v.Nodes[0].Hostname = endpoint, "n1"
		top := Renew(nil, v)
		if got := top.MasterAddr(false); got != want[0] {
			t.Errorf("%s: MOVED to %s, want %s", endpoint, got, want[0])
		}
		if slots := text(top.plain.slots); !strings.Contains(slots, want[1]) {
			t.Errorf("%s: CLUSTER SLOTS returned %s, want %s", endpoint, slots, want[1])
		}
	}
}

// A link's create-time is the time at which the peer last became reachable.
func TestLinksKeepTheirAge(t *testing.T) {
	v := threeNodes()
	first := Renew(nil, v)
	v = threeNodes()
	v.At += 10 * maxAge
	v.Nodes[2].Down = false
	second := Renew(first, v)
	var got []int64
	for _, n := range second.view.Nodes {
		got = append(got, n.since)
	}
	if want := []int64{5000, 5000, 15000}; !slices.Equal(got, want) {
		t.Errorf("got create times %v, want %v", got, want)
	}
	if links := text(api{fixed{second}}.links(nil, nil)); strings.Count(links, "direction") != 4 || strings.Contains(links, b) {
		t.Errorf("CLUSTER LINKS returned %s", links)
	}
}
