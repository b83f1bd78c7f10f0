package cluster

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/crypto/argon2"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

const (
	ringFormat = 1
	maxSecret  = 1024 // bytes
	maxEnded   = 16   // secrets that are remembered as ended
)

// errSecret is why a node does not start that should talk to others.
var errSecret = errors.New("the nodes have nothing by which they know each other: set cluster-secret, masterauth or requirepass " +
	"to the same value on all of them; without it anyone who reaches the raft port could join")

// ring are the secrets by which the nodes of a cluster know each other. Rings are ordered by Term
// and Step, and a node only replaces its ring by a later one. A ring never changes.
type ring struct {
	Format int    `json:"format"`
	Term   uint64 `json:"term"` // of the leader that has made it; 0 for one from a configuration
	Step   uint64 `json:"step"`
	// Secrets are accepted from other nodes. The first one is what this node proves to them. There
	// are two while the secret changes.
	Secrets [][]byte `json:"secrets"`
	// Coming says that the second secret replaces the first one. Without it the second one is about
	// to end.
	Coming bool     `json:"coming,omitempty"`
	Ended  []string `json:"ended,omitempty"` // names of secrets that count no more, the latest last
}

func (r *ring) newer(than *ring) bool {
	return r.Term > than.Term || r.Term == than.Term && r.Step > than.Step
}

func (r *ring) same(as *ring) bool {
	return r.Term == as.Term && r.Step == as.Step && slices.EqualFunc(r.Secrets, as.Secrets, bytes.Equal)
}

func (r *ring) has(secret []byte) bool {
	return slices.ContainsFunc(r.Secrets, func(s []byte) bool { return bytes.Equal(s, secret) })
}

func (r *ring) changing() bool { return len(r.Secrets) > 1 }

// last is the secret that will be the only one; nil if there is none.
func (r *ring) last() []byte {
	switch {
	case len(r.Secrets) == 0:
		return nil
	case r.Coming:
		return r.Secrets[1]
	}
	return r.Secrets[0]
}

// replacing is the ring after r that brings a new secret. With no other members that is the only one
// at once. term is that of the leader.
func (r *ring) replacing(secret []byte, term uint64, alone bool) ring {
	next := ring{Format: ringFormat, Term: term, Step: r.Step + 1, Secrets: [][]byte{secret}, Ended: slices.Clone(r.Ended)}
	next.Ended = slices.DeleteFunc(next.Ended, func(name string) bool { return name == nameOf(secret) })
	if len(r.Secrets) > 0 && !alone {
		next.Secrets, next.Coming = [][]byte{r.Secrets[0], secret}, true
	}
	return next
}

// advanced is the ring after r while the secret changes.
func (r *ring) advanced(term uint64) ring {
	next := ring{Format: ringFormat, Term: term, Step: r.Step + 1, Ended: r.Ended}
	if r.Coming {
		next.Secrets = [][]byte{r.Secrets[1], r.Secrets[0]}
		return next
	}
	next.Secrets = r.Secrets[:1]
	next.Ended = append(slices.Clone(r.Ended), nameOf(r.Secrets[1]))
	next.Ended = next.Ended[max(0, len(next.Ended)-maxEnded):]
	return next
}

// yields reports whether a node with r takes another ring instead. Rings from two configurations are
// not ordered: then the one that a leader sends counts.
func (r *ring) yields(to *ring, leaders bool) bool {
	return to.newer(r) || leaders && !r.newer(to) && !r.same(to)
}

// check refuses what cannot be a ring.
func (r *ring) check() error {
	if err := raftlog.CheckFormat(r.Format, ringFormat); err != nil {
		return err
	}
	if len(r.Secrets) < 1 || len(r.Secrets) > 2 || r.Coming && !r.changing() || len(r.Ended) > maxEnded {
		return raftlog.ErrDamaged
	}
	for _, s := range r.Secrets {
		if len(s) == 0 || len(s) > maxSecret {
			return raftlog.ErrDamaged
		}
	}
	return nil
}

// nameOf names a secret without telling it to those who do not know it.
func nameOf(secret []byte) string {
	return hex.EncodeToString(proof(key(string(secret)), "holdfast name of a secret")[:8])
}

// DeriveSecret makes a secret of a password. It takes some tenths of a second and 64 MiB, so that
// nobody can try many passwords. The salt is fixed, because nodes that are to meet have nothing in
// common yet but the password.
func DeriveSecret(password string) string {
	const passes, kibibytes, lanes, size = 3, 64 << 10, 4, 32 // the second choice of RFC 9106
	salt := sha256.Sum256([]byte("holdfast secret between nodes"))
	return hex.EncodeToString(argon2.IDKey([]byte(password), salt[:16], passes, kibibytes, lanes, size))
}

// keyring is the ring of this node, on disk and in use. An empty node takes its secret from the
// configuration at each start. A node that belongs to a cluster uses the stored ring, and only
// Node.ChangeSecret changes that. It is safe for concurrent use.
type keyring struct {
	*host
	store *storage
	keys  atomic.Pointer[keys]

	found bool   // the ring was in the directory
	ended func() // called after a secret has ended

	mu sync.Mutex // held while the ring changes
}

