package config_test

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/redisconf"
	"github.com/holdfast/holdfast/internal/testkit"
)

var rewrite = flag.Bool("rewrite", false, "write the generated document instead of comparing with it")

// In preamble and foreignText, ~ stands for a backquote.
const preamble = `# Configuration

<!-- Generated from the table in internal/config/directives.go by "make docs"; do not edit. -->

Without any configuration, a node forms a single-node cluster with its data in ~./data~. You can set
each directive in three ways, listed in order of increasing precedence:

1. In a config file, passed as the first argument: ~holdfast /etc/holdfast.conf~. Lines have the
   form ~name value~, with comments and quoting as in redis.conf.
2. In an environment variable: ~HOLDFAST_~ followed by the name in uppercase with ~_~ for ~-~, such as
   ~HOLDFAST_CLUSTER_SECRET~. To repeat a directive, append a number: ~HOLDFAST_USER_2~. Empty
   variables are ignored, as are those that Kubernetes injects for services named holdfast*.
3. As a flag: ~--port 6380~.

Unknown names are rejected with a suggestion. Sizes use Redis's units: ~1k~ is 1000 bytes and ~1kb~ is
1024, and likewise for ~m~, ~mb~, ~g~ and ~gb~. ~holdfast help directives~ prints a summary of this page.

*At run time* means that CONFIG SET can change the directive until the next restart. *Cluster* means
that all nodes use [one value](#cluster-wide-configuration). *Same on every node* means that you must
keep the values equal yourself, by sending CONFIG SET to each node. Nodes compare these values and
warn about differences (~holdfast_settings_differ~).

Redis directives that Holdfast does not have are accepted; they are listed at the end. To start a node
with the config files of an existing installation, see [the migration guide](../guides/migrate.md).

## Cluster-wide configuration

Cluster-wide directives, data port users and session policies are replicated. A new cluster takes them
from its first master. There are two ways to change one:

- **Edit it on every node and restart the nodes one at a time.** The edit takes effect when the last
  member, read replicas included, has restarted with the same value. A line that is removed everywhere
  deletes the user or policy, or restores the default. A member that is down delays the edit until it
  returns or is removed. Replacing the hosts works like restarting them, unless only one member
  remains; in that case, use one of the commands below.
- **Run CONFIG SET, ACL SETUSER or SESSION POLICY** once. The change survives restarts, until that
  directive, user or policy is edited on every node.

~holdfast status~ warns about each difference between the cluster and a node's configuration. Shards
and standbys are separate clusters, so change each of them. A restored cluster applies the edits that
were made after the backup. An edit that would undo a session revocation is not applied.
`

// document generates the contents of docs/reference/configuration.md.
func document() string {
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(preamble, "~", "`"))
	group := ""
	for _, d := range config.Directives() {
		if d.Group != group {
			group = d.Group
			fmt.Fprintf(&b, "\n## %s\n", group)
		}
		fmt.Fprintf(&b, "\n### %s\n\n%s", d.Name, d.Short)
		if d.Long != "" {
			b.WriteString(" " + d.Long)
		}
		value := "none"
		if d.Default != "" {
			value = "`" + d.Default + "`"
		}
		fmt.Fprintf(&b, "\n\n%s · default %s · at run time: %s", d.Kind(), value, redisconf.FormatBool(d.Mutable))
		if d.Replicated {
			b.WriteString(" · cluster")
		}
		if d.Common {
			b.WriteString(" · same on every node")
		}
		if d.Secret {
			b.WriteString(" · never logged")
		}
		if d.Hidden {
			b.WriteString(" · not shown by CONFIG GET")
		}
		if len(d.Aliases) > 0 {
			fmt.Fprintf(&b, " · alias `%s`", strings.Join(d.Aliases, "`, `"))
		}
		b.WriteString("\n")
	}
	b.WriteString(strings.ReplaceAll(foreignText, "~", "`"))
	for _, reason := range reasons() {
		fmt.Fprintf(&b, "\n**%s.** %s\n", strings.ToUpper(reason.text[:1])+reason.text[1:], strings.Join(reason.names, ", "))
	}
	return strings.ReplaceAll(b.String(), "``", "empty")
}

