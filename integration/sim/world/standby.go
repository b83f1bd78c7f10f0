//go:build linux

package world

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/internal/testkit/differential"
	"github.com/holdfast/holdfast/store/primacy"
)

// standbyScenario is a standby pair with planned promotions, which clients see as one cluster.
var standbyScenario = pairScenario("standby", []string{"register", "append", "bank", "queue", "stream", "lock", "digest", "switchover"},
	plannedPromotion, plannedPromotion, plannedPromotion, stoppedReplication, wanPartition, wanDelay)

// disasterScenario adds forced promotions. They lose writes, which only the ledger can account for.
var disasterScenario = pairScenario("disaster", []string{"digest"},
	forcedPromotion, forcedPromotion, forcedPromotion, plannedPromotion, wanPartition, wanDelay)

func pairScenario(name string, workloads []string, faults ...*fault) *scenario {
	return &scenario{
		name: name,
		adjust: func(p *plan) {
			if p.duration /= 2; p.nodes > 3 { // to cost no more than a single cluster
				p.nodes = 1
			}
			p.wrongClocks = false // the preflight check requires the clusters' times to agree
			p.oldRelease = false  // the simulated releases disagree about a replicated command
		},
		workloads: func(*plan) []verify.Definition { return pairWorkloads(workloads) },
		faults:    faults,
		start:     (*world).startPair,
		settle:    func(w *world) { w.pair.settle() },
		check:     func(w *world) { w.pair.check() },
	}
}

func pairWorkloads(names []string) (list []verify.Definition) {
	for _, d := range append(verify.All(), verify.Switchover()) {
		if create := d.New; d.Name == "digest" {
			d.New = func() verify.Workload { return unchecked{create()} } // digests are per cluster
		}
		if slices.Contains(names, d.Name) {
			list = append(list, d)
		}
	}
	return list
}

// unchecked is a workload that only generates load.
type unchecked struct{ verify.Workload }

func (unchecked) Check(*verify.Env) {}

// pair is two clusters, and the operator who follows docs/guides/disaster-recovery.md.
type pair struct {
	*world
	primary, standby *cluster // as of the end of the last procedure
	ledger           *ledger
	busy             bool // a procedure is in progress
	wanFaults        int  // number of faults in progress between the clusters
}

func (w *world) startPair() verify.Target {
	p := &pair{world: w, primary: w.startCluster("a", verify.StandbyPolicy), standby: w.startCluster("b", verify.StandbyPolicy)}
	w.pair = p
	distance := []time.Duration{0, 5 * time.Millisecond, 30 * time.Millisecond}[rand.N(3)]
	for _, l := range p.wan() {
		l.Delay += distance
	}
	p.standby.readOnly++
	w.must(p.follow(p.standby))
	p.ledger = startLedger(w)
	p.operate(func() {})

	target := p.primary.target
	target.Nodes = func() []verify.Node { return append(p.primary.nodes(), p.standby.nodes()...) }
	target.Forwarding = false // only the Sentinel ports lead clients to the primary
	return target
}

func (p *pair) peerOf(c *cluster) *cluster {
	if c == p.primary {
		return p.standby
	}
	return p.primary
}

// standbyStatus is the output of "holdfast standby status".
type standbyStatus map[string]string

func parseStandbyStatus(fields []string) standbyStatus {
	st := standbyStatus{}
	for field := range slices.Chunk(fields, 2) {
		st[field[0]] = field[len(field)-1]
	}
	return st
}

func (st standbyStatus) in(phases ...primacy.Phase) bool {
	return slices.ContainsFunc(phases, func(p primacy.Phase) bool { return st["phase"] == p.String() })
}

// standbyStatus asks the master, and returns no fields if that fails.
func (c *cluster) standbyStatus() standbyStatus {
	m := c.master()
	if m == nil {
		return nil
	}
	reply, _ := m.query("STANDBY", "STATUS") // a failure leaves the reply empty
	return parseStandbyStatus(reply.Strings())
}

// follow makes c the standby of its peer. It discards c's data only if the operator has accepted
// the loss of c's writes.
func (p *pair) follow(c *cluster) error {
	var from []string
	for _, n := range p.peerOf(c).nodes() {
		from = append(from, n.Data)
	}
	err := c.admin("STANDBY", "START", strings.Join(from, ","))
	if err != nil && strings.Contains(err.Error(), primacy.ErrUnreplicated.Error()) && p.ledger.mayLose(c) {
		p.Count("path: old primary's data discarded")
		return c.admin("STANDBY", "START", strings.Join(from, ","), "DISCARD")
	}
	return err
}

// operate runs a procedure unless another one is in progress, and then repairs the pair.
func (p *pair) operate(procedure func()) {
	if p.busy {
		return
	}
	old := p.primary
	p.busy = true
	old.readOnly++
	procedure()
	p.eventually("a primary and a standby that follows it", p.repair)
	p.ledger.endLoss()
	p.primary.readOnly--
	p.busy = false
	switch p.primary {
	case old:
	case p.clusters[0]:
		p.Count("path: failback completed")
	default:
		p.Count("path: failover to the standby completed")
	}
}

