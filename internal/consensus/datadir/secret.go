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
	secretFormat = 1
	maxRetired   = 16 // number of retired secrets to remember
)

var errNoSecret = errors.New("no cluster secret is configured: set cluster-secret, masterauth or requirepass " +
	"to the same value on all nodes; otherwise anyone who can reach the Raft port could join")

// SecretSet holds the secrets with which nodes authenticate each other. Sets are immutable and
// ordered by Term and Step, and a node replaces its set only with a newer one.
type SecretSet struct {
	Format int `json:"format"`
	// Term is the term of the leader that created the set, or 0 if it came from a config file.
	Term uint64 `json:"term"`
	Step uint64 `json:"step"`
	// Secrets holds one accepted secret, or two during a rotation. The first is used for dialing.
	Secrets [][]byte `json:"secrets"`
	// Incoming is set if the second secret is about to replace the first. Otherwise the second is
	// about to be retired.
	Incoming bool     `json:"coming,omitempty"`
	Retired  []string `json:"ended,omitempty"` // fingerprints of retired secrets, oldest first
}

func (r *SecretSet) newer(than *SecretSet) bool {
	return r.Term > than.Term || r.Term == than.Term && r.Step > than.Step
}

func (r *SecretSet) equal(as *SecretSet) bool {
	return r.Term == as.Term && r.Step == as.Step && slices.EqualFunc(r.Secrets, as.Secrets, bytes.Equal)
}

func (r *SecretSet) has(secret []byte) bool {
	return slices.ContainsFunc(r.Secrets, func(s []byte) bool { return bytes.Equal(s, secret) })
}

// Rotating reports whether a secret rotation is in progress.
func (r *SecretSet) Rotating() bool { return len(r.Secrets) > 1 }

// Latest returns the secret that remains after any rotation completes, or nil if there is none.
func (r *SecretSet) Latest() []byte {
	switch {
	case len(r.Secrets) == 0:
		return nil
	case r.Incoming:
		return r.Secrets[1]
	}
	return r.Secrets[0]
}

// StartRotation returns the secret set with which the leader of the given term introduces a new
// secret. If alone is true, the node is the only member, and the new secret replaces the old one
// immediately.
func (r *SecretSet) StartRotation(secret []byte, term uint64, alone bool) SecretSet {
	next := SecretSet{Format: secretFormat, Term: term, Step: r.Step + 1, Secrets: [][]byte{secret}, Retired: slices.Clone(r.Retired)}
	next.Retired = slices.DeleteFunc(next.Retired, func(name string) bool { return name == peerconn.Fingerprint(secret) })
	switch {
	case len(r.Secrets) == 0:
	case alone:
		next.retire(r.Secrets[0])
	default:
		next.Secrets, next.Incoming = [][]byte{r.Secrets[0], secret}, true
	}
	return next
}

// NextStep returns the successor of r during a rotation.
func (r *SecretSet) NextStep(term uint64) SecretSet {
	next := SecretSet{Format: secretFormat, Term: term, Step: r.Step + 1, Retired: r.Retired}
	if r.Incoming {
		next.Secrets = [][]byte{r.Secrets[1], r.Secrets[0]}
		return next
	}
	next.Secrets = r.Secrets[:1]
	next.retire(r.Secrets[1])
	return next
}

// retire adds a secret to Retired. It must be called before r is shared.
func (r *SecretSet) retire(secret []byte) {
	r.Retired = append(slices.Clone(r.Retired), peerconn.Fingerprint(secret))
	r.Retired = r.Retired[max(0, len(r.Retired)-maxRetired):]
}

// knows reports whether secret is one of the current or retired secrets.
func (r *SecretSet) knows(secret string) bool {
	return r.has([]byte(secret)) || slices.Contains(r.Retired, peerconn.Fingerprint([]byte(secret)))
}

