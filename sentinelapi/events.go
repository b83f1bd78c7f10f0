package sentinelapi

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// Message is an event to publish on the Sentinel port.
type Message struct{ Channel, Payload string }

// Diff returns, in order, the events for a change from prev to next. Pass the zero View as prev on
// the first call, and the most recent view after that. Publish the events only once the new master
// is serving and SENTINEL replies reflect the new view. Channels and payloads follow
// redis.io/docs/management/sentinel, section "Pub/Sub messages".
//
// A master change produces +switch-master, immediately followed by +slave for each replica,
// including the old master. If next.Recorded is set, the other failover events are included too.
// Some events are repeated on channels without the plus sign, which some clients subscribe to by
// mistake. Per-node events come last.
func Diff(prev, next View) []Message {
	was, is := prev.master(), next.master()
	if !next.MasterKnown || is == nil || was == nil {
		return nil
	}
	d := diff{prev: &prev, next: &next, moved: was.Data != is.Data}
	switch {
	case was.ID != is.ID && next.Recorded && next.Term > prev.Term:
		d.failover(was, is)
	case d.moved:
		d.switchMaster(was)
		d.plain("+switch-master")
	}
	d.departures()
	for i := range next.Nodes {
		d.node(&next.Nodes[i])
	}
	return d.list
}

// Takeover returns the events for a cluster that was passive and now accepts writes in place of the
// master at from, which is the zero Addr if there was none. next must have a master.
func Takeover(from Addr, next View) []Message {
	d := diff{next: &next}
	d.switchMaster(&Node{Data: cmp.Or(from, unknown)})
	d.plain("+switch-master")
	return d.list
}

// ResetChannel is the channel of the event that tells subscribers to discard what they know about a
// master. Lettuce then queries the topology again, and other libraries do not subscribe to it.
// +switch-master would make ioredis reconnect, and +slave would make node-redis query again.
const ResetChannel = "+reset-master"

// ResetPayloads returns the payload of a ResetChannel event for each name of v's master.
func ResetPayloads(v View) []string {
	payloads := make([]string, len(v.Names))
	for i, name := range v.Names {
		named := v.For(name)
		payloads[i] = named.masterInstance()
	}
	return payloads
}

// diff collects the events that describe the change from one view to the next.
type diff struct {
	prev, next *View
	moved      bool   // the master's address changed, so all replicas are announced again
	lost       string // ID of the master whose crash caused a failover, or ""
	list       []Message
}

func (d *diff) add(channel string, parts ...string) {
	d.list = append(d.list, Message{channel, strings.Join(parts, " ")})
}

// failover adds the event sequence that Sentinel publishes for a failover.
func (d *diff) failover(was, is *Node) {
	old := d.next.node(was.ID)
	lost := old != nil && old.Down
	master, chosen := d.prev.masterInstance(), d.prev.slaveInstance(is)
	if lost {
		d.lost = was.ID
		quorum := strconv.Itoa(d.next.Quorum)
		d.add("+sdown", master)
		d.add("+sdown", d.prev.sentinelInstance(was))
		d.add("+odown", master, "#quorum", quorum+"/"+quorum)
	}
	d.add("+new-epoch", strconv.FormatUint(d.next.Term, 10))
	d.add("+try-failover", master)
	d.add("+elected-leader", master)
	d.add("+selected-slave", chosen)
	d.add("-role-change", chosen, "new reported role is master")
	d.add("+promoted-slave", chosen)
	for _, n := range d.next.replicas() {
		if n.ID != was.ID && !n.Down && d.prev.node(n.ID) != nil {
			d.add("+slave-reconf-done", d.prev.slaveInstance(&n))
		}
	}
	if lost {
		d.add("-odown", master)
	}
	d.add("+failover-end", master)
	d.switchMaster(was)
	d.plain("+switch-master", "+failover-end", "+selected-slave")
	if old != nil && !lost {
		d.converted(old)
	}
}

// switchMaster adds the +switch-master event and the events that announce the new replicas.
func (d *diff) switchMaster(was *Node) {
	to := d.next.address()
	d.add("+switch-master", d.next.Name, was.Data.Host, was.Data.port(), to.Host, to.port())
	d.slaves()
}

