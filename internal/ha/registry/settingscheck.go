package registry

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/acl"
)

// SettingsCheck detects configuration drift. Some per-node settings should be equal on all nodes,
// or clients would see a difference after a failover. Nodes compare these settings by exchanging
// hashes.
type SettingsCheck struct {
	log      *slog.Logger
	registry *Registry
	secret   func() string // returns the cluster secret, or ""

	sentinelUsers *acl.Users
	authorities   func() string

	lastHashes atomic.Pointer[hashCache]
	// mismatches maps setting names to the peers that have a different value. It is never nil, and
	// is replaced only by Compare.
	mismatches atomic.Pointer[map[string][]string]
}

// NewSettingsCheck returns a SettingsCheck. authorities identifies the CAs that this node trusts.
func NewSettingsCheck(log *slog.Logger, r *Registry, secret func() string,
	sentinelUsers *acl.Users, authorities func() string,
) *SettingsCheck {
	s := &SettingsCheck{log: log, registry: r, secret: secret, sentinelUsers: sentinelUsers, authorities: authorities}
	s.mismatches.Store(new(map[string][]string))
	return s
}

type hashCache struct {
	config      *config.Config
	secret      string
	authorities string
	byName      map[string]string
}

// Hashes returns the hashes of this node's current settings, by name.
func (s *SettingsCheck) Hashes() map[string]string {
	c, secret, authorities := s.registry.settings.Config(), s.secret(), s.authorities()
	h := s.lastHashes.Load()
	if h == nil || h.config != c || h.secret != secret || h.authorities != authorities {
		access := append(AccessSettings(c, s.sentinelUsers), Group("trusted CAs", authorities))
		h = &hashCache{c, secret, authorities, hashCommon(c, secret, access...)}
		s.lastHashes.Store(h)
	}
	return h.byName
}

// hashCommon hashes the settings that should be equal on all nodes. The hashes are keyed with the
// cluster secret, so that an eavesdropper cannot brute-force passwords. It returns nil if there is
// no secret.
func hashCommon(c *config.Config, secret string, access ...config.Setting) map[string]string {
	if secret == "" {
		return nil
	}
	const size = 8 // bytes; enough to distinguish two values
	hash := func(text string) string {
		mac := hmac.New(sha256.New, []byte("holdfast settings\x00"+secret))
		mac.Write([]byte(text))
		return hex.EncodeToString(mac.Sum(nil)[:size])
	}
	byName := map[string]string{secretKey: hash("")}
	for _, setting := range append(c.Common(), access...) {
		byName[setting.Name] = hash(setting.Name + "\x00" + setting.Value)
	}
	return byName
}

// secretKey is the map key for a hash that depends only on the cluster secret. During a rotation,
// this hash reveals which peers use a different secret. The other hashes from those peers cannot be
// compared.
const secretKey = ""

// Mismatched returns the sorted names of the settings that differ on at least one peer.
func (s *SettingsCheck) Mismatched() []string { return slices.Sorted(maps.Keys(*s.mismatches.Load())) }

// Annotate adds to each node of c the settings in which it differs from this node.
func (s *SettingsCheck) Annotate(c *status.Cluster) {
	mismatches := *s.mismatches.Load()
	for _, name := range slices.Sorted(maps.Keys(mismatches)) {
		for _, id := range mismatches[name] {
			if n := c.Find(id); n != nil {
				n.Health.Mismatched = append(n.Health.Mismatched, name)
			}
		}
	}
}

// Compare checks this node's settings against the peers', and logs any changes.
// It must not be called concurrently.
func (s *SettingsCheck) Compare(v *raftnode.View) {
	last := *s.mismatches.Load()
	next := s.differences(v, last)
	if maps.EqualFunc(last, next, slices.Equal) {
		return
	}
	s.mismatches.Store(&next)
	for name, nodes := range next {
		if !slices.Equal(nodes, last[name]) {
			s.log.Warn("setting differs on other nodes; clients may fail after a failover",
				"setting", name, "nodes", strings.Join(nodes, ","))
		}
	}
	for name := range last {
		if next[name] == nil {
			s.log.Info("setting matches on all nodes again", "setting", name)
		}
	}
}

// differences returns, for each setting, the peers with a different value. For a peer that is
// unreachable or uses a different secret, the previous result is kept.
func (s *SettingsCheck) differences(v *raftnode.View, last map[string][]string) map[string][]string {
	next := map[string][]string{}
	ours := s.Hashes()
	for i := range v.Peers {
		p := &v.Peers[i]
		theirs := s.registry.peerRecord(p).attrs.Hashes
		known := p.Contact && theirs[secretKey] == ours[secretKey]
		for name, own := range ours {
			differs := slices.Contains(last[name], p.ID)
			if hash, sent := theirs[name]; known && name != secretKey {
				differs = sent && hash != own
			}
			if differs {
				next[name] = append(next[name], p.ID)
			}
		}
	}
	return next
}
