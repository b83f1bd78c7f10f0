package importer

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// exchanger exchanges claims with another cluster. It is safe for concurrent use.
type exchanger struct {
	m     *Importer
	heard atomic.Pointer[message] // the last message from a cluster that is paired with this one
}

// message is the request and the response of STANDBY EXCHANGE, encoded as JSON.
type message struct {
	primacy.Claim
	Cluster     string   `json:"cluster"` // the sender's ID
	Nodes       []string `json:"nodes"`   // the sender's data addresses, with the master first
	Replicating bool     `json:"replicating"`
	Mark        string   `json:"mark"`   // see primacy.State.Mark
	AgeMillis   int64    `json:"age-ms"` // how long Claim.Writable has had its current value

	received time.Duration // boot time
}

const (
	maxMessageBytes = 8 << 10
	maxTokenBytes   = 128 // of a cluster ID or a mark
	maxEpoch        = 1 << 48

	// redirect is the prefix of a replica's reply to STANDBY EXCHANGE. It is followed by the
	// address of the master.
	redirect    = "REDIRECT "
	errNoMaster = resp.Error("MASTERDOWN the cluster has no master")
)

var errMessage = errors.New("malformed STANDBY EXCHANGE message")

func (x *exchanger) encodeMessage() []byte {
	s := x.m.state()
	out := message{
		Claim: s.Claim(), Cluster: x.m.cfg.Cluster.ID(), Nodes: x.m.members(), Replicating: s.Replicating(),
		Mark: s.Mark, AgeMillis: max(0, x.m.cfg.Log.Now()-s.Since),
	}
	out.Nodes = out.Nodes[:min(len(out.Nodes), adminapi.MaxNodes)]
	text, _ := json.Marshal(out) // cannot fail for these types
	return text
}

// decodeMessage decodes and validates a message.
func decodeMessage(text []byte) (*message, error) {
	in := &message{}
	if len(text) > maxMessageBytes || json.Unmarshal(text, in) != nil {
		return nil, errMessage
	}
	validNodes := len(in.Nodes) > 0 && len(in.Nodes) <= adminapi.MaxNodes &&
		!slices.ContainsFunc(in.Nodes, func(addr string) bool { return !adminapi.ValidAddr(addr) })
	validTokens := in.Cluster != "" && isToken(in.Cluster) && isToken(in.Peer) && isToken(in.Mark)
	if !validNodes || !validTokens || in.Epoch > maxEpoch || in.AgeMillis < 0 {
		return nil, errMessage
	}
	return in, nil
}

