// Package rotation rotates the cluster secret while the nodes are running.
package rotation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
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

// Config holds what a Rotator needs from the rest of the node.
type Config struct {
	Host    *host.Host
	Roster  *roster.Roster
	Net     *peernet.Network
	Keyring *datadir.Keyring
	// Hold blocks membership changes until release is called.
	Hold func(ctx context.Context) (release func(), err error)
	// Confirm runs a probe round and returns the term that this node leads.
	Confirm func(ctx context.Context) (term uint64, err error)
	// Reconnect is called when this node starts dialing with a new secret. It may be nil.
	Reconnect func()
}

// Rotator distributes and rotates the leader's secret set. It is safe for concurrent use.
type Rotator struct {
	cfg  Config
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

// New returns a Rotator.
func New(cfg Config) *Rotator {
	return &Rotator{cfg: cfg, busy: make(chan struct{}, 1), stored: map[string]setVersion{}}
}

// missing returns the members that are not known to have stored this node's secret set.
func (s *Rotator) missing() (ids []string) {
	now := s.cfg.Keyring.Current()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.cfg.Roster.Members() {
		if m.ID == s.cfg.Host.ID {
			continue
		}
		p, has := s.cfg.Roster.Peer(m.ID), s.stored[m.ID]
		if p == nil || has.process == 0 || has.process != p.Process() || has.term != now.Term || has.step != now.Step {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Watch periodically continues any rotation and sends the secret set to members that lack it.
func (s *Rotator) Watch(ctx context.Context) {
	now := clock.Mono()
	if _, leads := s.cfg.Host.EstablishedTerm(); !leads || now < s.next || !s.cfg.Keyring.Current().Rotating() && len(s.missing()) == 0 {
		return
	}
	s.next = now + rotationRetry
	s.cfg.Host.Tasks.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, rotationTimeout)
		defer cancel()
		if err := s.proceed(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Host.Log.Debug("cluster secret is not yet synchronized", "err", err)
		}
	})
}

// proceed sends the secret set to all members and advances the rotation until it completes or a
// member fails to respond.
func (s *Rotator) proceed(ctx context.Context) error {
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
		case !s.cfg.Keyring.Current().Rotating():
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
func (s *Rotator) step(ctx context.Context) error {
	return s.replace(ctx, func(old *datadir.SecretSet, term uint64) (next datadir.SecretSet, err error) {
		if len(s.missing()) > 0 || !old.Rotating() {
			return *old, nil // a new member or a newer set appeared
		}
		return old.NextStep(term), nil
	})
}

// replace switches the leader to the secret set that successor returns, which may be the current
// set. It blocks membership changes while it runs.
func (s *Rotator) replace(ctx context.Context, successor func(old *datadir.SecretSet, term uint64) (datadir.SecretSet, error)) error {
	release, err := s.cfg.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	term, err := s.cfg.Confirm(ctx)
	if err != nil {
		return err
	}
	next, err := successor(s.cfg.Keyring.Current(), term)
	if err != nil {
		return err
	}
	return s.adopt(&next, true)
}

// ErrSecretUnknown indicates that a secret rotation may still take effect.
var ErrSecretUnknown = errors.New("the new secret is not yet stored on a quorum; it may still take effect")

// Rotate rotates the cluster secret and must be called on the leader. It returns the IDs of
// unreachable members. Both secrets stay valid until those members return and receive the new one.
//
// Every member receives the new secret, including one that joined with a leaked secret. If trusted
// lists any node IDs, Rotate therefore fails if the cluster has a member that is not among them.
func (s *Rotator) Rotate(ctx context.Context, secret string, trusted ...string) (waitsFor []string, err error) {
	if secret == "" || len(secret) > datadir.MaxSecretBytes {
		return nil, fmt.Errorf("the secret must be 1 to %d bytes long", datadir.MaxSecretBytes)
	}
	ctx, cancel := context.WithTimeout(ctx, rotationTimeout)
	defer cancel()
	if err := s.proceed(ctx); err != nil { // a member may have a newer set
		s.cfg.Host.Log.Debug("failed to synchronize the cluster secret before rotating it", "err", err)
	}
	if err := s.start(ctx, []byte(secret), trusted); err != nil {
		return nil, err
	}
	if err := s.proceed(ctx); err != nil {
		s.cfg.Host.Log.Info("cluster secret rotation is incomplete", "err", err)
	}
	if s.cfg.Net.Closed() {
		s.cfg.Host.Log.Info("cluster secret is now set; the Raft port will open after a restart")
	}
	if !s.cfg.Keyring.Current().Rotating() {
		return nil, nil
	}
	waitsFor = s.missing()
	if members := len(s.cfg.Roster.Members()); members-len(waitsFor) <= members/2 {
		return waitsFor, ErrSecretUnknown
	}
	return waitsFor, nil
}

// Status reports whether a secret rotation is in progress. On the leader, waitsFor lists the
// members that have not stored the current step.
func (s *Rotator) Status() (changing bool, waitsFor []string) {
	changing = s.cfg.Keyring.Current().Rotating()
	if _, leads := s.cfg.Host.EstablishedTerm(); changing && leads {
		waitsFor = s.missing()
	}
	return changing, waitsFor
}

func (s *Rotator) start(ctx context.Context, secret []byte, trusted []string) error {
	return s.replace(ctx, func(old *datadir.SecretSet, term uint64) (next datadir.SecretSet, err error) {
		// No node can join after this check: membership changes are blocked until the new set is
		// stored, and from then on joining requires the new secret.
		if err := s.checkMembers(trusted); err != nil {
			return next, err
		}

		switch {
		case bytes.Equal(old.Latest(), secret):
			return *old, nil
		case old.Rotating():
			return next, fmt.Errorf("a secret rotation is already in progress and is waiting for %s", strings.Join(s.missing(), ", "))
		}
		return old.StartRotation(secret, term, len(s.cfg.Roster.Members()) < 2), nil
	})
}

// checkMembers returns an error if trusted is not empty and omits a member.
func (s *Rotator) checkMembers(trusted []string) error {
	if len(trusted) == 0 {
		return nil
	}

	for _, m := range s.cfg.Roster.Members() {
		if !slices.Contains(trusted, m.ID) {
			return fmt.Errorf("member %s at %s is not listed but would receive the new secret; "+
				"list it, or remove it with RAFT REMOVE", m.ID, m.Addr)
		}
	}
	return nil
}

// send sends this node's secret set to a member and adopts the member's set if that is newer.
func (s *Rotator) send(ctx context.Context, id string) error {
	p := s.cfg.Roster.Peer(id)
	if p == nil || !p.InContact() {
		return errors.New("no response")
	}
	ctx, cancel := context.WithTimeout(ctx, sendSecretsTimeout)
	defer cancel()
	c, err := s.cfg.Net.Dial(ctx, p, peernet.KindSecret)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	request, err := json.Marshal(s.cfg.Keyring.Current())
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
	s.recordStored(id, setVersion{term: theirs.Term, step: theirs.Step, process: roster.ProcessID(c.Remote.Instance)})
	return s.adopt(theirs, false)
}

// adopt switches to a secret set unless the current one is newer. It then replaces the connections
// that use an outdated secret.
func (s *Rotator) adopt(set *datadir.SecretSet, fromLeader bool) error {
	old := s.cfg.Keyring.Current().Secrets
	changed, err := s.cfg.Keyring.Adopt(set, fromLeader)
	if changed && s.cfg.Reconnect != nil && len(old) > 0 && !bytes.Equal(old[0], set.Secrets[0]) {
		s.cfg.Reconnect()
	}
	if changed && !set.Rotating() {
		s.cfg.Host.Log.Info("cluster secret changed")
		s.cfg.Net.Endpoint.DisconnectRetired()
	}
	return err
}

func (s *Rotator) recordStored(id string, r setVersion) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored[id] = r
}

// Serve stores the secret set sent by a leader and responds with this node's resulting set.
func (s *Rotator) Serve(c *peerconn.Conn) {
	err := c.RespondSealed(func(request []byte) ([]byte, error) {
		theirs, err := datadir.ParseSecretSet(request)
		if err != nil {
			return nil, err
		}
		if err := s.adopt(theirs, true); err != nil {
			s.cfg.Host.Log.Error("failed to store the cluster secret", "err", err)
			return nil, err
		}
		return json.Marshal(s.cfg.Keyring.Current())
	})
	if err != nil {
		s.cfg.Host.Log.Debug("failed to exchange the cluster secret", "node", c.Remote.From, "err", err)
	}
}
