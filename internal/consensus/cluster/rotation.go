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

// The cluster secret is rotated online in three steps. For each, the leader creates a new secret
// set and sends it to all members:
//
//  1. Dial with the old secret, and also accept the new one.
//  2. Dial with the new secret and still accept the old one.
//  3. Use only the new secret.
//
// The leader takes a step only after every member has stored the previous set, so any two members
// always accept each other's dialing secret. A member that is down blocks the rotation, and both
// secrets stay valid. After a failover, the new leader continues from the newest set that any
// member has.

// secretRotation distributes and rotates the leader's secret set. It is safe for concurrent use.
type secretRotation struct {
	host       *host
	net        *network
	keyring    *datadir.Keyring
	membership *Membership

	busy chan struct{} // held while secret sets are being sent

	mu     sync.Mutex
	stored map[string]setVersion // the set that each member has stored
	next   time.Duration         // earliest time of the next background attempt (clock.Mono)
}

// setVersion identifies the secret set that a process has stored.
type setVersion struct{ term, step, process uint64 }

const (
	rotationRetry      = time.Second     // delay between attempts to reach a member
	rotationTimeout    = 5 * time.Second // limit for a whole rotation
	sendSecretsTimeout = 2 * time.Second // limit for sending one set
)

func newSecretRotation(m *Membership) *secretRotation {
	return &secretRotation{
		host: m.host, net: m.net, keyring: m.net.store.Secrets, membership: m, busy: make(chan struct{}, 1), stored: map[string]setVersion{},
	}
}

// missing returns the members that are not known to have stored this node's secret set.
func (s *secretRotation) missing() (ids []string) {
	now := s.keyring.Current()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.membership.roster.members() {
		if m.ID == s.host.cfg.NodeID {
			continue
		}
		p, has := s.membership.roster.peer(m.ID), s.stored[m.ID]
		if p == nil || has.process == 0 || has.process != p.process() || has.term != now.Term || has.step != now.Step {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// watch periodically continues any rotation and sends the secret set to members that lack it.
func (s *secretRotation) watch(ctx context.Context) {
	now := clock.Mono()
	if _, leads := s.net.leader.establishedTerm(); !leads || now < s.next || !s.keyring.Current().Rotating() && len(s.missing()) == 0 {
		return
	}
	s.next = now + rotationRetry
	s.host.wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, rotationTimeout)
		defer cancel()
		if err := s.proceed(ctx); err != nil && ctx.Err() == nil {
			s.host.log.Debug("cluster secret is not yet synchronized", "err", err)
		}
	})
}

