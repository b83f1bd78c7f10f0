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

const preamble = `# Configuration

<!-- Generated from the table in internal/config/directives.go by "make docs"; do not edit. -->

A node needs no setting: it is then a cluster of one with its data in ` + "`./data`" + `. Every directive below can be given in three ways;
a later one wins over an earlier one:

1. a line of a configuration file, which is the first argument: ` + "`holdfast /etc/holdfast.conf`" + `. Lines have the form ` + "`name value`" + `, with the
   comments and quotes of redis.conf;
2. an environment variable: ` + "`HOLDFAST_`" + ` and the name in capitals with ` + "`_` for `-`" + `, such as ` + "`HOLDFAST_CLUSTER_SECRET`" + `. An empty variable counts
   as not set, and so do the variables Kubernetes makes for services whose names begin with holdfast;
3. a flag: ` + "`--port 6380`" + `.

Unknown names are refused, and the nearest name is suggested. Sizes take Redis's units: ` + "`1k` is 1000 bytes, `1kb` 1024, and so on with `m`, `mb`, `g`, `gb`" + `.

*At run time* says whether CONFIG SET changes the directive while the node runs; such a change lasts until the node restarts. *Cluster* says that all
nodes use one value: the one the first master was started with, until CONFIG SET changes it for all.
*The same on every node* is for you to see to: send CONFIG SET to each. Nodes compare these values and warn (` + "`holdfast_settings_differ`" + `).

Directives that Redis has and Holdfast lacks are accepted, and listed at the end. How a node starts with the files of an existing installation
is described in [migration.md](migration.md).
`

// document is the whole text of docs/configuration.md.
func document() string {
	var b strings.Builder
	b.WriteString(preamble)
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
		fmt.Fprintf(&b, "\n\n%s · default %s · at run time: %s", d.Kind(), value, yesNo(d.Mutable))
		if d.Replicated {
			b.WriteString(" · cluster")
		}
		if d.Common {
			b.WriteString(" · the same on every node")
		}
		if d.Secret {
			b.WriteString(" · never logged")
		}
		if d.Hidden {
			b.WriteString(" · not shown by CONFIG GET")
		}
		if len(d.Aliases) > 0 {
			fmt.Fprintf(&b, " · also `%s`", strings.Join(d.Aliases, "`, `"))
		}
		b.WriteString("\n")
	}
	b.WriteString(foreignText)
	for _, reason := range reasons() {
		fmt.Fprintf(&b, "\n**%s.** %s\n", strings.ToUpper(reason.text[:1])+reason.text[1:], strings.Join(reason.names, ", "))
	}
	return strings.ReplaceAll(b.String(), "``", "empty")
}

const foreignText = `
## Directives of Redis without an effect here

A node accepts every directive of Redis 6 to 8, Valkey 7 to 9 and their Sentinels, so that it starts with files written for them. Those below change
nothing, for the reason above each list. The log at start names the ones that a file sets. CONFIG GET shows them, and CONFIG SET accepts them. Of what is
not built yet, such as ` + "`syslog-enabled`" + `, CONFIG GET shows the value that the node acts by, and the log warns.
A ` + "`loadmodule`" + ` line for a module that is bundled with Redis 8 (redisbloom.so,
redisearch.so, redistimeseries.so, rejson.so) is ignored with a warning, and the module's commands
are unknown. With any other module a node does not start.

` + "`--include FILE`" + ` reads a file at the position of the flag, as in Redis.
`

type reason struct {
	text  string
	names []string
}

// reasons are the directives of Redis without an effect, by reason.
func reasons() (list []reason) {
	for d := range redisconf.All() {
		if d.Fate() == redisconf.Served {
			continue
		}
		i := slices.IndexFunc(list, func(r reason) bool { return r.text == d.Why.Text })
		if i < 0 {
			i = len(list)
			list = append(list, reason{text: d.Why.Text})
		}
		list[i].names = append(list[i].names, "`"+d.Name+"`")
	}
	return list
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// docs/configuration.md says what the table says.
func TestConfigurationDocument(t *testing.T) {
	testkit.CheckDocument(t, "configuration.md", document(), *rewrite)
}

// Every directive says what it is for, and names, aliases and variables are unique.
func TestTableIsComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, d := range config.Directives() {
		if d.Short == "" || !strings.HasSuffix(d.Short, ".") || d.Group == "" || d.Kind() == "" {
			t.Errorf("%s: incomplete", d.Name)
		}
		if d.Hidden && !d.Secret {
			t.Errorf("%s: hidden and no secret", d.Name)
		}
		for _, name := range append([]string{d.Name}, d.Aliases...) {
			if seen[name] || name != strings.ToLower(name) || strings.Contains(name, "_") {
				t.Errorf("%s: not a name of its own in lower case", name)
			}
			seen[name] = true
		}
	}
}

// The directives Redis does not know, and those it does, all exist.
func TestDirectivesOfTheRelease(t *testing.T) {
	const names = `port bind dir requirepass maxclients timeout tcp-keepalive databases proto-max-bulk-len client-query-buffer-limit
		client-output-buffer-limit replica-announce-ip replica-announce-port loglevel logfile protected-mode enable-debug-command
		node-id peers join sentinel-port sentinel-requirepass sentinel-announce-ip sentinel-announce-port
		sentinel-resolve-hostnames sentinel-announce-hostnames master-name raft-port raft-announce
		metrics-port unixsocket unixsocketperm supervised cluster-secret election-timeout max-entry-bytes read-mode replica-mode replica-priority handover-hold log-store
		digest-every log-keep backup-to backup-every backup-keep backup-recipient tracking-table-max-keys notify-keyspace-events
		slowlog-log-slower-than slowlog-max-len slowlog-entry-max-argc slowlog-entry-max-string-len shown-arguments latency-monitor-threshold latency-tracking
		latency-tracking-info-percentiles
		user aclfile acllog-max-len acl-pubsub-default sentinel-acl-user sentinel-aclfile masteruser masterauth sentinel-bind sentinel-protected-mode
		sentinel-config rename-command replicaof encryption-key-file daemonize pidfile tls-replication tls-cluster metrics-tls
		tls-client-cert-file tls-client-key-file tls-client-key-file-pass
		cluster-client-port cluster-client-tls-port cluster-enabled cluster-announce-ip cluster-announce-port cluster-announce-tls-port
		cluster-announce-hostname cluster-preferred-endpoint-type
		maxmemory maxmemory-policy maxmemory-samples lfu-log-factor lfu-decay-time memory-limit
		script-time-limit script-memory-limit`
	missing := map[string]bool{}
	for name := range strings.FieldsSeq(names) {
		missing[name] = true
	}
	for name := range strings.FieldsSeq("port cert-file key-file key-file-pass ca-cert-file ca-cert-dir auth-clients protocols ciphers") {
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
