package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// The Sentinels of the old installation can lead applications to the cluster, so that these need no
// new settings. Sentinels tell each other which master is the newest by messages on one channel,
// and they believe the one with the highest epoch. After a cut-over the master of the cluster sends
// them such a message, and so does each later master.

const (
	helloChannel = "__sentinel__:hello"
	// sentinelsEvery is how often the master polls whether the old Sentinels name it.
	sentinelsEvery = time.Second
	// sentinelTimeout is for one of them.
	sentinelTimeout = time.Second
	// epochsAhead is how much newer the cluster is than the last master of which a Sentinel knows.
	// It may take part in a failover, which has a newer epoch, too.
	epochsAhead = 16
)

// sentinelAt is the old Sentinel at an address. Its password is that of this cluster's Sentinel
// port, which applications use for both, or else that of the Redis.
func (o otherServers) sentinelAt(addr string) *psyncclient.Server {
	s := o.server(addr)
	if own := o.cfg.Settings.Config().SentinelRequirePass; own != "" {
		s.User, s.Password = "", own
	}
	return s
}

// discover asks a Sentinel for the address of a master, and for those of all Sentinels.
func (o otherServers) discover(ctx context.Context, addr, name string) (master string, all []string, err error) {
	c, err := o.sentinelAt(addr).Connect(ctx)
	if err != nil {
		return "", nil, err
	}
	defer c.Close()
	if master, err = masterAt(ctx, c, name); err != nil {
		return "", nil, err
	}
	others, err := c.Do(ctx, "SENTINEL", "SENTINELS", name)
	if err != nil {
		return "", nil, err
	}
	all = []string{addr}
	for _, other := range others.Elems() {
		if at := pairsOf(other); at["port"] != "0" {
			all = append(all, net.JoinHostPort(at["ip"], at["port"]))
		}
	}
	return master, all, nil
}

// masterAt is the address that a Sentinel gives applications.
func masterAt(ctx context.Context, c *psyncclient.Client, name string) (string, error) {
	reply, err := c.Do(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", name)
	if err != nil {
		return "", err
	}
	at := reply.Elems()
	if len(at) != 2 {
		return "", fmt.Errorf("the Sentinel knows no master of the name %q", name)
	}
	return net.JoinHostPort(string(at[0].Bytes()), string(at[1].Bytes())), nil
}

// replicas are the servers that the old Sentinels could make the master.
func (o otherServers) replicas(ctx context.Context, now *store.Import) (list []string, err error) {
	for _, addr := range now.Sentinel {
		if list, err = o.replicasAt(ctx, addr, now.Name); err == nil {
			return list, nil
		}
	}
	return nil, fmt.Errorf("no old Sentinel says which replicas there are: %w", err)
}

func (o otherServers) replicasAt(ctx context.Context, addr, name string) (list []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, sentinelTimeout)
	defer cancel()
	c, err := o.sentinelAt(addr).Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	known, err := c.Do(ctx, "SENTINEL", "REPLICAS", name)
	for _, one := range known.Elems() {
		if at := pairsOf(one); !strings.Contains(at["flags"], "down") && !strings.Contains(at["flags"], "disconnected") {
			list = append(list, net.JoinHostPort(at["ip"], at["port"]))
		}
	}
	return list, err
}

// locate is where the Redis is that has the role of the master. After a failover of the old
// installation that is another one.
func (o otherServers) locate(ctx context.Context, now *store.Import) (string, error) {
	if now.Name == "" && now.Mode != store.ImportCluster {
		return o.upstreamMaster(ctx, now.Source)
	}
	for _, addr := range now.Sentinel {
		ctx, cancel := context.WithTimeout(ctx, sentinelTimeout)
		master, _, err := o.discover(ctx, addr, now.Name)
		cancel()
		if err == nil {
			return master, nil
		}
	}
	return now.Source, nil
}

// upstreamMaster is the master that a Redis has got since the import began, because an operator has
// changed their parts: applications write there now. Mostly there is none, and it is the address
// itself.
func (o otherServers) upstreamMaster(ctx context.Context, addr string) (string, error) {
	const longest = 4 // chain of replicas
	at := addr
	for range longest {
		c, err := o.server(at).Connect(ctx)
		if err != nil {
			return "", upstreamError(addr, at, err)
		}
		about, err := c.Info(ctx, "default")
		_ = c.Close()
		switch {
		case err != nil:
			return "", upstreamError(addr, at, err)
		case about["holdfast_version"] != "":
			return "", upstreamError(addr, at, errors.New("that is no Redis; IMPORT ABORT ends the import"))
		case about["role"] != "slave":
			return at, nil
		}
		at = net.JoinHostPort(about["master_host"], about["master_port"])
	}
	return "", upstreamError(addr, at, errors.New("there are too many replicas of replicas"))
}

// upstreamError is why the master at an address cannot be followed. It has taken the part of the
// Redis at addr, unless that is the same.
func upstreamError(addr, at string, err error) error {
	if at == addr {
		return err
	}
	return fmt.Errorf("the Redis at %s has become a replica of %s: %w", addr, at, err)
}

// due reports whether the master has to poll the old Sentinels again.
func (m *Importer) due(now *store.Import) bool {
	return now != nil && now.Phase == store.ImportDone && now.Name != "" &&
		m.cfg.Clock.Boot()-time.Duration(m.informed.Load()) >= sentinelsEvery
}

