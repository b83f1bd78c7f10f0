package node

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// CONFIG SET and SENTINEL CONFIG SET change the advertised addresses on all nodes without a
// restart. Subscribers receive an event for each master name.
func TestAdvertisedAddressesChangeAtRunTime(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "master-name", "mymaster,sessions")
	master := waitMaster(t, all...)
	watcher := others(all, master)[0]
	events := testkit.MustDial(t, watcher.sentinel())
	events.MustDo(t, "SUBSCRIBE", "+switch-master")
	master.dial().MustDo(t, "CONFIG", "SET", "replica-announce-ip", "192.0.2.7", "replica-announce-port", "7000")
	sentinel := testkit.MustDial(t, master.sentinel())
	sentinel.MustDo(t, "SENTINEL", "CONFIG", "SET", "announce-ip", "sentinel.example", "announce-port", "7001")
	for _, name := range []string{"mymaster", "sessions"} {
		moved, err := events.ReadWithin(soon)
		if want := name + " 127.0.0.1 " + itoa(master.cfg.Port) + " 192.0.2.7 7000"; err != nil || string(moved.Elems[2].Text) != want {
			t.Errorf("published %v, %v, want %s", moved, err, want)
		}
	}
	testkit.Eventually(t, soon, "the Sentinel port and the log have the new addresses", func() error {
		r, err := doAt(watcher.sentinel(), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "sessions")
		if err != nil {
			return err
		}
		list, err := doAt(watcher.sentinel(), "SENTINEL", "SENTINELS", "mymaster")
		if err != nil {
			return err
		}
		recorded := watcher.node.members.Committed()[master.cfg.NodeID]
		return errors.Join(
			testkit.Check(slices.Equal(r.Strings(), []string{"192.0.2.7", "7000"}), "the master is at %v", r),
			testkit.Check(strings.Contains(list.String(), `"sentinel.example" $"port" $"7001"`), "the Sentinels are %v", list),
			testkit.Check(recorded.SentinelHost == "sentinel.example" && recorded.DataPort == 7000, "the log has %+v", recorded),
		)
	})
	if r, err := sentinel.Do("SENTINEL", "CONFIG", "SET", "announce-ip", "not a host"); err == nil && r.Type != '-' {
		t.Errorf("%v", r)
	}
	if got := sentinel.MustDo(t, "SENTINEL", "CONFIG", "GET", "announce-ip").Strings(); !slices.Equal(got, []string{"announce-ip", "sentinel.example"}) {
		t.Errorf("announce-ip = %q", got)
	}
}

// SENTINEL SET changes the options for a single master name on this node and publishes an event.
func TestSentinelSet(t *testing.T) {
	t.Parallel()
	m := single(t, "master-name", "a b")
	s, events := testkit.MustDial(t, m.sentinel()), testkit.MustDial(t, m.sentinel())
	events.MustDo(t, "SUBSCRIBE", "+set")
	s.MustDo(t, "SENTINEL", "SET", "b", "down-after-milliseconds", "5000", "quorum", "2")
	if event, err := events.ReadWithin(soon); err != nil || string(event.Elems[2].Text) != "master b 127.0.0.1 "+itoa(m.cfg.Port)+" down-after-milliseconds 5000" {
		t.Errorf("published %v, %v", event, err)
	}
	masters := s.MustDo(t, "SENTINEL", "MASTERS").Elems
	for i, want := range [][2]string{{"500", "1"}, {"5000", "2"}} {
		got := masters[i].Map()
		if string(got["down-after-milliseconds"].Text) != want[0] || string(got["quorum"].Text) != want[1] {
			t.Errorf("master %d: got %v", i, masters[i])
		}
	}
}
