package registry

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/store"
)

// settingsCheck finds settings that differ where they should not. Some are set on each node
// and should be the same on all: after a failover clients would meet the difference. Nodes
// send hashes of them. Replicated settings may differ from those this node was started with.
type SettingsCheck struct {
	log        *slog.Logger
	registry   *Registry
	secret     func() string  // between the nodes, "" if there is none
	configured store.Settings // the replicated settings this node was started with

	lastHashes atomic.Pointer[hashCache]
	// unequal are, by setting, the ids of the nodes that have another value than this one.
	// Only compare stores it.
	mismatches atomic.Pointer[map[string][]string]
	compared   bool // configured was compared with the cluster's settings; of compare
}

// NewSettingsCheck returns a SettingsCheck for a node that was started with the configured
// replicated settings.
func NewSettingsCheck(log *slog.Logger, r *Registry, configured store.Settings, secret func() string) *SettingsCheck {
	return &SettingsCheck{log: log, registry: r, configured: configured, secret: secret}
}

// hashes are those of one configuration, by setting.
type hashCache struct {
	config *config.Config
	secret string
	byName map[string]string
}

// hashes are those of the settings in force on this node.
func (s *SettingsCheck) Hashes() map[string]string {
	c, secret := s.registry.settings.Config(), s.secret()
	h := s.lastHashes.Load()
	if h == nil || h.config != c || h.secret != secret {
		h = &hashCache{c, secret, hashCommon(c, secret)}
		s.lastHashes.Store(h)
	}
	return h.byName
}

// hashCommon hashes the common settings with a key made of the secret between the nodes. Without the
// secret nobody who reads the traffic between the nodes can try passwords. A cluster without a
// secret sends no hashes.
func hashCommon(c *config.Config, secret string) map[string]string {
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
	for _, setting := range c.Common() {
		byName[setting.Name] = hash(setting.Name + "\x00" + setting.Value)
	}
	return byName
}

// ofSecret is the name of the hash that depends on the secret alone. Nodes may have different secrets
// while it changes; then their hashes cannot be compared.
const secretKey = ""

// differing are the settings of which another node has another value, in order.
func (s *SettingsCheck) Mismatched() []string {
	if m := s.mismatches.Load(); m != nil {
		return slices.Sorted(maps.Keys(*m))
	}
	return nil
}

// overridden reports whether the cluster's settings differ from those this node was started
// with. notify-keyspace-events may: Spring Session and others set it when they start.
func (s *SettingsCheck) Overridden() bool {
	sys := s.registry.System()
	if sys == nil || sys.Settings == (store.Settings{}) {
		return false
	}
	configured := s.configured
	configured.NotifyEvents = sys.Settings.NotifyEvents
	return sys.Settings != configured
}

// compare compares this node's settings with those of the cluster and of the other nodes, and
// logs what has changed. Only the goroutine of roles calls it.
func (s *SettingsCheck) Compare(v *cluster.View) {
	if sys := s.registry.System(); v.Ready && sys != nil && sys.Settings != (store.Settings{}) && !s.compared {
		s.compared = true
		if s.Overridden() {
			s.log.Warn("the cluster's settings are used instead of this node's",
				"cluster", fmt.Sprintf("%+v", sys.Settings), "node", fmt.Sprintf("%+v", s.configured))
			if warning := config.EvictionWarning(sys.Settings.MaxMemory, sys.Settings.Policy); warning != "" {
				s.log.Warn(warning)
			}
		}
	}
	var last map[string][]string
	if m := s.mismatches.Load(); m != nil {
		last = *m
	}
	next := s.differences(v, last)
	if maps.EqualFunc(last, next, slices.Equal) {
		return
	}
	s.mismatches.Store(&next)
	for name, nodes := range next {
		if !slices.Equal(nodes, last[name]) {
			s.log.Warn("other nodes have another value of this setting; clients may fail when the master changes",
				"setting", name, "nodes", strings.Join(nodes, ","))
		}
	}
	for name := range last {
		if next[name] == nil {
			s.log.Info("all nodes have the same value again", "setting", name)
		}
	}
}

// differences returns the nodes that have another value, by setting. For a node that does not
// answer, or has another secret, the last result stands.
func (s *SettingsCheck) differences(v *cluster.View, last map[string][]string) map[string][]string {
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
