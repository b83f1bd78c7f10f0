package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// Sentinels announce their view of a master in hello messages, and adopt the view with the highest
// configuration epoch. Publishing such a message therefore repoints a Sentinel, and with it the
// applications, without a restart or a change of settings.
const (
	helloChannel = "__sentinel__:hello"
	// helloEpochLead is how far the announced epoch exceeds the Sentinel's. It must also beat a
	// failover that is in progress.
	helloEpochLead = 16
)

// sentinel is a connection to one of the source's Sentinels.
type sentinel struct {
	*respclient.Client        // nil if the connection failed
	addr, name         string // of the Sentinel, and of the monitored master
	master             string // the address that the Sentinel gives to applications
	err                error
}

type sentinels []sentinel

func (list sentinels) close() {
	for _, s := range list {
		if s.Client != nil {
			_ = s.Close()
		}
	}
}

// majority returns the master that most of the responding Sentinels name, or "" if none responds.
func (list sentinels) majority() (master string) {
	votes := map[string]int{}
	for _, s := range list {
		if s.err == nil {
			if votes[s.master]++; votes[s.master] > votes[master] {
				master = s.master
			}
		}
	}
	return master
}

// extend adds to peer the Sentinels that the listed ones have discovered.
func (list sentinels) extend(ctx context.Context, peer primacy.Peer) primacy.Peer {
	addrs := peer.Nodes.Elements()
	for _, s := range list {
		if s.err != nil {
			continue
		}
		others, _ := s.list(ctx, "SENTINELS", true) // the other Sentinels know the same ones
		for _, addr := range others {
			if !slices.Contains(addrs, addr) && len(addrs) < maxServers {
				addrs = append(addrs, addr)
			}
		}
	}
	peer.Nodes = primacy.ListOf(addrs...)
	return peer
}

// checkAnnounced returns an error unless the peer's Sentinels, if any, can use the addresses that
// this cluster announces. Sentinels ignore host names, or replace them with IP addresses.
func (m *Importer) checkAnnounced(peer primacy.Peer) error {
	if own := m.cfg.Settings.Config(); peer.ID != "" && own.NodesUseTLS() && own.Port != 0 {
		return errors.New("the Sentinels use TLS, but would be pointed at this cluster's plaintext port; set port 0 on all nodes")
	}
	source, _ := netip.ParseAddrPort(peer.Addr)
	for _, addr := range m.members() {
		if at, err := netip.ParseAddrPort(addr); peer.ID != "" && (err != nil || at.Addr().IsLoopback() && !source.Addr().IsLoopback()) {
			return fmt.Errorf("the Sentinels cannot be pointed at %s; set replica-announce-ip on each node to an IP address that applications can reach", addr)
		}
	}
	return nil
}

// pollSentinels asks each of the peer's Sentinels for the master. The caller must close the result.
func (m *Importer) pollSentinels(ctx context.Context, peer primacy.Peer) sentinels {
	addrs := peer.Nodes.Elements()
	list := make(sentinels, len(addrs))
	parallel(len(addrs), func(i int) error {
		list[i] = m.askSentinel(ctx, addrs[i], peer.ID)
		return nil
	})
	return list
}

// askSentinel connects to a Sentinel and asks for the master. If the Sentinel requires a login,
// it gets the password of this cluster's Sentinel port, because applications use the same one for
// both, or else the login for Redis.
func (m *Importer) askSentinel(ctx context.Context, addr, name string) sentinel {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	login := m.server(addr)
	if password := m.cfg.Settings.Config().SentinelRequirePass; password != "" {
		login.User, login.Password = "", password
	}
	s := sentinel{addr: addr, name: name}
	if s.Client, s.err = (&respclient.Server{Addr: addr, Dial: login.Dial}).Connect(ctx); s.err == nil {
		s.err = s.refresh(ctx)
	}
	if respclient.IsReply(s.err) {
		s.err = cmp.Or(login.Authenticate(ctx, s.Client), s.refresh(ctx))
	}
	if s.err != nil {
		s.err = fmt.Errorf("the Sentinel at %s: %w", addr, s.err)
	}
	return s
}

