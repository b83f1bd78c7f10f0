package config

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Some Redis directives that have no effect would restrict access or staleness. An operator who
// sets one relies on it, so it is never ignored silently. CONFIG SET refuses to turn it on. In a
// config file it only causes a warning, because files that earlier releases accepted must load.

// A restriction is a Redis directive that can ask for more than Holdfast enforces.
type restriction struct {
	// unmet reports whether value asks for more than a node with configuration c enforces.
	unmet func(c *Config, value string) bool
	// instead describes the actual behavior and, if there is one, the remedy.
	instead string
}

// restrictions is indexed by canonical name. docs/reference/configuration.md explains why the other
// ignored directives need no entry.
var restrictions = map[string]restriction{
	"replica-read-only": {
		func(c *Config, value string) bool { return value == "yes" && c.ReplicaMode == ReplicaForward },
		"replicas forward writes to the master; to reject them, set replica-mode redis or use ACL rules",
	},
	"cluster-allow-reads-when-down": {
		func(c *Config, value string) bool {
			return value == "no" && (c.ReplicaMode == ReplicaRedis && c.ServeStaleData || c.ReadMode == ReadLocal)
		},
		"this node serves stale reads without a majority; set replica-serve-stale-data no, and do not use read-mode local",
	},
	"min-replicas-to-write": {
		exceedsMajority,
		"a write waits only for a majority of the voters; use WAIT for more, or set expected-voters if the cluster has grown",
	},
	"replica-announced": {
		unlessValue("yes"),
		"the Sentinel port lists every voter; to hide a node, set read-replica yes",
	},
	"tls-ciphersuites":          {unlessValue(""), "all TLS 1.3 cipher suites of Go's TLS library are accepted"},
	"tls-groups":                {unlessValue(""), "all default key exchange groups of Go's TLS library are accepted"},
	"tls-session-caching":       {unlessValue("yes"), resumesSessions},
	"tls-session-cache-timeout": {unlessValue("300"), resumesSessions},
	"tls-expected-peer-name": {
		unlessValue(""),
		"nodes are authenticated by their CA and by cluster-secret, so keep both private to the cluster",
	},
	"unixsocketgroup": {
		unlessValue(""),
		"the socket gets the process's group; to change that, set the setgid bit on the socket's directory",
	},
	"acl-pubsub-default": { // ignored only in sentinel.conf
		func(c *Config, value string) bool { return value == ResetChannels && c.ACLPubSubDefault == AllChannels },
		"the main config file's value also applies to the Sentinel port; add resetchannels to its users",
	},
}

const resumesSessions = "clients may resume a TLS session with a ticket for up to seven days"

func unlessValue(harmless string) func(*Config, string) bool {
	return func(_ *Config, value string) bool { return value != harmless }
}

// exceedsMajority reports whether value is more replicas than a majority of the voters is known to
// include.
func exceedsMajority(c *Config, value string) bool {
	voters := max(len(c.Peers), c.ExpectedVoters)
	if len(c.Join) > 0 || c.ReplicaOf != "" {
		voters = max(voters, 2)
	}

	wanted, _ := strconv.Atoi(value) // an invalid number has already been reported
	return wanted > voters/2
}

// checkEnforced returns an error if s is an ignored Redis directive whose value would restrict
// access or staleness more than c does.
func (c *Config) checkEnforced(s Setting) error {
	r, found := restrictions[s.Name]
	if !found || !r.unmet(c, strings.ToLower(s.Value)) {
		return nil
	}
	return fmt.Errorf("%s is not enforced: %s", s.Name, r.instead)
}

// Unenforced returns a warning for each setting in list that is ignored, although it would restrict
// access or staleness more than c does.
func (c *Config) Unenforced(list []Setting) (warnings []string) {
	for _, s := range list {
		f, found := redisconf.Find(s.Name)
		if !found {
			continue
		}
		if err := c.checkEnforced(Setting{f.Name, s.Value}); err != nil {
			warnings = append(warnings, err.Error())
		}
	}
	return warnings
}

// checkRestrictions returns an error if the changes from prev to next turn on a restriction that is
// not enforced. An unchanged value is accepted, because tools write back what CONFIG GET returns.
func (list changes) checkRestrictions(prev, next *Config) error {
	for _, ch := range list {
		if ch.foreign == nil || next.storedValue(ch.foreign) == prev.storedValue(ch.foreign) {
			continue
		}
		if err := next.checkEnforced(Setting{ch.foreign.Name, ch.value}); err != nil {
			return setError(ch.name, err)
		}
	}
	return nil
}