// inform has the old Sentinels lead applications to this node, the master of the cluster. Those
// that do not answer are left out.
func (m *Importer) inform(ctx context.Context, now *store.Import) error {
	m.informed.Store(int64(m.cfg.Clock.Boot()))
	self, ok := m.cfg.Cluster.Self()
	if !ok {
		return errors.New("this node does not know yet where clients reach it")
	}
	var errs []error
	for _, addr := range now.Sentinel {
		errs = append(errs, m.informOne(ctx, addr, now, &self))
	}
	return errors.Join(errs...)
}

func (o otherServers) informOne(ctx context.Context, addr string, now *store.Import, self *store.Member) error {
	ctx, cancel := context.WithTimeout(ctx, sentinelTimeout)
	defer cancel()
	c, err := o.sentinelAt(addr).Connect(ctx)
	if err != nil {
		return nil // it may have been stopped for good
	}
	defer c.Close()
	named, err := masterAt(ctx, c, now.Name)
	if err != nil || now.Phase == store.ImportDone && !o.concerns(now, named) {
		return err
	}
	forget := false
	if named != addrOf(self) {
		if err := o.leadHere(ctx, c, addr, now.Name, self); err != nil {
			return err
		}
		forget = now.Phase == store.ImportTakenOver
	}
	// It may have heard of this node from another Sentinel, or this node have died before the next
	// line.
	if !forget {
		if forget, err = o.knowsOld(ctx, c, now); err != nil || !forget {
			return err
		}
	}
	_, err = c.Do(ctx, "SENTINEL", "RESET", now.Name) // nobody may read from the old replicas any more
	return err
}

// knowsOld reports whether a Sentinel takes servers of the old installation for replicas of the
// cluster.
func (o otherServers) knowsOld(ctx context.Context, c *psyncclient.Client, now *store.Import) (bool, error) {
	known, err := c.Do(ctx, "SENTINEL", "REPLICAS", now.Name)
	return slices.ContainsFunc(known.Elems(), func(one resp.Value) bool {
		at := pairsOf(one)
		addr := net.JoinHostPort(at["ip"], at["port"])
		return addr == now.Source || isFenced(now, addr)
	}), err
}

// leadHere has the Sentinel at addr lead applications to this node.
func (o otherServers) leadHere(ctx context.Context, c *psyncclient.Client, addr, name string, self *store.Member) error {
	about, err := c.Do(ctx, "SENTINEL", "MASTER", name)
	if err != nil {
		return err
	}
	epoch, err := strconv.ParseUint(pairsOf(about)["config-epoch"], 10, 64)
	if err != nil {
		return fmt.Errorf("the Sentinel at %s has no epoch: %w", addr, err)
	}
	epoch += epochsAhead
	hello := fmt.Sprintf("%s,%d,%s,%d,%s,%s,%d,%d", self.SentinelHost, self.SentinelPort, self.RunID, epoch,
		name, self.DataHost, self.DataPort, epoch)
	if _, err := c.Do(ctx, "PUBLISH", helloChannel, hello); err != nil {
		return err
	}
	if named, err := masterAt(ctx, c, name); err != nil || named != addrOf(self) {
		return cmp.Or(err, fmt.Errorf("the Sentinel at %s still names %s", addr, named))
	}
	o.cfg.Logger.Info("a Sentinel of the old installation leads applications here", "sentinel", addr)
	return nil
}

// concerns reports whether a Sentinel that names this address must hear of the current master. If
// an operator has set another address, that stays.
func (o otherServers) concerns(now *store.Import, named string) bool {
	if named == now.Source || isFenced(now, named) {
		return true
	}
	sys := o.cfg.System()
	if sys == nil {
		return false
	}
	for _, member := range sys.Members {
		if addrOf(&member) == named {
			return true
		}
	}
	return false
}

// pairsOf are the names and values of a reply.
func pairsOf(v resp.Value) map[string]string {
	pairs, list := map[string]string{}, v.Elems()
	for i := 0; i+1 < len(list); i += 2 {
		pairs[string(list[i].Bytes())] = string(list[i+1].Bytes())
	}
	return pairs
}

func addrOf(m *store.Member) string {
	return net.JoinHostPort(m.DataHost, strconv.Itoa(m.DataPort))
}

// startSource finds out which Redis an import is to follow.
func (o otherServers) startSource(ctx context.Context, from adminapi.ImportSource) (*store.Import, error) {
	next := &store.Import{Phase: store.ImportCopying, Source: from.Addr}
	switch {
	case from.Cluster:
		next.Mode = store.ImportCluster
	case from.Scan:
		next.Mode = store.ImportScan
	}
	if from.Name == "" {
		return next, nil
	}
	master, all, err := o.discover(ctx, from.Addr, from.Name)
	if err != nil {
		return nil, fmt.Errorf("nothing was changed: the Sentinel at %s does not help: %w", from.Addr, err)
	}
	slices.Sort(all[1:])
	next.Source, next.Sentinel, next.Name = master, all, from.Name
	if len(next.Encode()) > store.MaxImportBytes/2 {
		return nil, errors.New("nothing was changed: there are too many Sentinels")
	}
	return next, nil
}