// proceed sends the secret set to all members and advances the rotation until it completes or a
// member fails to respond.
func (s *secretRotation) proceed(ctx context.Context) error {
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
		case len(s.missing()) > 0: // a member had a newer set or has restarted
			err = ctx.Err()
		case !s.keyring.Current().Rotating():
			return nil
		default:
			err = s.step(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// step advances the rotation if all members have the current secret set.
func (s *secretRotation) step(ctx context.Context) error {
	return s.replace(ctx, func(old *datadir.SecretSet, term uint64) (next datadir.SecretSet, err error) {
		if len(s.missing()) > 0 || !old.Rotating() {
			return *old, nil // a new member or a newer set appeared
		}
		return old.NextStep(term), nil
	})
}

// replace switches the leader to the secret set that successor returns, which may be the current
// set. It blocks membership changes while it runs.
func (s *secretRotation) replace(ctx context.Context, successor func(old *datadir.SecretSet, term uint64) (datadir.SecretSet, error)) error {
	release, err := s.membership.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	term, err := s.membership.confirm.confirmedTerm(ctx)
	if err != nil {
		return err
	}
	next, err := successor(s.keyring.Current(), term)
	if err != nil {
		return err
	}
	return s.adopt(&next, true)
}

// ErrSecretUnknown indicates that a secret rotation may still take effect.
var ErrSecretUnknown = errors.New("the new secret is not yet stored on a quorum; it may still take effect")

// ChangeSecret rotates the cluster secret and must be called on the leader. It returns the IDs of
// unreachable members. Both secrets stay valid until those members return and receive the new one.
func (n *Node) ChangeSecret(ctx context.Context, secret string) (waitsFor []string, err error) {
	s := n.rotation
	if secret == "" || len(secret) > datadir.MaxSecretBytes {
		return nil, fmt.Errorf("the secret must be 1 to %d bytes long", datadir.MaxSecretBytes)
	}
	ctx, cancel := context.WithTimeout(ctx, rotationTimeout)
	defer cancel()
	if err := s.proceed(ctx); err != nil { // a member may have a newer set
		s.host.log.Debug("failed to synchronize the cluster secret before rotating it", "err", err)
	}
	if err := s.start(ctx, []byte(secret)); err != nil {
		return nil, err
	}
	if err := s.proceed(ctx); err != nil {
		s.host.log.Info("cluster secret rotation is incomplete", "err", err)
	}
	if s.net.closed() {
		s.host.log.Info("cluster secret is now set; the Raft port will open after a restart")
	}
	if !s.keyring.Current().Rotating() {
		return nil, nil
	}
	waitsFor = s.missing()
	if members := len(n.roster.members()); members-len(waitsFor) <= members/2 {
		return waitsFor, ErrSecretUnknown
	}
	return waitsFor, nil
}

// SecretChange reports whether a secret rotation is in progress. On the leader, waitsFor lists the
// members that have not stored the current step.
func (n *Node) SecretChange() (changing bool, waitsFor []string) {
	changing = n.store.Secrets.Current().Rotating()
	if _, leads := n.establishedTerm(); changing && leads {
		waitsFor = n.rotation.missing()
	}
	return changing, waitsFor
}

func (s *secretRotation) start(ctx context.Context, secret []byte) error {
	return s.replace(ctx, func(old *datadir.SecretSet, term uint64) (next datadir.SecretSet, err error) {
		switch {
		case bytes.Equal(old.Latest(), secret):
			return *old, nil
		case old.Rotating():
			return next, fmt.Errorf("a secret rotation is already in progress and is waiting for %s", strings.Join(s.missing(), ", "))
		}
		return old.StartRotation(secret, term, len(s.membership.roster.members()) < 2), nil
	})
}

// send sends this node's secret set to a member and adopts the member's set if that is newer.
func (s *secretRotation) send(ctx context.Context, id string) error {
	p := s.membership.roster.peer(id)
	if p == nil || !p.inContact(s.host.cfg.Clock.Boot(), s.host.contactWindow()) {
		return errors.New("no response")
	}
	ctx, cancel := context.WithTimeout(ctx, sendSecretsTimeout)
	defer cancel()
	if err := s.host.hooks.partitioned(id); err != nil {
		return err
	}
	c, err := s.net.connect(ctx, p.address(), id, kindSecret)
	if err != nil {
		return err
	}
	defer closeConn(c)
	defer context.AfterFunc(ctx, func() { closeConn(c) })()
	request, err := json.Marshal(s.keyring.Current())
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
	s.recordStored(id, setVersion{term: theirs.Term, step: theirs.Step, process: process{instance: c.Remote.Instance}.number()})
	return s.adopt(theirs, false)
}

// adopt switches to a secret set unless the current one is newer. It then replaces the connections
// that use an outdated secret.
func (s *secretRotation) adopt(set *datadir.SecretSet, fromLeader bool) error {
	old := s.keyring.Current().Secrets
	changed, err := s.keyring.Adopt(set, fromLeader)
	if changed && s.host.cfg.Reconnect != nil && len(old) > 0 && !bytes.Equal(old[0], set.Secrets[0]) {
		s.host.cfg.Reconnect()
	}
	if changed && !set.Rotating() {
		s.host.log.Info("cluster secret changed")
		s.net.endpoint.DisconnectRetired()
	}
	return err
}

func (s *secretRotation) recordStored(id string, r setVersion) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored[id] = r
}

// serve stores the secret set sent by a leader and responds with this node's resulting set.
func (s *secretRotation) serve(c *peerconn.Conn) {
	err := c.RespondSealed(func(request []byte) ([]byte, error) {
		theirs, err := datadir.ParseSecretSet(request)
		if err != nil {
			return nil, err
		}
		if err := s.adopt(theirs, true); err != nil {
			s.host.log.Error("failed to store the cluster secret", "err", err)
			return nil, err
		}
		return json.Marshal(s.keyring.Current())
	})
	if err != nil {
		s.host.log.Debug("failed to exchange the cluster secret", "node", c.Remote.From, "err", err)
	}
}

// Secret returns the cluster secret (the new one during a rotation), or "" if there is none. Anyone
// who has it can join the cluster.
func (n *Node) Secret() string { return string(n.store.Secrets.Current().Latest()) }