const foreignText = `
## Redis directives that have no effect

A node accepts every directive of Redis 6 to 8, Valkey 7 to 9 and their Sentinels, so it can start
with their config files. The directives below have no effect, for the reason given before each list.
The node logs those that are set at startup. CONFIG GET shows them and CONFIG SET accepts them,
except as noted below. For unimplemented features such as ~syslog-enabled~, CONFIG GET shows the
value in effect, and the node logs a warning.

A ~loadmodule~ line for a module that is bundled with Redis 8 (redisbloom.so, redisearch.so,
redistimeseries.so, rejson.so) is ignored with a warning, and the module's commands are unknown. Any
other module prevents the node from starting.

~--include FILE~ reads a file at the position of the flag, as in Redis.

A directive that would restrict access or staleness is never ignored silently. In the cases below,
the node and ~holdfast check-config~ print a warning with the remedy, and CONFIG SET refuses the
value unless CONFIG GET already shows it.

| directive | is not enforced if |
|---|---|
| ~replica-read-only yes~ | ~replica-mode~ is ~forward~ |
| ~cluster-allow-reads-when-down no~ | ~read-mode~ is ~local~, or ~replica-mode~ is ~redis~ without ~replica-serve-stale-data no~ |
| ~min-replicas-to-write~ | it exceeds half the number of voters, according to ~peers~ or ~expected-voters~ |
| ~replica-announced~, ~tls-ciphersuites~, ~tls-groups~, ~tls-session-caching~, ~tls-session-cache-timeout~, ~tls-expected-peer-name~, ~unixsocketgroup~ | it differs from Redis's default |
| ~acl-pubsub-default resetchannels~ in sentinel.conf | the main config file sets ~allchannels~ |

For the other restrictions, Holdfast is always at least as strict as Redis. A majority syncs every
write (~min-replicas-max-lag~), and only a node that has all acknowledged writes can become master
(~cluster-replica-validity-factor~). Nodes always authenticate each other
(~cluster-bus-port-protected-mode~), and the server always chooses the cipher
(~tls-prefer-server-ciphers~). Modules, protected directives, Gopher and the insecure Lua API cannot
be enabled.
`

type reason struct {
	text  string
	names []string
}

// reasons groups the foreign directives by the reason why they have no effect.
func reasons() (list []reason) {
	for d := range redisconf.All() {
		if d.Support() == redisconf.Supported {
			continue
		}
		i := slices.IndexFunc(list, func(r reason) bool { return r.text == d.Reason.Text })
		if i < 0 {
			i = len(list)
			list = append(list, reason{text: d.Reason.Text})
		}
		list[i].names = append(list[i].names, "`"+d.Name+"`")
	}
	return list
}

// docs/reference/configuration.md matches the directive table.
func TestConfigurationDocument(t *testing.T) {
	testkit.CheckDocument(t, "reference/configuration.md", document(), *rewrite)
}

// Every directive is documented, and names, aliases and environment variables are unique.
func TestTableIsComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, d := range config.Directives() {
		if d.Short == "" || !strings.HasSuffix(d.Short, ".") || d.Group == "" || d.Kind() == "" {
			t.Errorf("%s: incomplete", d.Name)
		}
		if d.Hidden && !d.Secret && d.Name != "session-policy" {
			t.Errorf("%s: Hidden requires Secret", d.Name)
		}
		for _, name := range append([]string{d.Name}, d.Aliases...) {
			if seen[name] || name != strings.ToLower(name) || strings.Contains(name, "_") {
				t.Errorf("%s: name must be unique, lowercase and without underscores", name)
			}
			seen[name] = true
		}
	}
}

// The table contains exactly the released directives.
func TestReleasedDirectives(t *testing.T) {
	const names = `port bind dir requirepass maxclients timeout tcp-keepalive databases proto-max-bulk-len client-query-buffer-limit
		client-output-buffer-limit replica-announce-ip replica-announce-port loglevel log-format logfile protected-mode enable-debug-command
		node-id peers join sentinel-port sentinel-requirepass sentinel-announce-ip sentinel-announce-port
		sentinel-resolve-hostnames sentinel-announce-hostnames master-name raft-port raft-announce
		metrics-port metrics-requirepass metrics-requirepass-old unixsocket unixsocketperm supervised cluster-secret election-timeout max-entry-bytes read-mode replica-mode replica-serve-stale-data replica-priority handover-hold log-store
		digest-every ephemeral log-retention backup-to backup-interval backup-retention backup-recipient tracking-table-max-keys notify-keyspace-events
		slowlog-log-slower-than slowlog-max-len slowlog-entry-max-argc slowlog-entry-max-string-len shown-arguments latency-monitor-threshold latency-tracking
		latency-tracking-info-percentiles
		user aclfile acllog-max-len acl-pubsub-default sentinel-acl-user sentinel-aclfile masteruser masterauth standby-addresses sentinel-bind sentinel-protected-mode
		sentinel-config rename-command replicaof encryption-key-file daemonize pidfile tls-replication tls-cluster metrics-tls
		tls-client-cert-file tls-client-key-file tls-client-key-file-pass
		cluster-client-port cluster-client-tls-port cluster-enabled cluster-announce-ip cluster-announce-port cluster-announce-tls-port
		cluster-announce-hostname cluster-preferred-endpoint-type bootstrap-standby sharded expected-voters read-replica
		maxmemory maxmemory-policy maxmemory-samples lfu-log-factor lfu-decay-time memory-limit
		work-limit script-memory-limit session-policy`
	missing := map[string]bool{}
	for name := range strings.FieldsSeq(names) {
		missing[name] = true
	}
	for name := range strings.FieldsSeq("port cert-file key-file key-file-pass ca-cert-file ca-cert-dir auth-clients auth-clients-user protocols ciphers") {
		missing["tls-"+name], missing["sentinel-tls-"+name] = true, true
	}
	for _, d := range config.Directives() {
		if !missing[d.Name] {
			t.Errorf("%s is not in the list", d.Name)
		}
		delete(missing, d.Name)
	}
	for name := range missing {
		t.Errorf("%s does not exist", name)
	}
}
