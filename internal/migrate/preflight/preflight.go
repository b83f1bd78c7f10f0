// Package preflight finds differences between a replication source and this cluster that would
// break applications after a cutover or a promotion.
package preflight

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/store/session"
)

// ClientNamePrefix is followed by the cluster ID in the name of an importer's connections.
const ClientNamePrefix = "holdfast-peer-"

const (
	maxNames      = 5    // names listed in one finding
	maxNameLength = 48   // in characters
	maxClients    = 1000 // above this, listing all clients is too expensive for the source
	maxSkewMillis = 2000 // allows for a clock error of one second on each side
)

// transientErrors are the error codes of a source that cannot execute commands at the moment.
var transientErrors = []string{"BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "NOAUTH", "REDIRECT", "TRYAGAIN"}

// Target describes this cluster.
type Target struct {
	ID           string       // cluster ID
	Users        []string     // names of the enabled ACL users
	MaxMemory    int64        // in bytes; 0 means unlimited
	UsedMemory   int64        // size of the keys, as counted against MaxMemory
	Complete     bool         // the copy is complete, so UsedMemory is the size of the data
	NotifyEvents string       // value of notify-keyspace-events
	Now          func() int64 // returns cluster time in ms
	// Login is the user that the cluster authenticates as on the source, or "" for the default
	// user. It need not exist on the target, except for the default user, which clients share.
	Login    string
	Policies session.Policies
}

// Check compares the target with the source, to whose master c must be an authenticated connection.
// Each finding is one line that names a problem and its remedy. Findings are bounded in number and
// length, contain no secrets, and do not change while their cause persists.
//
// A check is skipped if the source does not offer its command, as on managed services. A missing
// ACL permission is a finding. Check returns an error, and no findings, only if the connection
// fails or the source is temporarily unable to execute commands, for example while it is loading.
func Check(ctx context.Context, c *respclient.Client, t Target) (findings []string, err error) {
	t.Login = cmp.Or(t.Login, "default")
	k := &checker{client: c, target: t}
	info, err := c.Info(ctx, "default")
	k.classify(err, "+info")
	k.users(ctx)
	k.policies(info)
	k.memory(info)
	k.events(ctx)
	k.clock(ctx)
	k.importers(ctx, info)
	if k.err != nil {
		return nil, k.err
	}
	if len(k.denied) > 0 {
		k.report("The preflight check is incomplete because user %q lacks permissions on the source; grant %s there with ACL SETUSER.", t.Login, strings.Join(k.denied, " "))
	}
	return k.findings, nil
}

// checker holds the state of one call to Check.
type checker struct {
	client   *respclient.Client
	target   Target
	findings []string
	denied   []string // ACL rules that the user on the source lacks
	err      error    // makes Check fail
}

func (k *checker) report(format string, args ...any) {
	k.findings = append(k.findings, fmt.Sprintf(format, args...))
}

// do sends a command that requires the given ACL rule. It returns resp.None if the command fails.
func (k *checker) do(ctx context.Context, rule string, args ...string) resp.Value {
	reply, err := k.client.Do(ctx, args...)
	k.classify(err, rule)
	return reply
}

// classify records the error of a command, unless the source merely does not offer the command.
func (k *checker) classify(err error, rule string) {
	switch code := resp.Code(err); {
	case code == "":
		k.err = cmp.Or(k.err, err)
	case code == "NOPERM":
		k.denied = append(k.denied, rule)
	case slices.Contains(transientErrors, code):
		k.err = fmt.Errorf("the source is unavailable: it replied with %s", code)
	}
}

func (k *checker) users(ctx context.Context) {
	var enabled []string
	if k.target.Login == "default" { // known to be enabled, even on a source without ACLs
		enabled = append(enabled, "default")
	}
	reply := k.do(ctx, "+acl|list", "ACL", "LIST")
	for _, user := range reply.Elems() {
		if f := strings.Fields(string(user.Bytes())); len(f) > 2 && f[1] != k.target.Login && slices.Contains(f[2:], "on") {
			enabled = append(enabled, f[1])
		}
	}
	missing := slices.DeleteFunc(enabled, func(name string) bool { return slices.Contains(k.target.Users, name) })
	if len(missing) > 0 {
		k.report("Users that are enabled on the source cannot log in to this cluster (%s); create or enable them here with ACL SETUSER.", list(missing))
	}
}

// policies uses INFO, because permission to list the policies is also permission to delete them.
func (k *checker) policies(info map[string]string) {
	if info["session_policies"] == "" {
		return
	}
	names := strings.Split(info["session_policies"], ",")
	digests := strings.Split(info["session_policy_digests"], ",")
	sendsRevocations := info["session_policy_digests"] != "" && len(digests) == len(names)
	ownNames, ownDigests := k.target.Policies.Names(), k.target.Policies.RevocationDigests()

	var missing, different []string
	for i, name := range names {
		switch own := slices.Index(ownNames, name); {
		case own < 0:
			missing = append(missing, name)
		case sendsRevocations && digests[i] != ownDigests[own]:
			different = append(different, name)
		}
	}

	if len(missing) > 0 {
		k.report("The source has session policies that this cluster lacks (%s), so they would no longer be enforced; create them here with SESSION POLICY SET.", list(missing))
	}
	if len(different) > 0 {
		k.report("Session policies (%s) differ from the source's in their database, PREFIX, IDLENGTH, OWNER or TOMBSTONE, so revoked sessions could return; make them match with SESSION POLICY SET.", list(different))
	}
	if !sendsRevocations {
		k.report("The source runs release 0.1.0, which does not replicate revocations and blocks; upgrade the source, or repeat them here after the promotion.")
	}
}

func (k *checker) memory(info map[string]string) {
	size, what := k.target.UsedMemory, "size"
	if !k.target.Complete {
		// Redis reports used_memory_dataset since version 4.
		size, what = max(size, number(cmp.Or(info["used_memory_dataset"], info["used_memory"]))), "estimated size"
	}
	if limit := k.target.MaxMemory; limit > 0 && size > limit {
		k.report("This cluster's maxmemory (%d bytes) is below the %s of the data, so it would evict keys or reject writes; raise it with CONFIG SET maxmemory.", limit, what)
	}
}

func (k *checker) events(ctx context.Context) {
	reply := k.do(ctx, "+config|get", "CONFIG", "GET", "notify-keyspace-events")
	pair := reply.Elems()
	if len(pair) != 2 {
		return
	}
	if source, target := effectiveEvents(string(pair[1].Bytes())), effectiveEvents(k.target.NotifyEvents); source != target {
		k.report("Keyspace notifications differ between the source (%[1]q) and this cluster (%[2]q); run CONFIG SET notify-keyspace-events %[1]q here.", source, target)
	}
}

// effectiveEvents returns the canonical form of a notify-keyspace-events value, which is "" if the
// value produces no events. It drops the classes that Holdfast never publishes, such as modules.
func effectiveEvents(flags string) string {
	const all = "g$lshzxet"
	flags = strings.Replace(flags, "A", all, 1)
	selected := func(letters string) string {
		return string(slices.DeleteFunc([]rune(letters), func(r rune) bool { return !strings.ContainsRune(flags, r) }))
	}
	channels, classes := selected("KE"), selected(all+"nm")
	if channels == "" || classes == "" {
		return ""
	}
	return channels + strings.Replace(classes, all, "A", 1)
}

// clock uses TIME because Holdfast answers it with cluster time, on which expire times are based,
// whereas INFO reports the wall clock. Only skew that the round trip cannot explain is reported.
func (k *checker) clock(ctx context.Context) {
	sent := k.target.Now()
	reply := k.do(ctx, "+time", "TIME")
	received, parts := k.target.Now(), reply.Elems()
	if len(parts) != 2 {
		return
	}
	const finding = "This cluster's clock is more than %d s %s the source's, so keys would expire %s; correct the clocks."
	switch source := number(string(parts[0].Bytes()))*1000 + number(string(parts[1].Bytes()))/1000; {
	case source < sent-maxSkewMillis:
		k.report(finding, maxSkewMillis/1000, "ahead of", "early")
	case source > received+maxSkewMillis:
		k.report(finding, maxSkewMillis/1000, "behind", "late")
	}
}

func (k *checker) importers(ctx context.Context, info map[string]string) {
	if _, holdfast := info["holdfast_version"]; holdfast || len(info) == 0 {
		return
	}
	command := []string{"CLIENT", "LIST"}
	if number(info["connected_clients"]) > maxClients {
		command = append(command, "TYPE", "slave") // misses importers that scan instead of replicating
	}
	reply := k.do(ctx, "+client|list", command...)
	var others []string
	for field := range strings.FieldsSeq(string(reply.Bytes())) {
		if id, ok := strings.CutPrefix(field, "name="+ClientNamePrefix); ok && id != k.target.ID {
			others = append(others, id)
		}
	}
	if len(others) > 0 {
		k.report(`Another cluster is importing from the same source (cluster ID %s), and only one may take over; run "holdfast import abort" on all but one.`, list(others))
	}
}

// list formats names received from the source as a sorted, escaped list of bounded length. It
// modifies names.
func list(names []string) string {
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) > maxNames {
		return list(names[:maxNames]) + " and more"
	}
	for i, name := range names {
		names[i] = fmt.Sprintf("%.*q", maxNameLength, name)
	}
	return strings.Join(names, ", ")
}

// number parses a decimal integer. It returns 0 if text is malformed.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}
