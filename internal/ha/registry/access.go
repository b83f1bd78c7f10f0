package registry

import (
	"fmt"
	"slices"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/acl"
)

// AccessSettings returns the authentication and TLS settings that should be equal on all nodes,
// other than the replicated ones and those in config.Config.Common. Paths and port numbers may
// differ, so they are left out. Related directives form one setting, because every ping carries a
// hash of each. The values contain passwords.
func AccessSettings(c *config.Config, sentinelUsers *acl.Users) []config.Setting {
	rules := map[string][]string{}
	for u := range sentinelUsers.All() {
		list := u.Rules()
		slices.Sort(list[len(u.Flags()):][:len(u.Hashes())]) // the order of passwords is irrelevant
		rules[u.Name()] = list
	}

	data, sentinel := c.TLS, c.SentinelPortTLS()
	return []config.Setting{
		Group("Sentinel access", rules, c.SentinelProtected),
		Group("replication login", c.MasterUser, c.MasterAuth),
		Group("metrics passwords", c.MetricsRequirePass, c.MetricsRequirePassOld),
		Group("TLS ports", c.NodesUseTLS(), c.MetricsTLS,
			encryption(c.Port, data.Port),
			encryption(c.SentinelPort, sentinel.Port),
			encryption(c.ClusterClientPort, c.ClusterClientTLSPort)),
		Group("TLS client authentication",
			data.AuthClients, data.AuthClientsUser, sentinel.AuthClients, sentinel.AuthClientsUser),
		Group("TLS algorithms", data.Protocols, data.Ciphers, sentinel.Protocols, sentinel.Ciphers),
	}
}

// Group combines values into one setting that is suitable only for comparison. The values must not
// contain pointers.
func Group(name string, values ...any) config.Setting {
	return config.Setting{Name: name, Value: fmt.Sprintf("%#v", values)}
}

// encryption describes whether the clients of a service with the given ports use TLS.
func encryption(plainPort, tlsPort int) string {
	switch {
	case tlsPort == 0:
		return "off"
	case plainPort == 0:
		return "required"
	}
	return "optional"
}