// refresh asks for the master's address. If s.name is empty, it selects the first master.
func (s *sentinel) refresh(ctx context.Context) error {
	if s.name == "" {
		masters, err := s.Do(ctx, "SENTINEL", "MASTERS")
		if err != nil || len(masters.Elems()) == 0 {
			return errors.Join(err, errors.New("it monitors no master"))
		}
		s.name = string(masters.Elems()[0].Field("name").Bytes())
	}
	reply, err := s.Do(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", s.name)
	if err != nil {
		return err
	}
	if at := reply.Elems(); len(at) == 2 {
		s.master = net.JoinHostPort(string(at[0].Bytes()), string(at[1].Bytes()))
	}
	if !adminapi.ValidAddr(s.master) {
		return fmt.Errorf("it does not monitor a master named %q", s.name)
	}
	return nil
}

// isReplacing reports whether the Sentinel is replacing the master at addr, or is about to.
func (s *sentinel) isReplacing(ctx context.Context, addr string) bool {
	reply, err := s.Do(ctx, "SENTINEL", "MASTER", s.name)
	if err != nil {
		return false
	}

	// The leader of a failover names the new master, but describes the old one until it is done.
	flags := string(reply.Field("flags").Bytes())
	return addressOf(reply) == addr && (strings.Contains(flags, "o_down") || strings.Contains(flags, "failover_in_progress"))
}

// addressOf returns the address in a Sentinel's description of an instance.
func addressOf(instance resp.Value) string {
	return net.JoinHostPort(string(instance.Field("ip").Bytes()), string(instance.Field("port").Bytes()))
}

// list returns the addresses of the master's REPLICAS or SENTINELS. If healthy is set, it omits
// those that are down.
func (s *sentinel) list(ctx context.Context, what string, healthy bool) (addrs []string, err error) {
	reply, err := s.Do(ctx, "SENTINEL", what, s.name)
	for _, instance := range reply.Elems() {
		addr, flags := addressOf(instance), string(instance.Field("flags").Bytes())
		if down := strings.Contains(flags, "down") || strings.Contains(flags, "disconnected"); adminapi.ValidAddr(addr) && (!healthy || !down) {
			addrs = append(addrs, addr)
		}
	}
	slices.Sort(addrs)
	return addrs, err
}

// redirect implements primacy.Redirect and primacy.Advertise. It leaves alone any Sentinel that
// an operator has pointed at a server that belongs to neither side.
func (r *redisContact) redirect(ctx context.Context, s *primacy.State, a primacy.Action) error {
	self, ok := r.m.cfg.Cluster.Master()
	if !ok {
		return errNoMaster
	}
	members := r.m.members()
	if a == primacy.Advertise && !slices.Contains(members, r.sentinels.majority()) {
		return nil
	}
	isMember := func(addr string) bool { return slices.Contains(members, addr) }
	target, retired := r.addr, isMember
	if s.HoldsEpoch {
		target, retired = dataAddr(&self), func(addr string) bool { return isServer(s.Peer, addr) }
	}
	var errs []error
	for i := range r.sentinels {
		one := &r.sentinels[i]
		if one.err != nil {
			r.incomplete = append(r.incomplete, one.err)
			continue
		}
		if one.master != target && (retired(one.master) || isMember(one.master)) {
			errs = append(errs, one.announce(ctx, &self, target))
			r.m.cfg.Logger.Info("repointing a Sentinel", "sentinel", one.addr, "master", target)
		}
	}
	for i := range r.sentinels {
		if one := &r.sentinels[i]; one.err == nil && one.master == target {
			errs = append(errs, one.forget(ctx, retired))
		}
	}
	return errors.Join(errs...)
}

// misdirected returns an error if the Sentinels give applications an address outside this cluster.
func (r *redisContact) misdirected() error {
	if named := r.sentinels.majority(); named != "" && !slices.Contains(r.m.members(), named) {
		return fmt.Errorf("the old Sentinels send applications to %s instead of this cluster; stop them, or start the old Redis master", named)
	}
	return nil
}

// announce makes the Sentinel adopt the master at addr. self is the sender of the hello message.
func (s *sentinel) announce(ctx context.Context, self *store.Member, addr string) error {
	master, err := s.Do(ctx, "SENTINEL", "MASTER", s.name)
	if err != nil {
		return err
	}
	epoch, err := strconv.ParseUint(string(master.Field("config-epoch").Bytes()), 10, 64)
	if err != nil {
		return fmt.Errorf("the Sentinel at %s reports no configuration epoch: %w", s.addr, err)
	}
	host, port, _ := net.SplitHostPort(addr)
	hello := fmt.Sprintf("%s,%d,%s,%d,%s,%s,%s,%[4]d", self.SentinelHost, self.SentinelPort, self.RunID, epoch+helloEpochLead, s.name, host, port)
	if _, err := s.Do(ctx, "PUBLISH", helloChannel, hello); err != nil {
		return fmt.Errorf("the Sentinel at %s: %w", s.addr, err)
	}
	if err := s.refresh(ctx); err != nil || s.master == addr {
		return err
	}
	return fmt.Errorf("the Sentinel at %s still names %s as the master", s.addr, s.master)
}

// forget resets the Sentinel if it lists a retired server as a replica. After a switch, a Sentinel
// keeps the former master and its replicas, and would offer them to clients or promote them.
func (s *sentinel) forget(ctx context.Context, retired func(addr string) bool) error {
	replicas, err := s.list(ctx, "REPLICAS", false)
	if err == nil && slices.ContainsFunc(replicas, retired) {
		_, err = s.Do(ctx, "SENTINEL", "RESET", s.name)
	}
	return err
}