// isToken reports whether text may be a cluster ID or a mark.
func isToken(text string) bool {
	return len(text) <= maxTokenBytes && strings.Trim(text, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

func (in *message) sender() primacy.Peer {
	peer := primacy.Peer{Kind: primacy.Holdfast, ID: in.Cluster, Nodes: primacy.ListOf(in.Nodes...)}
	if len(in.Nodes) > 0 {
		peer.Addr = in.Nodes[0]
	}
	return peer
}

// restrict removes the sender's addresses that are not allowed. If none remains, it returns an
// error unless the message comes from the peer, or from a former peer that may have to fence this
// cluster. Neither needs an address to be recorded.
func (in *message) restrict(allowed []string, self, peer string) error {
	advertised := strings.Join(in.Nodes, ",")
	in.Nodes = slices.DeleteFunc(in.Nodes, func(addr string) bool { return !slices.Contains(allowed, addr) })
	if len(in.Nodes) == 0 && in.Cluster != peer && (in.Joining || in.Peer != self) {
		return fmt.Errorf("the other cluster's standby-addresses directive lists none of this cluster's addresses, which are %s", advertised)
	}
	return nil
}

// mergeNodes appends the sender's addresses that are missing from nodes.
func (in *message) mergeNodes(nodes []string) []string {
	for _, addr := range in.Nodes {
		if !slices.Contains(nodes, addr) {
			nodes = append(nodes, addr)
		}
	}
	return nodes
}

// receive records a message for recent if it concerns this cluster. A former standby keeps sending
// messages, which must not be mistaken for those of its successor.
func (x *exchanger) receive(in *message) error {
	switch self, peer := x.m.cfg.Cluster.ID(), x.m.state().Peer.ID; {
	case in.Cluster == self:
		return errors.New("both clusters have the same ID: they are the same cluster, or one was restored from the other's backup")
	case in.Cluster == peer, in.Peer == self && (peer == "" || in.Writable):
		in.received = x.m.cfg.Clock.Boot()
		x.heard.Store(in)
	}
	return nil
}

// Exchange implements STANDBY EXCHANGE: it applies another cluster's claim, and returns this
// cluster's claim once the result is committed.
//
// Nodes log in at the addresses that they learn from messages. A response may name any address,
// because its sender has already received the credentials. A request from a restricted user may
// name only those in standby-addresses.
func (m *Importer) Exchange(ctx context.Context, user string, request []byte) ([]byte, error) {
	if !m.cfg.Log.IsMaster() {
		if master, ok := m.cfg.Cluster.Master(); ok {
			return nil, resp.Error(redirect + dataAddr(&master))
		}
		return nil, errNoMaster
	}
	in, err := decodeMessage(request)
	if err == nil && !command.MayNameServers(m.cfg.Store.Users().Find(user)) {
		err = in.restrict(m.cfg.Settings.Config().StandbyAddresses, m.cfg.Cluster.ID(), m.state().Peer.ID)
	}
	if err == nil {
		err = m.exchanger.receive(in)
	}
	if err != nil {
		return nil, err
	}
	if _, _, err := m.step(ctx, primacy.Heard{Claim: in.Claim, From: in.sender(), Self: m.cfg.Cluster.ID()}, nil); err != nil {
		return nil, errNoMaster
	}
	return m.exchanger.encodeMessage(), nil
}

// exchange sends this cluster's claim on a connection and returns the response.
func (x *exchanger) exchange(ctx context.Context, c *respclient.Client) (*message, error) {
	reply, err := c.Do(ctx, "STANDBY", "EXCHANGE", string(x.encodeMessage()))
	if err != nil {
		return nil, err
	}
	in, err := decodeMessage(reply.Bytes())
	if err != nil {
		return nil, err
	}
	return in, x.receive(in)
}

// errReplaced means that the peer's nodes were bootstrapped again, or that their addresses were
// reassigned.
var errReplaced = errors.New("a different cluster is running at this address")

// verifyPrimary returns an error unless the server is the master of this cluster's primary.
func (x *exchanger) verifyPrimary(ctx context.Context, c *respclient.Client) error {
	in, err := x.exchange(ctx, c)
	switch s := x.m.state(); {
	case err != nil:
		return err
	case in.Cluster != s.Peer.ID:
		return errReplaced
	case in.Peer != x.m.cfg.Cluster.ID():
		return errors.New("the primary is no longer paired with this cluster")
	case in.Replicating:
		return errors.New("the primary is itself a standby")
	case in.Epoch > s.Epoch, in.Epoch == s.Epoch && in.HoldsEpoch == s.HoldsEpoch: // the next round handles it
		return errors.New("the primary has changed the epoch")
	}
	return nil
}

// answer is the response of another cluster's master.
type answer struct {
	*message
	addr   string
	client *respclient.Client
}

// poll exchanges claims with the peer's master.
func (x *exchanger) poll(ctx context.Context, peer primacy.Peer) *contact {
	a, reach, err := x.findMaster(ctx, peer)
	c := &contact{peer: peer, reach: reach, err: err}
	if err != nil {
		return c
	}
	nodes := a.mergeNodes(peer.Nodes.Elements())
	c.peer.ID, c.peer.Addr = a.Cluster, a.addr
	c.peer.Nodes = primacy.ListOf(nodes[max(0, len(nodes)-adminapi.MaxNodes):]...)
	self := x.m.cfg.Cluster.ID()
	c.master, c.event = a.client, primacy.Heard{Claim: a.Claim, From: c.peer, Self: self, Response: true}
	c.paired = a.Peer == self && !a.Replicating
	c.active = a.Writable || a.Peer != "" && a.Peer != self
	c.answer = a.message
	return c
}

// findMaster tries the last known master, and then all nodes. That includes the master again,
// because it closes new connections at the moment it is fenced. If peer.ID is empty, any cluster is
// accepted. The caller must close the answer's client.
func (x *exchanger) findMaster(ctx context.Context, peer primacy.Peer) (*answer, primacy.Reach, error) {
	first, firstErr := x.askNode(ctx, peer.Addr, peer.ID)
	if firstErr == nil {
		return first, primacy.Reached, nil
	}
	nodes := peer.Nodes.Elements()
	if in := x.recent(); in != nil && in.Cluster == peer.ID { // the recorded nodes may all have been replaced
		nodes = in.mergeNodes(nodes)
	}
	answers := make([]*answer, len(nodes))
	errs := parallel(len(nodes), func(i int) (err error) {
		answers[i], err = x.askNode(ctx, nodes[i], peer.ID)
		return err
	})
	if answers = slices.DeleteFunc(answers, func(a *answer) bool { return a == nil }); len(answers) > 0 {
		for _, extra := range answers[1:] {
			_ = extra.client.Close()
		}
		return answers[0], primacy.Reached, nil
	}
	errs = append(errs, firstErr)
	if i := slices.IndexFunc(errs, isRefusal); i >= 0 {
		return nil, primacy.Denied, errs[i]
	}
	return nil, primacy.Unreachable, fmt.Errorf("no master responds: %w", firstErr)
}

// askNode exchanges claims with the node at addr, or with the master to which it redirects.
func (x *exchanger) askNode(ctx context.Context, addr, id string) (*answer, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	for redirected := false; ; redirected = true {
		c, err := x.m.server(addr).Connect(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", addr, err)
		}
		in, err := x.exchange(ctx, c)
		if err == nil && id != "" && in.Cluster != id {
			err = errReplaced
		}
		if err == nil {
			return &answer{in, addr, c}, nil
		}
		_ = c.Close()
		master, ok := strings.CutPrefix(err.Error(), redirect)
		if !ok || redirected || master == addr || !adminapi.ValidAddr(master) {
			return nil, fmt.Errorf("%s: %w", addr, err)
		}
		addr = master
	}
}

// isRefusal reports whether err shows that a server is running and may be serving clients, although
// it does not accept this cluster's password, permissions or certificate.
func isRefusal(err error) bool {
	if code := resp.Code(err); code != "" {
		// These replies also come from the survivors of a cluster that has lost its majority.
		return code != "LOADING" && code != "MASTERDOWN" && code+" " != redirect
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	op, ok := errors.AsType[*net.OpError](err)
	return untrusted || ok && op.Op == "remote error" // a TLS alert
}

// lastCurrent returns the cluster time up to which this cluster has all acknowledged writes. That
// is the current time, or the time of the peer's promotion if it happened during a partition.
func (x *exchanger) lastCurrent() int64 {
	now := x.m.cfg.Log.Now()
	if in := x.recent(); in != nil && in.Writable {
		return max(1, now-in.AgeMillis-pollTimeout.Milliseconds())
	}
	return now
}

// maxSilence is how long the peer cluster may stay silent before that is reported as a problem.
const maxSilence = 5 * time.Second

// recent returns the last message from the current or former peer, or nil if it is older than
// maxSilence.
func (x *exchanger) recent() *message {
	if in := x.heard.Load(); in != nil && x.m.cfg.Clock.Boot()-in.received < maxSilence {
		return in
	}
	return nil
}

// members returns the data addresses of this cluster's nodes, with the master first.
func (m *Importer) members() (list []string) {
	master, known := m.cfg.Cluster.Master()
	if known {
		list = append(list, dataAddr(&master))
	}
	members := cmp.Or(m.cfg.System(), &store.System{}).Members
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if member := members[id]; id != master.ID {
			list = append(list, dataAddr(&member))
		}
	}
	return list
}

// checkAdvertised returns an error if the primary was reached at a remote address, but the nodes of
// either cluster advertise a local one. The other cluster would dial its own machine there, and
// would refuse a forced promotion because its peer appears to be running.
func checkAdvertised(reachedAt string, primary, standby []string) error {
	isLocal := func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr) // the addresses have been validated
		return registry.IsLocalHost(host)
	}
	const format = "%s advertises the address %s, which other machines cannot reach; " +
		"set replica-announce-ip on the nodes of both clusters"
	if isLocal(reachedAt) {
		return nil
	}
	if i := slices.IndexFunc(primary, isLocal); i >= 0 {
		return fmt.Errorf(format, "the primary cluster", primary[i])
	}
	if i := slices.IndexFunc(standby, isLocal); i >= 0 {
		return fmt.Errorf(format, "this cluster", standby[i])
	}
	return nil
}

func dataAddr(m *store.Member) string { return net.JoinHostPort(m.DataHost, strconv.Itoa(m.DataPort)) }
