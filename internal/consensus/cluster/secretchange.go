package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// The secret between nodes changes while they run, in three steps. Each is a new ring, which the
// leader makes and sends to all members:
//
//  1. the old secret, and the new one, which is accepted from now on;
//  2. the new secret, with which nodes connect from now on, and the old one;
//  3. the new secret alone.
//
// The leader takes a step only when every member has stored the ring of the step before. So whatever
// rings two members have, each accepts the secret that the other one connects with. A member that is
// down keeps the change waiting, and both secrets valid. If the leader is lost, the next one goes on
// with the latest ring that a member has.

// secretChange has the members store this node's ring while it leads, and takes the next step. It is
// safe for concurrent use.
type secretChange struct {
	host       *host
	net        *network
	ring       *datadir.Keyring
	membership *Membership

	busy chan struct{} // full while rings are sent

	mu     sync.Mutex
	stored map[string]storedRing // by member
	next   time.Duration         // clock.Mono before which watch does not try again
}

// storedRing is a ring that a process has stored.
type storedRing struct {
	term, step, process uint64
}

const (
	secretPause = time.Second     // between attempts to reach a member
	secretBound = 5 * time.Second // for a change while all members answer
	ringBound   = 2 * time.Second // for sending a ring
)

func newSecretChange(m *Membership) *secretChange {
	return &secretChange{
		host: m.host, net: m.net, ring: m.net.store.Secrets, membership: m, busy: make(chan struct{}, 1), stored: map[string]storedRing{},
	}
}

// missing are the members that have not stored this node's ring, as far as it knows.
func (s *secretChange) missing() (ids []string) {
	now := s.ring.Current()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.membership.roster.members() {
		p := s.membership.roster.peer(m.ID)
		if m.ID == s.host.cfg.NodeID {
			continue
		}
		has := s.stored[m.ID]
		if p == nil || has.process == 0 || has.process != p.process() || has.term != now.Term || has.step != now.Step {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// watch goes on with a change, and tells members the ring that may not have it. It is called with
// each beat.
func (s *secretChange) watch(ctx context.Context) {
	now := clock.Mono()
	if _, leads := s.net.leader.leading(); !leads || now < s.next || !s.ring.Current().Rotating() && len(s.missing()) == 0 {
		return
	}
	s.next = now + secretPause
	s.host.wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, secretBound)
		defer cancel()
		if err := s.proceed(ctx); err != nil && ctx.Err() == nil {
			s.host.log.Debug("the secret between nodes is not the same everywhere yet", "err", err)
		}
	})
}