// keys are a ring as handshakes use it. They never change.
type keys struct {
	ring
	own      []byte   // cluster-secret of this node's configuration, if the ring does not have it
	accepted [][]byte // the keys of all secrets, the one to prove first
}

func openKeyring(s *storage) (*keyring, error) {
	k := &keyring{host: s.host, store: s, ended: func() {}}
	if err := os.RemoveAll(s.dir.ring() + ".tmp"); err != nil { // of a process that was killed
		return nil, fmt.Errorf("data directory: %w", err)
	}
	id := s.identity.Load()
	if id.Stage != stageEmpty {
		if err := k.load(); err != nil || k.found {
			return k, err
		}
	}
	if err := s.cfg.checkSecret(id); err != nil {
		return nil, err
	}
	secret := s.cfg.Secret
	if secret == "" && s.cfg.Password != "" {
		secret = DeriveSecret(s.cfg.Password)
	}
	if secret != "" {
		return k, k.replace(ring{Format: ringFormat, Secrets: [][]byte{[]byte(secret)}})
	}
	k.use(ring{})
	return k, nil
}

// load puts the stored ring in force, if there is one.
func (k *keyring) load() error {
	stored, sealed, err := k.store.dir.readRing(k.store.key)
	if err != nil || stored == nil {
		return err
	}
	k.found = true
	k.use(*stored)
	k.compare([]byte(k.cfg.Secret))
	if sealed != (k.store.key != nil) { // "holdfast rekey" was killed
		return k.store.dir.writeRing(stored, k.store.key)
	}
	return nil
}

// use puts a ring in force.
func (k *keyring) use(r ring) {
	next := &keys{ring: r}
	if old := k.keys.Load(); old != nil {
		next.own = old.own
	}
	if r.has(next.own) || slices.Contains(r.Ended, nameOf(next.own)) {
		next.own = nil
	}
	next.settle()
	k.keys.Store(next)
}

// settle computes the keys.
func (k *keys) settle() {
	k.accepted = nil
	for _, s := range k.Secrets {
		k.accepted = append(k.accepted, key(string(s)))
	}
	if k.own != nil {
		k.accepted = append(k.accepted, key(string(k.own)))
	}
}

// accept reports whether a key is valid.
func (k *keys) accept(key []byte) bool {
	return slices.ContainsFunc(k.accepted, func(a []byte) bool { return bytes.Equal(a, key) })
}

// replace stores a ring and puts it in force. After a crash either the old or the new one is there.
// The lock is held, or the keyring is not shared yet.
func (k *keyring) replace(r ring) error {
	if err := k.store.dir.writeRing(&r, k.store.key); err != nil {
		return &storeError{err}
	}
	k.use(r)
	return nil
}

// adopt replaces the ring by another one, unless this one is later. See yields.
func (k *keyring) adopt(r *ring, leaders bool) error {
	if err := r.check(); err != nil {
		return err
	}
	before := k.keys.Load()
	changed, err := k.take(r, leaders)
	if changed && k.cfg.Renew != nil && len(before.Secrets) > 0 && !bytes.Equal(before.Secrets[0], r.Secrets[0]) {
		k.cfg.Renew()
	}
	if changed && !r.changing() {
		k.log.Info("the secret between nodes has changed")
		k.ended()
	}
	return err
}

func (k *keyring) take(r *ring, leaders bool) (changed bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.keys.Load().yields(r, leaders) {
		return false, nil
	}
	err = k.replace(*r)
	return err == nil, err
}

// compare looks whether the nodes of the cluster would accept the configured secret. One that they
// do not know is accepted by this node in addition: so the secret can be changed by restarting one
// node after the other, and a node that was away for long comes back with the present secret.
func (k *keyring) compare(configured []byte) {
	now := k.keys.Load()
	switch {
	case len(configured) == 0 || now.has(configured):
	case slices.Contains(now.Ended, nameOf(configured)):
		k.log.Warn("cluster-secret of this node was replaced by RAFT SECRET and is not valid any more: " +
			"write the present one into the configuration, or this node will be refused if it loses its disk")
	default:
		k.log.Warn("cluster-secret of this node is not the secret of its cluster: this node accepts both; " +
			"once all nodes have the new one, RAFT SECRET on the master makes it that of the cluster and ends the other")
		next := &keys{ring: now.ring, own: configured}
		next.settle()
		k.keys.Store(next)
	}
}

// comparePassword does the same for a secret that was derived from a password. Such a secret does
// not change with the password.
func (k *keyring) comparePassword(ctx context.Context) {
	if !k.found || k.cfg.Secret != "" || k.cfg.Password == "" {
		return
	}
	derived := DeriveSecret(k.cfg.Password)
	if ctx.Err() == nil && !k.keys.Load().has([]byte(derived)) {
		k.log.Warn("the secret between the nodes was not made from the present masterauth or requirepass. The secret stays, " +
			"but with a wiped disk this node would be refused. Once all nodes have the new password, RAFT SECRET on the master accepts it")
	}
}

// Secret is the secret of this node's cluster, the new one while it changes; "" if there is none.
// Whoever knows it can join the cluster.
func (n *Node) Secret() string { return string(n.store.secrets.keys.Load().last()) }
