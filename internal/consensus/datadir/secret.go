package datadir

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/crypto/argon2"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

// MaxSecretBytes is the maximum length of a cluster secret.
const MaxSecretBytes = 1024

const (
	ringFormat = 1
	maxEnded   = 16 // secrets that are remembered as ended
)

// errSecret is why a node does not start that should talk to others.
var errSecret = errors.New("the nodes have nothing by which they know each other: set cluster-secret, masterauth or requirepass " +
	"to the same value on all of them; without it anyone who reaches the raft port could join")

// SecretSet are the secrets by which the nodes of a cluster know each other. Rings are ordered by Term
// and Step, and a node only replaces its ring by a later one. A ring never changes.
type SecretSet struct {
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

func (r *SecretSet) newer(than *SecretSet) bool {
	return r.Term > than.Term || r.Term == than.Term && r.Step > than.Step
}

func (r *SecretSet) same(as *SecretSet) bool {
	return r.Term == as.Term && r.Step == as.Step && slices.EqualFunc(r.Secrets, as.Secrets, bytes.Equal)
}

func (r *SecretSet) has(secret []byte) bool {
	return slices.ContainsFunc(r.Secrets, func(s []byte) bool { return bytes.Equal(s, secret) })
}

// Rotating reports whether a secret rotation is in progress.
func (r *SecretSet) Rotating() bool { return len(r.Secrets) > 1 }

// Latest is the secret that will be the only one; nil if there is none.
func (r *SecretSet) Latest() []byte {
	switch {
	case len(r.Secrets) == 0:
		return nil
	case r.Coming:
		return r.Secrets[1]
	}
	return r.Secrets[0]
}

// StartRotation is the ring after r that brings a new secret. With no other members that is the only one
// at once. term is that of the leader.
func (r *SecretSet) StartRotation(secret []byte, term uint64, alone bool) SecretSet {
	next := SecretSet{Format: ringFormat, Term: term, Step: r.Step + 1, Secrets: [][]byte{secret}, Ended: slices.Clone(r.Ended)}
	next.Ended = slices.DeleteFunc(next.Ended, func(name string) bool { return name == peerconn.Fingerprint(secret) })
	if len(r.Secrets) > 0 && !alone {
		next.Secrets, next.Coming = [][]byte{r.Secrets[0], secret}, true
	}
	return next
}

// NextStep is the ring after r while the secret changes.
func (r *SecretSet) NextStep(term uint64) SecretSet {
	next := SecretSet{Format: ringFormat, Term: term, Step: r.Step + 1, Ended: r.Ended}
	if r.Coming {
		next.Secrets = [][]byte{r.Secrets[1], r.Secrets[0]}
		return next
	}
	next.Secrets = r.Secrets[:1]
	next.Ended = append(slices.Clone(r.Ended), peerconn.Fingerprint(r.Secrets[1]))
	next.Ended = next.Ended[max(0, len(next.Ended)-maxEnded):]
	return next
}

// yields reports whether a node with r takes another ring instead. Rings from two configurations are
// not ordered: then the one that a leader sends counts.
func (r *SecretSet) yields(to *SecretSet, leaders bool) bool {
	return to.newer(r) || leaders && !r.newer(to) && !r.same(to)
}

// check refuses what cannot be a ring.
func (r *SecretSet) check() error {
	if err := raftlog.CheckFormat(r.Format, ringFormat); err != nil {
		return err
	}
	if len(r.Secrets) < 1 || len(r.Secrets) > 2 || r.Coming && !r.Rotating() || len(r.Ended) > maxEnded {
		return raftlog.ErrDamaged
	}
	for _, s := range r.Secrets {
		if len(s) == 0 || len(s) > MaxSecretBytes {
			return raftlog.ErrDamaged
		}
	}
	return nil
}

// DeriveSecret makes a secret of a password. It takes some tenths of a second and 64 MiB, so that
// nobody can try many passwords. The salt is fixed, because nodes that are to meet have nothing in
// common yet but the password.
func DeriveSecret(password string) string {
	const passes, kibibytes, lanes, size = 3, 64 << 10, 4, 32 // the second choice of RFC 9106
	salt := sha256.Sum256([]byte("holdfast secret between nodes"))
	return hex.EncodeToString(argon2.IDKey([]byte(password), salt[:16], passes, kibibytes, lanes, size))
}

// Keyring is the ring of this node, on disk and in use. An empty node takes its secret from the
// configuration at each start. A node that belongs to a cluster uses the stored ring, and only
// Node.ChangeSecret changes that. It is safe for concurrent use.
type Keyring struct {
	cfg   *Options
	log   *slog.Logger
	store *Dir
	keys  atomic.Pointer[keys]

	found bool // the ring was in the directory

	mu sync.Mutex // held while the ring changes
}

// keys are a ring as handshakes use it. They never change.
type keys struct {
	SecretSet
	own      []byte   // cluster-secret of this node's configuration, if the ring does not have it
	accepted [][]byte // the keys of all secrets, the one to prove first
}

func openKeyring(s *Dir) (*Keyring, error) {
	k := &Keyring{cfg: s.cfg, log: s.log, store: s}
	if err := os.RemoveAll(s.dir.ring() + ".tmp"); err != nil { // of a process that was killed
		return nil, fmt.Errorf("data directory: %w", err)
	}
	id := s.identity.Load()
	if id.Stage != StageEmpty {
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
		return k, k.replace(SecretSet{Format: ringFormat, Secrets: [][]byte{[]byte(secret)}})
	}
	k.use(SecretSet{})
	return k, nil
}

// load puts the stored ring in force, if there is one.
func (k *Keyring) load() error {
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
func (k *Keyring) use(r SecretSet) {
	next := &keys{SecretSet: r}
	if old := k.keys.Load(); old != nil {
		next.own = old.own
	}
	if r.has(next.own) || slices.Contains(r.Ended, peerconn.Fingerprint(next.own)) {
		next.own = nil
	}
	next.settle()
	k.keys.Store(next)
}

// settle computes the keys.
func (k *keys) settle() {
	k.accepted = nil
	for _, s := range k.Secrets {
		k.accepted = append(k.accepted, peerconn.DeriveKey(string(s)))
	}
	if k.own != nil {
		k.accepted = append(k.accepted, peerconn.DeriveKey(string(k.own)))
	}
}

// replace stores a ring and puts it in force. After a crash either the old or the new one is there.
// The lock is held, or the keyring is not shared yet.
func (k *Keyring) replace(r SecretSet) error {
	if err := k.store.dir.writeRing(&r, k.store.key); err != nil {
		return &WriteError{err}
	}
	k.use(r)
	return nil
}

// Current returns the secret set in use, which must not be modified.
func (k *Keyring) Current() *SecretSet { return &k.keys.Load().SecretSet }

// Keys returns the accepted handshake keys, starting with the one to dial with.
func (k *Keyring) Keys() [][]byte { return k.keys.Load().accepted }

// Adopt stores r and starts using it if it supersedes the current set. fromLeader breaks ties
// between sets that come from different config files.
func (k *Keyring) Adopt(r *SecretSet, fromLeader bool) (changed bool, err error) {
	if err := r.check(); err != nil {
		return false, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.Current().yields(r, fromLeader) {
		return false, nil
	}
	err = k.replace(*r)
	return err == nil, err
}

// compare looks whether the nodes of the cluster would accept the configured secret. One that they
// do not know is accepted by this node in addition: so the secret can be changed by restarting one
// node after the other, and a node that was away for long comes back with the present secret.
func (k *Keyring) compare(configured []byte) {
	now := k.keys.Load()
	switch {
	case len(configured) == 0 || now.has(configured):
	case slices.Contains(now.Ended, peerconn.Fingerprint(configured)):
		k.log.Warn("cluster-secret of this node was replaced by RAFT SECRET and is not valid any more: " +
			"write the present one into the configuration, or this node will be refused if it loses its disk")
	default:
		k.log.Warn("cluster-secret of this node is not the secret of its cluster: this node accepts both; " +
			"once all nodes have the new one, RAFT SECRET on the master makes it that of the cluster and ends the other")
		next := &keys{SecretSet: now.SecretSet, own: configured}
		next.settle()
		k.keys.Store(next)
	}
}

// CheckPassword does the same for a secret that was derived from a password. Such a secret does
// not change with the password.
func (k *Keyring) CheckPassword(ctx context.Context) {
	if !k.found || k.cfg.Secret != "" || k.cfg.Password == "" {
		return
	}
	derived := DeriveSecret(k.cfg.Password)
	if ctx.Err() == nil && !k.keys.Load().has([]byte(derived)) {
		k.log.Warn("the secret between the nodes was not made from the present masterauth or requirepass. The secret stays, " +
			"but with a wiped disk this node would be refused. Once all nodes have the new password, RAFT SECRET on the master accepts it")
	}
}