// repair returns nil if the clusters agree on their roles. Otherwise, it takes the next step that
// the guide prescribes, wherever a procedure was interrupted.
func (p *pair) repair() error {
	status := map[*cluster]standbyStatus{p.primary: p.primary.standbyStatus(), p.standby: p.standby.standbyStatus()}
	if !p.primary.hasAddress(status[p.standby]["peer"]) && !p.standby.hasAddress(status[p.primary]["peer"]) {
		// Each cluster may have replaced all its nodes without the other one learning of it.
		follower := p.standby
		if status[follower].in(primacy.Primary) { // it has been promoted
			follower = p.primary
		}
		return errors.Join(errors.New("the clusters do not know each other's addresses"), p.follow(follower))
	}
	var err error
	for _, c := range p.clusters {
		switch own, peer := status[c], status[p.peerOf(c)]; {
		case own.in(primacy.Primary) && peer.in(primacy.Following) && own["epoch"] == peer["epoch"] &&
			own["confirmed"] == "yes" && peer["confirmed"] == "yes":
			p.primary, p.standby = c, p.peerOf(c)
			return nil
		case own.in(primacy.Fenced) && peer.in(primacy.Primary):
			err = p.follow(c)
		case own.in(primacy.Fenced) && peer.in(primacy.Following):
			err = c.admin("STANDBY", "UNFENCE")
		}
	}
	return errors.Join(fmt.Errorf("the primary was %s: %v, the standby was %s: %v", p.primary.name, status[p.primary], p.standby.name, status[p.standby]), err)
}

func (c *cluster) hasAddress(addr string) bool {
	return slices.ContainsFunc(c.servers, func(s *server) bool { return s.Data == addr })
}

// settle checks that the pair becomes healthy, and that a switchover then succeeds at once.
func (p *pair) settle() {
	p.operate(func() {})
	p.await("P8", "a healthy pair", healthLimit, func() error {
		// A healthy standby may lag too far to be drained, until TCP retransmits after a partition.
		if lag := p.standby.standbyStatus()["seconds-behind"]; lag != "0" && lag != "1" {
			return fmt.Errorf("the standby is %q seconds behind", lag)
		}
		return cmp.Or(p.primary.healthy(), p.standby.healthy())
	})
	p.operate(func() {
		if err := p.promote(p.standby); err != nil {
			p.Violation("standby", fmt.Sprint("the switchover of a healthy pair failed: ", err))
		}
	})
}

func (p *pair) check() {
	p.ledger.check(p.primary)
	p.await("standby", "the standby's keys to equal the primary's", time.Minute, func() error {
		want, err := p.primary.keys()
		if err != nil {
			return err
		}
		got, err := p.standby.keys()
		if err != nil {
			return err
		}
		for _, key := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got))) {
			if got[key] != want[key] {
				return fmt.Errorf("%s is %.500q instead of %.500q", key, got[key], want[key])
			}
		}
		return nil
	})
}

// keys returns the value and expire time of each key in the databases that the workloads use.
func (c *cluster) keys() (map[string]string, error) {
	m := c.master()
	if m == nil {
		return nil, errNoMaster
	}
	conn, err := c.target.Dial(m.Data)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	keys := map[string]string{}
	for _, db := range []string{"0", "9"} {
		replies, err := conn.Pipeline([]string{"SELECT", db}, []string{"KEYS", "*"})
		if err != nil || replies[1].Err() != nil {
			return nil, fmt.Errorf("KEYS on %s: %v %w", m.ID, replies, err)
		}
		for _, key := range replies[1].Strings() {
			if keys[fmt.Sprintf("key %q in database %s", key, db)], err = describeKey(conn.Pipeline, key); err != nil {
				return nil, err
			}
		}
	}
	return keys, nil
}

// describeKey returns the expire time and the value of a key of any type.
func describeKey(pipeline func(commands ...[]string) ([]testkit.Reply, error), key string) (string, error) {
	reads := [][]string{{"GET", key}, {"LRANGE", key, "0", "-1"}, {"HGETALL", key}, {"SMEMBERS", key}, {"ZRANGE", key, "0", "-1", "WITHSCORES"}}
	values, err := pipeline(append(reads, []string{"PEXPIRETIME", key}, differential.StreamQuery(key))...)
	if err != nil {
		return "", err
	}
	fields := []string{values[len(reads)].String()}
	for i, read := range reads {
		if values[i].Err() == nil { // the other reads fail with WRONGTYPE
			fields = append(fields, dice.Normalize(read, values[i]))
		}
	}
	if info := values[len(reads)+1]; info.Err() == nil {
		fields = append(fields, fmt.Sprint(differential.DescribeStream(info, differential.Copied)))
	}
	return strings.Join(fields, " "), nil
}