// supersededBy reports whether a node should replace r with the given set. There is no order
// between sets that come from different config files, so in that case the leader's set wins.
func (r *SecretSet) supersededBy(to *SecretSet, fromLeader bool) bool {
	return to.newer(r) || fromLeader && !r.newer(to) && !r.equal(to)
}

func (r *SecretSet) check() error {
	if err := raftlog.CheckFormat(r.Format, secretFormat); err != nil {
		return err
	}
	if len(r.Secrets) < 1 || len(r.Secrets) > 2 || r.Incoming && !r.Rotating() || len(r.Retired) > maxRetired {
		return raftlog.ErrCorrupt
	}
	for _, s := range r.Secrets {
		if len(s) == 0 || len(s) > MaxSecretBytes {
			return raftlog.ErrCorrupt
		}
	}
	return nil
}

// DeriveSecret derives a cluster secret from a password. To slow down brute-force attacks, it takes
// a few hundred milliseconds and uses 64 MiB of memory. The salt is fixed because new nodes share
// nothing but the password.
func DeriveSecret(password string) string {
	// These Argon2id parameters are the second recommended option in RFC 9106.
	const passes, kibibytes, lanes, size = 3, 64 << 10, 4, 32
	salt := sha256.Sum256([]byte("holdfast secret between nodes"))
	return hex.EncodeToString(argon2.IDKey([]byte(password), salt[:16], passes, kibibytes, lanes, size))
}

// Keyring holds the node's current secret set and persists it. An empty node takes its secret from
// the configuration on every start. A cluster member uses the stored set, which only Adopt changes.
// A Keyring is safe for concurrent use.
type Keyring struct {
	opts  *Options
	log   *slog.Logger
	store *Dir
	keys  atomic.Pointer[keys]

	loaded bool // the set was loaded from disk
	// outdated is the latest secret as of startup, if the configured one was not in the set.
	outdated atomic.Pointer[[]byte]

	mu sync.Mutex // serializes changes
}

type keys struct {
	SecretSet
	accepted [][]byte // handshake keys; the first is used for dialing
}

func openKeyring(s *Dir) (*Keyring, error) {
	k := &Keyring{opts: s.opts, log: s.log, store: s}
	if err := os.RemoveAll(s.dir.secretPath() + ".tmp"); err != nil { // left by a killed process
		return nil, fmt.Errorf("data directory: %w", err)
	}
	id := s.identity.Load()
	if id.Stage != StageEmpty {
		if err := k.load(); err != nil || k.loaded {
			return k, err
		}
	}
	if err := s.opts.checkSecret(id); err != nil {
		return nil, err
	}
	secret := s.opts.Secret
	if secret == "" && s.opts.Password != "" {
		secret = DeriveSecret(s.opts.Password)
	}
	if secret != "" {
		return k, k.replace(SecretSet{Format: secretFormat, Secrets: [][]byte{[]byte(secret)}})
	}
	k.activate(SecretSet{})
	return k, nil
}

func (k *Keyring) load() error {
	stored, sealed, err := k.store.dir.readSecrets(k.store.key)
	if err != nil || stored == nil {
		return err
	}
	if err := k.opts.checkCopy(k.store.Identity(), stored); err != nil {
		return err
	}

	k.loaded = true
	k.activate(*stored)
	if sealed != (k.store.key != nil) { // "holdfast rekey" was interrupted
		return k.store.dir.writeSecrets(stored, k.store.key)
	}
	return nil
}

// ErrUnknownSecret is returned for a data directory that may be a copy from another deployment.
var ErrUnknownSecret = errors.New("the data directory belongs to a cluster that has never had the configured secret. " +
	"If the directory is a copy, empty it and use \"holdfast restore\" instead. " +
	"To change the secret, start with the previous configuration and run RAFT SECRET first (see holdfast runbook cloned-disk)")