func (d *diff) slaves() {
	list := d.next.replicas()
	if i := slices.IndexFunc(list, func(n Node) bool { return d.prev != nil && n.ID == d.prev.Master }); i >= 0 {
		list = slices.Concat(list[:i], list[i+1:], list[i:i+1]) // the old master comes last
	}
	for _, n := range list {
		d.add("+slave", d.next.slaveInstance(&n))
	}
}

// plain duplicates the events on the given channels, dropping the leading plus sign from each
// channel name.
func (d *diff) plain(channels ...string) {
	for _, channel := range channels {
		i := slices.IndexFunc(d.list, func(m Message) bool { return m.Channel == channel })
		if i >= 0 {
			d.list = append(d.list, Message{channel[1:], d.list[i].Payload})
		}
	}
}

// converted adds the events for a former master that became a replica.
func (d *diff) converted(n *Node) {
	slave := d.next.slaveInstance(n)
	d.add("+convert-to-slave", slave)
	d.add("+role-change", slave, "new reported role is slave")
}

// departures adds the events for removed nodes. They mimic SENTINEL RESET, after which a Sentinel
// rediscovers the remaining nodes.
func (d *diff) departures() {
	left := false
	for i := range d.prev.Nodes {
		n := &d.prev.Nodes[i]
		if d.next.node(n.ID) != nil {
			continue
		}
		left = true
		if !d.prev.down(n) {
			d.both("+sdown", n)
		}
	}
	if !left {
		return
	}
	d.add(ResetChannel, d.next.masterInstance())
	if !d.moved {
		d.slaves()
	}
	for i := range d.next.Nodes {
		d.add("+sentinel", d.next.sentinelInstance(&d.next.Nodes[i]))
	}
}

// node adds the events for changes to one node.
func (d *diff) node(n *Node) {
	last := d.prev.node(n.ID)
	known := last != nil
	if !known {
		last = &Node{}
	}
	if last.Data != n.Data && n.ID != d.next.Master && !d.moved {
		d.add("+slave", d.next.slaveInstance(n))
	}
	if last.Sentinel != n.Sentinel {
		if known {
			d.add("+sentinel-address-switch", d.next.masterInstance(), "ip", n.Sentinel.Host, "port", n.Sentinel.port(), "for", n.RunID)
		}
		d.add("+sentinel", d.next.sentinelInstance(n))
	}
	// Sentinel forgets the old master's run ID at +switch-master, so it misses that restart.
	if last.Process != 0 && n.Process != 0 && last.Process != n.Process && !last.Deposed {
		d.add("+reboot", d.next.instanceOf(n))
	}
	switch was, is := d.prev.down(last), d.next.down(n); {
	case n.ID == d.lost: // its Sentinel has been reported already
		d.add("+sdown", d.next.instanceOf(n))
	case !was && is:
		d.both("+sdown", n)
	case was && !is:
		d.both("-sdown", n)
		if last.Deposed && n.ID != d.next.Master {
			d.converted(n)
		}
	}
}

// both adds the same event for a node's data port and for its Sentinel.
func (d *diff) both(channel string, n *Node) {
	d.add(channel, d.next.instanceOf(n))
	d.add(channel, d.next.sentinelInstance(n))
}

// down reports whether n counts as down when generating events. The view's master never does.
func (v *View) down(n *Node) bool { return n.Down && n.ID != v.Master }

// instanceOf describes a node, as master or replica, in the format of event payloads.
func (v *View) instanceOf(n *Node) string {
	if n.ID == v.Master {
		return v.masterInstance()
	}
	return v.slaveInstance(n)
}

func (v *View) masterInstance() string {
	m := v.address()
	return strings.Join([]string{"master", v.Name, m.Host, m.port()}, " ")
}

func (v *View) slaveInstance(n *Node) string {
	m := v.address()
	return strings.Join([]string{"slave", n.Data.String(), n.Data.Host, n.Data.port(), "@", v.Name, m.Host, m.port()}, " ")
}

func (v *View) sentinelInstance(n *Node) string {
	m := v.address()
	return strings.Join([]string{"sentinel", n.RunID, n.Sentinel.Host, n.Sentinel.port(), "@", v.Name, m.Host, m.port()}, " ")
}
