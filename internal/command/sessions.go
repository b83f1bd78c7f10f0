package command

import (
	"cmp"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/ownerpath"
	"github.com/holdfast/holdfast/store/session"
)

// Canonical names of the SESSION subcommands that check access to a prefix.
const (
	sessionListName   = "session|list"
	sessionRevokeName = "session|revoke"
	sessionDryRunName = "session|dryrun"
)

const revokeSyntax = "name owner [ID id | EXCEPT id] [BLOCK seconds]"

// hideFrom returns a Spec.Secret function that redacts argument first and all later ones.
func hideFrom(first int) func([][]byte, int) bool {
	return func(_ [][]byte, i int) bool { return i >= first }
}

// SessionSpecs returns the SESSION command. See docs/guides/session-policies.md.
func SessionSpecs() []*Spec {
	const scope = "PREFIX prefix [IDLENGTH len] [OWNER path [OWNER path ...]]"
	container := &Spec{
		Name: "session", Arity: -2, Since: "1.0.0", Newer: true, Complexity: "Depends on subcommand.",
		Summary: "Manages session policies, and lists or revokes a user's sessions.",
	}
	hideOwner := hideFrom(3)
	container.Sub = []*Spec{
		{
			Name: "policy", Arity: -3, Flags: FlagAdmin, Complexity: "O(1); existing keys are indexed in the background",
			Summary: "Sets a session policy for the selected database, deletes a policy, or lists all policies.",
			Syntax:  "<SET name " + scope + " TOMBSTONE seconds [MAXAGE seconds] [MAXPEROWNER count] [TOUCHAFTER seconds] | DEL name | LIST>",
			Do:      Replicates(parsePolicyCommand, func(tx *store.Tx, run policyCommand) resp.Value { return run(tx) }),
			Audit:   Audit{Skip: listsPolicies, Describe: describePolicyCommand},
		},
		{
			Name: "dryrun", Arity: -4, Complexity: "O(N) in the size of the database", Syntax: scope,
			Summary: "Counts the existing keys that would have an owner, be anonymous or be unreadable under a policy.",
			Do:      dryRunHandler(), Audit: Audit{Never: true},
		},
		{
			Name: "list", Arity: 4, Flags: FlagImplicitKeys, Complexity: "O(log N), plus O(1) for each session returned", Syntax: "name owner",
			Summary: "Lists up to 1,000 sessions of an owner, oldest first.", Secret: hideOwner,
			Do: Reads(parseRevocation, listSessions), Audit: Audit{Never: true},
		},
		{
			Name: "revoke", Arity: -4, Flags: FlagImplicitKeys, Complexity: "O(log N) for each session ended", Syntax: revokeSyntax,
			Summary: "Ends up to 1,000 sessions of an owner. Returns the number ended, the number remaining, the number of unreadable keys, and whether the logout is certain.", Secret: hideOwner,
			Do: Writes(parseRevocation, revokeSessions), Audit: Audit{Describe: describeRevocation},
		},
		HelpSpec(container, container.Since),
	}
	for _, sub := range container.Sub {
		sub.Since, sub.Newer, sub.Flags = container.Since, true, sub.Flags|FlagNoScript
	}
	return grouped("server", container)
}

// policyCommand is a parsed call of SESSION POLICY.
type policyCommand func(tx *store.Tx) resp.Value

func parsePolicyCommand(args [][]byte) (policyCommand, error) {
	switch verb := args[2]; {
	case is(verb, "list") && len(args) == 3:
		return listPolicies, nil
	case is(verb, "del") && len(args) == 4:
		return func(tx *store.Tx) resp.Value { return deletePolicy(tx, string(args[3])) }, nil
	case is(verb, "set") && len(args) > 3:
		options := policyOptions(args[4:])
		p, err := session.ParsePolicy(string(args[3]), options)
		return func(tx *store.Tx) resp.Value {
			if session.LevelOf(options) > tx.Level() {
				return resp.Err(resp.ErrPolicyLevel)
			}
			p.DB = tx.DB()
			return resp.ErrOr(setPolicy(tx, p), resp.OK)
		}, err
	}
	return nil, resp.ErrSyntax
}

// policyOptions converts enough arguments for the parser to accept or reject them.
func policyOptions(args [][]byte) (options []string) {
	for _, arg := range args[:min(len(args), session.MaxOptions+1)] {
		options = append(options, string(arg))
	}
	return options
}