// checkCopy returns ErrUnknownSecret unless the configuration belongs to the cluster that stored
// the given secrets. A copy would otherwise use the stored secret and addresses to take the place
// of the original node.
func (o *Options) checkCopy(id *Identity, stored *SecretSet) error {
	if o.Secret != "" {
		if !stored.knows(o.Secret) {
			return fmt.Errorf("cluster-secret: %w", ErrUnknownSecret)
		}
		return nil
	}

	// As with Redis, a password may be changed simply by editing the config files. A new password
	// therefore indicates a copy only if the addresses have changed too.
	if o.relocated(id) && o.Password != "" && !stored.knows(DeriveSecret(o.Password)) {
		return fmt.Errorf("both the node's address and the password from which it derives the cluster secret have changed: %w", ErrUnknownSecret)
	}
	return nil
}

// relocated reports whether the configuration places the node elsewhere than the data directory
// does. It is false without "peers" or "join", because the address may then change on every start.
func (o *Options) relocated(id *Identity) bool {
	stored := func(p Peer) bool { return slices.Contains(id.Peers, p) }
	if o.listed() {
		// The stored list is not updated, so it may predate the move of a single node.
		return len(id.Peers) > 1 && !slices.ContainsFunc(o.Peers, stored)
	}
	return o.Join && o.Addr != "" && !stored(o.ownPeer())
}

func (k *Keyring) activate(r SecretSet) {
	next := &keys{SecretSet: r}
	for _, s := range r.Secrets {
		next.accepted = append(next.accepted, peerconn.DeriveKey(string(s)))
	}
	k.keys.Store(next)
}

// replace atomically stores r and activates it. Once k is shared, the caller must hold k.mu.
func (k *Keyring) replace(r SecretSet) error {
	if err := k.store.dir.writeSecrets(&r, k.store.key); err != nil {
		return &WriteError{err}
	}
	k.activate(r)
	return nil
}

// Current returns the secret set in use, which must not be modified.
func (k *Keyring) Current() *SecretSet { return &k.keys.Load().SecretSet }

// Keys returns the accepted handshake keys, starting with the one to dial with.
func (k *Keyring) Keys() [][]byte { return k.keys.Load().accepted }

// Adopt stores and activates r if r supersedes the current set. fromLeader breaks ties between sets
// that come from different config files.
func (k *Keyring) Adopt(r *SecretSet, fromLeader bool) (changed bool, err error) {
	if err := r.check(); err != nil {
		return false, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.Current().supersededBy(r, fromLeader) {
		return false, nil
	}
	err = k.replace(*r)
	return err == nil, err
}

// CheckConfigured determines the result of Differs. It warns if the stored secret was not derived
// from the configured password, which happens when the password is changed.
func (k *Keyring) CheckConfigured(ctx context.Context) {
	latest := k.Current().Latest()
	if !k.loaded || k.opts.Secret == "" && k.opts.Password == "" || k.HasConfigured() || ctx.Err() != nil {
		return
	}
	k.outdated.Store(&latest)
	if k.opts.Secret == "" {
		k.log.Warn("the cluster secret was not derived from the current masterauth or requirepass, so this node would be rejected " +
			"if it lost its disk. Once all nodes have the new password, run RAFT SECRET on the master")
		return
	}
	k.log.Warn("this node's cluster-secret was retired by RAFT SECRET: " +
		"configure the current secret, or the node will be rejected if it loses its disk")
}

// HasConfigured reports whether the set includes the secret that this node would use if its
// directory were empty. It is slow if that secret is derived from a password.
func (k *Keyring) HasConfigured() bool {
	secret := k.opts.Secret
	if secret == "" {
		secret = DeriveSecret(k.opts.Password)
	}
	return k.keys.Load().has([]byte(secret))
}

// Differs reports whether this node started with another secret than the cluster's, and the
// cluster has not changed its secret since.
func (k *Keyring) Differs() bool {
	latest := k.outdated.Load()
	return latest != nil && bytes.Equal(*latest, k.Current().Latest())
}