// proceed sends the ring to all members and takes the next step, until the change is complete or a
// member does not answer.
func (s *secretChange) proceed(ctx context.Context) error {
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		var errs []error
		for _, id := range s.missing() {
			if err := s.send(ctx, id); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", id, err))
			}
		}
		err := errors.Join(errs...)
		switch {
		case err != nil:
		case len(s.missing()) > 0: // a member had a later ring, or has been started again
			err = ctx.Err()
		case !s.ring.Current().Rotating():
			return nil
		default:
			err = s.step(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// step takes the next step if all members have the ring of this one.
func (s *secretChange) step(ctx context.Context) error {
	return s.replace(ctx, func(old *datadir.SecretSet, term uint64) (next datadir.SecretSet, err error) {
		if len(s.missing()) > 0 || !old.Rotating() {
			return *old, nil // there is a new member, or a later ring
		}
		return old.NextStep(term), nil
	})
}

// replace replaces the ring of this node, which must lead, by the one that follows returns. The same
// one changes nothing. No member is added meanwhile.
func (s *secretChange) replace(ctx context.Context, follows func(old *datadir.SecretSet, term uint64) (datadir.SecretSet, error)) error {
	release, err := s.membership.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	term, err := s.membership.confirm.leading(ctx)
	if err != nil {
		return err
	}
	next, err := follows(s.ring.Current(), term)
	if err != nil {
		return err
	}
	return s.adopt(&next, true)
}

// ErrSecretUnknown is why a change of the secret ends that may still take place.
var ErrSecretUnknown = errors.New("no majority has stored the new secret yet; it may still come into force")

// ChangeSecret replaces the secret between the nodes. Only the leader can. Members that are down
// learn the new one when they come back; until then both are valid, and ChangeSecret returns their
// ids.
func (n *Node) ChangeSecret(ctx context.Context, secret string) (waitsFor []string, err error) {
	s := n.change
	if secret == "" || len(secret) > datadir.MaxSecretBytes {
		return nil, fmt.Errorf("a secret has 1 to %d bytes", datadir.MaxSecretBytes)
	}
	ctx, cancel := context.WithTimeout(ctx, secretBound)
	defer cancel()
	if err := s.proceed(ctx); err != nil { // a member may have a later ring
		s.host.log.Debug("a member does not answer", "err", err)
	}
	if err := s.begin(ctx, []byte(secret)); err != nil {
		return nil, err
	}
	if err := s.proceed(ctx); err != nil {
		s.host.log.Info("the new secret between nodes is not the only one yet", "err", err)
	}
	if s.net.closed() {
		s.host.log.Info("this node has a secret now, and opens its raft port at its next start")
	}
	if !s.ring.Current().Rotating() {
		return nil, nil
	}
	waitsFor = s.missing()
	if members := len(n.roster.members()); members-len(waitsFor) <= members/2 {
		return waitsFor, ErrSecretUnknown
	}
	return waitsFor, nil
}

// SecretChange reports whether the secret between the nodes is being changed. waitsFor are the
// members that do not have the present step yet; only the leader knows them.
func (n *Node) SecretChange() (changing bool, waitsFor []string) {
	changing = n.store.Secrets.Current().Rotating()
	if _, leads := n.leading(); changing && leads {
		waitsFor = n.change.missing()
	}
	return changing, waitsFor
}

// begin takes the first step.
func (s *secretChange) begin(ctx context.Context, secret []byte) error {
	return s.replace(ctx, func(old *datadir.SecretSet, term uint64) (next datadir.SecretSet, err error) {
		switch {
		case bytes.Equal(old.Latest(), secret):
			return *old, nil
		case old.Rotating():
			return next, fmt.Errorf("the secret is being changed already: that waits for %s", strings.Join(s.missing(), ", "))
		}
		return old.StartRotation(secret, term, len(s.membership.roster.members()) < 2), nil
	})
}

// send has a member store this node's ring. If the member has a later one, this node takes that.
func (s *secretChange) send(ctx context.Context, id string) error {
	p := s.membership.roster.peer(id)
	if p == nil || !p.contact(s.host.cfg.Clock.Boot(), s.host.window()) {
		return errors.New("it does not answer")
	}
	ctx, cancel := context.WithTimeout(ctx, ringBound)
	defer cancel()
	if err := s.host.hooks.cut(id); err != nil {
		return err
	}
	c, err := s.net.connect(ctx, p.address(), id, kindSecret)
	if err != nil {
		return err
	}
	defer closeConn(c)
	defer context.AfterFunc(ctx, func() { closeConn(c) })()
	request, err := json.Marshal(s.ring.Current())
	if err != nil {
		return err
	}
	response, err := c.RequestSealed(request)
	if err != nil {
		return err
	}
	theirs, err := datadir.ParseSecretSet(response)
	if err != nil {
		return err
	}
	s.note(id, storedRing{term: theirs.Term, step: theirs.Step, process: process{instance: c.Remote.Instance}.number()})
	return s.adopt(theirs, false)
}

// adopt switches to a secret set unless the current one is newer, and replaces the connections that
// use an outdated secret.
func (s *secretChange) adopt(set *datadir.SecretSet, fromLeader bool) error {
	old := s.ring.Current().Secrets
	changed, err := s.ring.Adopt(set, fromLeader)
	if changed && s.host.cfg.Renew != nil && len(old) > 0 && !bytes.Equal(old[0], set.Secrets[0]) {
		s.host.cfg.Renew()
	}
	if changed && !set.Rotating() {
		s.host.log.Info("the secret between nodes has changed")
		s.net.endpoint.DisconnectRetired()
	}
	return err
}

func (s *secretChange) note(id string, r storedRing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored[id] = r
}

// serve stores the ring of a leader, and answers with the one that this node has then.
func (s *secretChange) serve(c *peerconn.Conn) {
	err := c.RespondSealed(func(request []byte) ([]byte, error) {
		theirs, err := datadir.ParseSecretSet(request)
		if err != nil {
			return nil, err
		}
		if err := s.adopt(theirs, true); err != nil {
			s.host.log.Error("cannot store the secret between nodes", "err", err)
			return nil, err
		}
		return json.Marshal(s.ring.Current())
	})
	if err != nil {
		s.host.log.Debug("cannot exchange the secret between nodes", "node", c.Remote.From, "err", err)
	}
}

// Secret is the secret of this node's cluster, the new one while it changes; "" if there is none.
// Whoever knows it can join the cluster.
func (n *Node) Secret() string { return string(n.store.Secrets.Current().Latest()) }