func setPolicy(tx *store.Tx, p *session.Policy) error {
	if !tx.HasUsers() { // PutShared would initialize them without the configured password
		return resp.ErrLoading
	}
	if err := p.CheckShardable(); err != nil && tx.SlotMap() != nil {
		return err
	}
	if err := tx.PutShared(store.PolicyRecord(p)); err != nil {
		return err
	}
	tx.MaintainSessions() // a small database is indexed at once
	return nil
}

func deletePolicy(tx *store.Tx, name string) resp.Value {
	if tx.System().Policies.Find(name) == nil {
		return resp.Zero
	}
	return resp.ErrOr(tx.PutShared(store.PolicyDeletion(name)), resp.One)
}

// Costs of the maps in replies.
const (
	policyReplyWork  = 8 << 10
	sessionReplyWork = 600
)

func listPolicies(tx *store.Tx) resp.Value {
	var list []resp.Value
	name, number := resp.BulkString, resp.Int
	for _, s := range tx.SessionStats() {
		tx.Spend(policyReplyWork)
		p := s.Policy
		fields := []resp.Value{
			name("name"), name(p.Name), name("db"), number(int64(p.DB)),
			name("prefix"), name(p.Prefix), name("idlength"), number(p.IDLength), name("owner"), resp.Array(resp.BulkStrings(p.Paths())...),
			name("tombstone"), number(p.Tombstone), name("maxage"), number(p.MaxAge), name("maxperowner"), number(p.MaxPerOwner),
			name("state"), name(s.State.String()),
			name("keys"), number(s.Keys), name("sessions"), number(s.Sessions), name("owners"), number(s.Owners),
			name("unreadable"), number(s.Unreadable), name("tombstones"), number(s.Tombstones),
			name("blocked"), number(s.Blocked), name("dropped"), number(s.Dropped),
		}
		if tx.Level() >= 2 {
			fields = append(fields, name("touchafter"), number(p.TouchAfter))
		}
		list = append(list, resp.Map(fields...))
	}
	return resp.Array(list...)
}

// Revocation returns the sessions that c selects if it is a valid call of SESSION REVOKE, and nil
// otherwise. The result aliases c.Args.
func (c *Call) Revocation() *session.Revocation {
	if c.Spec.acl != acl.Lookup(sessionRevokeName) && c.Spec.acl != acl.Lookup(shardRevokeName) {
		return nil
	}
	r, _ := parseRevocation(c.Args)
	return r
}

func parseRevocation(args [][]byte) (*session.Revocation, error) {
	r := &session.Revocation{Policy: string(args[2]), Owner: args[3]}
	if len(r.Owner) == 0 {
		return nil, resp.ErrSessionOwner
	}
	for pair := range slices.Chunk(args[4:], 2) {
		if err := setRevocationOption(r, pair); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func setRevocationOption(r *session.Revocation, pair [][]byte) error {
	switch option := pair[0]; {
	case len(pair) < 2:
	case is(option, "block") && r.Block == nil:
		seconds, ok := decimal.Parse(pair[1])
		if r.Block = &seconds; !ok || seconds < 0 || seconds > session.MaxSeconds {
			return resp.ErrSessionBlock
		}
		return nil
	case (is(option, "id") || is(option, "except")) && r.Only == nil && r.Except == nil:
		id, ok := session.ParseID(pair[1])
		if !ok {
			return resp.ErrSessionID
		}
		if is(option, "id") {
			r.Only = &id
		} else {
			r.Except = &id
		}
		return nil
	}
	return resp.ErrSyntax
}

// checkPrefix returns an error unless the caller u, which is nil for the server itself, may run the
// named command on all keys in a scope.
func checkPrefix(u *acl.User, command string, access acl.Access, scope *session.Scope) error {
	if u != nil && !u.PermitsPrefix(acl.Lookup(command), access, scope.Prefix) {
		return resp.ErrSessionPrefix
	}
	return nil
}

// SessionPrefix returns the key prefix that caused a SESSION call to fail with
// resp.ErrSessionPrefix.
func (c *Call) SessionPrefix(policies session.Policies) string {
	if p := policies.Find(string(c.Args[2])); p != nil && c.Spec.FullName() != sessionDryRunName {
		return p.Prefix
	}
	if scope, err := parseDryRun(c.Args); err == nil {
		return scope.Prefix
	}
	return ""
}

// searchablePolicy returns the named policy if the caller can use it to look up sessions by owner.
func searchablePolicy(r *store.Reader, name, command string, access acl.Access) (*session.Policy, error) {
	p := r.System().Policies.Find(name)
	if p == nil {
		return nil, resp.ErrNoPolicy
	}
	switch err := checkPrefix(r.Caller(), command, access, &p.Scope); {
	case err != nil:
		return nil, err
	case !p.HasOwner():
		return nil, resp.ErrPolicyWithoutOwner
	case r.PolicyStats(p).State == session.Indexing:
		return nil, resp.ErrPolicyIndexing
	}
	return p, nil
}

func listSessions(r *store.Reader, op *session.Revocation) resp.Value {
	p, err := searchablePolicy(r, op.Policy, sessionListName, acl.Read)
	if err != nil {
		return resp.Err(err)
	}
	var list []resp.Value
	id, since, expireTime := resp.BulkString("id"), resp.BulkString("since"), resp.BulkString("expire-time")
	r.EachSession(p, op.Owner, func(s *session.Session, e *store.Entry) {
		r.Spend(sessionReplyWork)
		list = append(list, resp.Map(id, resp.BulkString(s.ID.String()), since, resp.Int(s.Since), expireTime, resp.Int(cmp.Or(e.ExpireTime(), -1))))
	})
	return resp.Array(list...)
}

func revokeSessions(tx *store.Tx, op *session.Revocation) resp.Value {
	if _, err := searchablePolicy(&tx.Reader, op.Policy, sessionRevokeName, acl.Write); err != nil {
		return resp.Err(err)
	}
	return RevokeReply(tx.RevokeSessions(op), tx.Level())
}

// RevokeReply returns the reply to SESSION REVOKE at the given apply level.
func RevokeReply(r session.RevocationResult, level int) resp.Value {
	fields := []resp.Value{
		resp.BulkString("ended"), resp.Int(r.Ended),
		resp.BulkString("remaining"), resp.Int(r.Remaining),
		resp.BulkString("unreadable"), resp.Int(r.Unreadable),
	}
	if level >= 2 {
		fields = append(fields, resp.BulkString("certain"), resp.Flag(r.Certain))
	}
	return resp.Map(fields...)
}

// dryRunHandler returns the handler for SESSION DRYRUN, which uses a frozen view except in a
// transaction.
func dryRunHandler() Handler {
	h := Reads(parseDryRun, dryRun)
	read := h.Read
	h.Read = func(r *store.Reader, args [][]byte) resp.Value {
		// Every node executes the reads of a write transaction, and must charge the same work.
		if session.LevelOf(policyOptions(args[2:])) > r.Level() {
			return resp.Err(resp.ErrPolicyLevel)
		}
		return read(r, args)
	}

	h.Frozen, h.FrozenMinKeys = frozenDryRun, 1
	return alwaysHeavy(h)
}

func parseDryRun(args [][]byte) (*session.Scope, error) {
	return session.ParseScope(policyOptions(args[2:]))
}

// census counts keys by ownerpath.Kind.
type census [ownerpath.Unreadable + 1]int64

func (c *census) reply() resp.Value {
	owned, anonymous, unreadable := c[ownerpath.Owned], c[ownerpath.Anonymous], c[ownerpath.Unreadable]
	return resp.Map(
		resp.BulkString("keys"), resp.Int(owned+anonymous+unreadable), resp.BulkString("owned"), resp.Int(owned),
		resp.BulkString("anonymous"), resp.Int(anonymous), resp.BulkString("unreadable"), resp.Int(unreadable),
	)
}

func dryRun(r *store.Reader, scope *session.Scope) resp.Value {
	if err := checkPrefix(r.Caller(), sessionDryRunName, acl.Read, scope); err != nil {
		return resp.Err(err)
	}
	var counts census
	for cursor := uint64(0); ; {
		cursor = r.Scan(cursor, keysPerStep, func(e *store.Entry) {
			if r.Left() >= 0 && scope.Matches(e.Key()) {
				counts[r.Classify(scope, e)]++
			}
		})
		if cursor == 0 || r.Left() < 0 {
			return counts.reply()
		}
	}
}

func frozenDryRun(f *store.Frozen, db int, args [][]byte) resp.Value {
	if session.LevelOf(policyOptions(args[2:])) > max(f.System().Level, 1) {
		return resp.Err(resp.ErrPolicyLevel)
	}

	scope, err := parseDryRun(args)
	if err == nil {
		err = checkPrefix(f.Caller(), sessionDryRunName, acl.Read, scope)
	}
	if err != nil {
		return resp.Err(err)
	}
	var counts census
	err = f.Each(db, func(rec store.Record) error {
		if scope.Matches(rec.Key) && rec.Live(f.Now()) {
			counts[f.Classify(scope, &rec)]++
		}
		return nil
	})
	return resp.ErrOr(err, counts.reply())
}
