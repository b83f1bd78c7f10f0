package command

import (
	"bytes"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/session"
)

// Audit specifies how a command appears in the audit trail. With the zero value, a command is
// audited if it has FlagAdmin or FlagFlushes or is in the ACL category @admin or @dangerous, and
// its events show no arguments other than the keywords of its syntax.
//
// The functions must be pure. They may assume a valid arity, but not that Handler.Check has passed.
type Audit struct {
	// Always includes a command that the flags and categories would leave out. Any application may
	// be able to call such a command, so even its successful calls are summarized in a flood.
	Always bool
	// Never excludes a command that only observes, or that applications use on ordinary keys.
	Never bool
	// Skip, if not nil, reports whether a call is excluded because it only observes.
	Skip func(args [][]byte) bool
	// Relayed marks a command by which nodes execute another command that has its own event. It
	// is excluded if the caller has logged in as masteruser.
	Relayed bool
	// Describe, if not nil, selects what the event of a call shows.
	Describe func(r *Result) Description
}

// Unaudited excludes s from the audit trail, and returns s.
func (s *Spec) Unaudited() *Spec {
	s.Audit.Never = true
	return s
}

// DescribedBy sets Audit.Describe, and returns s.
func (s *Spec) DescribedBy(describe func(r *Result) Description) *Spec {
	s.Audit.Describe = describe
	return s
}

// Audited reports whether calls of the command can be audit events. It is valid after Join.
func (s *Spec) Audited() bool { return s.audited }

func (s *Spec) needsAudit() bool {
	if s.Audit.Never || s.Do.Route == 0 || s.Has(FlagInternal) {
		return false
	}
	return s.Audit.Always || s.Flags&(FlagAdmin|FlagFlushes) != 0 || s.acl.In("admin") || s.acl.In("dangerous")
}

// Result is a finished call, as seen by the audit trail.
type Result struct {
	Spec  *Spec
	DB    int
	Args  [][]byte // all arguments, starting with the command name
	Reply resp.Value
}

// Description is what an audit event shows of a call's arguments and reply. It never contains
// secrets, key names or key contents. The audit trail truncates and escapes the text.
type Description struct {
	Object string // what the call acts on
	Detail string // space-separated options and results
	// Continues is set if the call may be one of many that make up a transfer. Only the first
	// successful one on a connection is an event.
	Continues bool
}

// Redacted takes the place of a value that an audit event must not show.
const Redacted = "(redacted)"

// Audited reports whether the call is an audit event.
func (r *Result) Audited() bool {
	s := r.Spec
	return s.audited && s.Accepts(len(r.Args)) && (s.Audit.Skip == nil || !s.Audit.Skip(r.Args))
}

// Describe returns the description of a call for which Audited is true.
func (r *Result) Describe() Description {
	if describe := r.Spec.Audit.Describe; describe != nil {
		return describe(r)
	}
	return Description{Detail: r.Keywords()}
}

// Code returns the first word of an error reply, or "" for any other reply.
func (r *Result) Code() string {
	if !r.Reply.IsError() {
		return ""
	}
	code, _, _ := bytes.Cut(r.Reply.Bytes(), []byte(" "))
	return string(code)
}

// InDoubt reports whether the call has failed, but may have taken effect in whole or in part.
func (r *Result) InDoubt() bool {
	code := r.Code()
	return code == "INDOUBT" || code == "INCOMPLETE"
}

// Denied reports whether the caller lacked the credentials or the permission for the call.
func (r *Result) Denied() bool {
	switch r.Code() {
	case "NOPERM", "NOAUTH", "WRONGPASS":
		return true
	case "ERR":
		return bytes.HasPrefix(r.Reply.Bytes(), []byte(resp.ScriptDenialPrefix))
	}
	return false
}

// Accepted reports whether the node has accepted the arguments. It is false after an error or if
// the reply counts zero matches. An argument may then be a secret that was typed in the wrong
// position, so a description must not show it.
func (r *Result) Accepted() bool {
	if r.Reply.IsError() {
		return r.InDoubt()
	}
	return r.Reply.Kind() != resp.KindInt || r.Reply.Int64() != 0
}

// operands returns the arguments after the names of the command and subcommand.
func (r *Result) operands() [][]byte {
	if r.Spec.parent != nil {
		return r.Args[2:]
	}
	return r.Args[1:]
}

// Keywords returns the keywords of the command's syntax that occur among the arguments.
func (r *Result) Keywords() string {
	var found []string
	for word := range strings.FieldsFuncSeq(r.Spec.Syntax, func(c rune) bool { return strings.ContainsRune("[]<>|., ", c) }) {
		if word != strings.ToUpper(word) || slices.Contains(found, word) {
			continue
		}
		if slices.ContainsFunc(r.operands(), func(arg []byte) bool { return IsKeyword(arg, word) }) {
			found = append(found, word)
		}
	}
	return strings.Join(found, " ")
}

// count returns the detail for a reply that counts the objects affected, or "" for other replies.
func (r *Result) count() string {
	if r.Reply.Kind() != resp.KindInt {
		return ""
	}
	return "matched=" + strconv.FormatInt(r.Reply.Int64(), 10)
}

// Limits on the arguments that a description copies.
const (
	maxShownArgs  = 256
	maxShownBytes = 256 // per argument
)

// Shown returns an argument as it appears in a description. A long argument is truncated, and one
// that is empty or contains a space is quoted, so that it cannot pass for several.
func Shown(arg []byte) string {
	text := string(arg[:min(len(arg), maxShownBytes)])
	if len(arg) > maxShownBytes {
		text += "..."
	}
	if text == "" || strings.ContainsAny(text, ` "`) {
		return strconv.Quote(text)
	}
	return text
}

func showAll(args [][]byte) string {
	var list []string
	for _, arg := range args[:min(len(args), maxShownArgs)] {
		list = append(list, Shown(arg))
	}
	if len(args) > maxShownArgs {
		list = append(list, "...")
	}
	return strings.Join(list, " ")
}

// words joins the parts that are not empty.
func words(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), " ")
}

// DescribeArguments is an Audit.Describe for a command none of whose valid arguments is sensitive.
// They form the object.
func DescribeArguments(r *Result) Description {
	if !r.Accepted() {
		return Description{Detail: words(r.Keywords(), r.count())}
	}
	return Description{Object: showAll(r.operands()), Detail: r.count()}
}

const maxAddressList = 8 << 10 // bytes

var serverAddresses = regexp.MustCompile(`^([\w.:%\[\]-]+:\d{1,5},?)+$`)

// DescribeServer is an Audit.Describe for a command that names another server as host:port. It
// shows the address even if the call has failed, because the node may have tried to log in there.
func DescribeServer(r *Result) Description {
	d := Description{Detail: r.Keywords()}
	isAddress := func(arg []byte) bool { return len(arg) <= maxAddressList && serverAddresses.Match(arg) }
	if at := slices.IndexFunc(r.operands(), isAddress); at >= 0 {
		d.Object = Shown(r.operands()[at])
	}
	return d
}

func describeFlushDB(r *Result) Description {
	return Description{Object: "db" + strconv.Itoa(r.DB)}
}

func describeFlushAll(*Result) Description { return Description{Object: "db*"} }

func describeSwap(r *Result) Description {
	op, err := parseSwap(r.Args)
	if err != nil {
		return Description{}
	}
	return Description{Object: fmt.Sprintf("db%d db%d", op.a, op.b)}
}

// describeLoadedLibrary describes FUNCTION LOAD, whose reply is the name of the library.
func describeLoadedLibrary(r *Result) Description {
	d := Description{Detail: r.Keywords()}
	if r.Reply.Kind() == resp.KindBulk {
		d.Object = Shown(r.Reply.Bytes())
	}
	return d
}

// showsNames reports whether a description may show the name of a user or policy. What a denied
// call was aimed at is worth the small risk that the name is something else.
func (r *Result) showsNames() bool { return r.Accepted() || r.Denied() }

// DescribeSetUser is the Audit.Describe of ACL SETUSER.
func DescribeSetUser(r *Result) Description {
	if !r.showsNames() {
		return Description{}
	}

	var rules []string
	for _, rule := range r.Args[3:] {
		rules = append(rules, string(rule))
	}
	d := Description{Object: Shown(r.Args[2]), Detail: DescribeRules(rules)}
	if isPasswordRule(string(r.Args[2])) { // the name was left out
		d.Object = Redacted
	}
	return d
}

// DescribeDelUser is the Audit.Describe of ACL DELUSER.
func DescribeDelUser(r *Result) Description {
	d := Description{Detail: r.count()}
	if r.showsNames() {
		d.Object = showAll(r.operands())
	}
	return d
}

func isPasswordRule(rule string) bool { return rule != "" && strings.ContainsAny(rule[:1], "><#!") }

// The ACL rules that are plain keywords.
var (
	loginKeywords      = []string{"reset", "on", "off", "nopass", "resetpass"}
	permissionKeywords = []string{
		"allkeys", "resetkeys", "allchannels", "resetchannels", "allcommands", "nocommands", "clearselectors",
		"sanitize-payload", "skip-sanitize-payload", allChannelsIfNew,
	}
)

// DescribeRules returns ACL rules, which need not be valid, without passwords, hashes or key names.
// The rules that control logins come first, so that no padding can push them out of a truncated
// event.
func DescribeRules(rules []string) string {
	var login, permissions []string
	for _, rule := range rules {
		keyword := strings.ToLower(rule[:min(len(rule), maxName)])
		switch {
		case keyword == "reset": // overrides all earlier rules
			login, permissions = []string{keyword}, nil
		case slices.Contains(loginKeywords, keyword):
			login = moveToEnd(login, keyword)
		case isPasswordRule(rule) && strings.ContainsAny(rule[:1], ">#"):
			login = moveToEnd(login, ">"+Redacted)
		case isPasswordRule(rule):
			login = moveToEnd(login, "<"+Redacted)
		default:
			permissions = appendPermissions(permissions, rule)
		}
	}

	if len(permissions) > maxShownArgs {
		permissions[maxShownArgs] = "..."
	}
	return strings.Join(append(login, permissions...), " ")
}

func moveToEnd(list []string, item string) []string {
	return append(slices.DeleteFunc(list, func(other string) bool { return other == item }), item)
}

// appendPermissions appends the description of a rule, which may be all or part of a selector. It
// stops once the list is longer than maxShownArgs.
func appendPermissions(list []string, rule string) []string {
	for word := range strings.FieldsSeq(rule) {
		if len(list) > maxShownArgs {
			break
		}

		var opens, closes string
		if word[0] == '(' {
			opens, word = "(", word[1:]
		}
		if strings.HasSuffix(word, ")") {
			closes, word = ")", word[:len(word)-1]
		}
		list = append(list, opens+describePermission(word)+closes)
	}
	return list
}

// prefixPattern matches a key or channel rule that consists of a short prefix and "*". Any other
// pattern may be the name of a session key.
var prefixPattern = regexp.MustCompile(`^(~|&|%[RWrw]{1,2}~)[[:graph:]]{0,20}\*$`)

func describePermission(rule string) string {
	if rule == "" || prefixPattern.MatchString(rule) {
		return rule
	}

	lower := strings.ToLower(rule[:min(len(rule), maxName)])
	sign, name := lower[:1], lower[1:]
	category, isCategory := strings.CutPrefix(name, "@")
	known := acl.Lookup(name) != 0 || isCategory && (category == "all" || slices.Contains(acl.Categories(), category))
	switch {
	case slices.Contains(permissionKeywords, lower), known && (sign == "+" || sign == "-"):
		return lower
	case strings.ContainsAny(sign, "~%&+-"):
		return sign + Redacted
	}
	return Redacted
}

func listsPolicies(args [][]byte) bool { return is(args[2], "list") }

func describePolicyCommand(r *Result) Description {
	d := Description{Detail: r.Keywords()}
	if len(r.Args) < 4 {
		return d
	}

	if r.showsNames() {
		d.Object = Shown(r.Args[3])
	}
	if !is(r.Args[2], "set") {
		d.Detail = words(d.Detail, r.count())
		return d
	}
	if p, err := session.ParsePolicy(string(r.Args[3]), policyOptions(r.Args[4:])); err == nil {
		p.DB = r.DB
		d.Detail = DescribePolicy(p)
	}
	return d
}

// DescribePolicy returns the detail of an audit event that sets p.
func DescribePolicy(p *session.Policy) string {
	parts := []string{"SET"}
	for _, option := range p.Options() {
		parts = append(parts, Shown([]byte(option)))
	}
	return words(append(parts, "db="+strconv.Itoa(p.DB))...)
}

// describeRevocation describes SESSION REVOKE and SHARD REVOKE. The object is the owner's digest.
func describeRevocation(r *Result) Description {
	owner := session.OwnerOf(r.Args[3])
	d := Description{Object: fmt.Sprintf("%016x%016x", owner[0], owner[1])}
	op, err := parseRevocation(r.Args)
	if err != nil {
		return d
	}

	var parts []string
	if r.Accepted() {
		parts = append(parts, "policy="+Shown(r.Args[2]))
	}
	switch {
	case op.Only != nil:
		parts = append(parts, "scope=one")
	case op.Except != nil:
		parts = append(parts, "scope=others")
	}
	if op.Block != nil {
		parts = append(parts, "block="+strconv.FormatInt(*op.Block, 10))
	}

	counts := r.Reply.Elems()
	if r.Reply.Kind() == resp.KindArray && len(counts) > 0 { // see onThisShard
		counts = counts[len(counts)-1].Elems()
	}
	for i := 0; i+1 < len(counts); i += 2 {
		parts = append(parts, fmt.Sprintf("%s=%d", counts[i].Bytes(), counts[i+1].Int64()))
	}
	d.Detail = words(parts...)
	return d
}

// describeShardChange describes SHARD CHANGE by the name and the contents of its event.
func describeShardChange(r *Result) Description {
	if !r.Accepted() {
		return Description{}
	}
	return Description{Object: Shown(r.Args[3]), Detail: Shown(r.Args[4])}
}

// Describe yields each edit as the name and the description of the equivalent command.
func (c *Configure) Describe() iter.Seq2[string, Description] {
	type edit struct{ action, object, detail string }
	var edits []edit
	for _, s := range c.Settings { // no replicated setting is secret
		edits = append(edits, edit{"config|set", s[0], s[0] + "=" + Shown([]byte(s[1]))})
	}
	for _, name := range c.DeletedUsers {
		edits = append(edits, edit{"acl|deluser", name, ""})
	}
	for _, u := range c.Users {
		edits = append(edits, edit{"acl|setuser", u.Name(), DescribeRules(append([]string{"reset"}, u.Rules()...))})
	}
	for _, name := range c.DeletedPolicies {
		edits = append(edits, edit{"session|policy", name, "DEL"})
	}
	for _, p := range c.Policies {
		edits = append(edits, edit{"session|policy", p.Name, DescribePolicy(p)})
	}

	return func(yield func(string, Description) bool) {
		for _, e := range edits {
			if !yield(e.action, Description{Object: Shown([]byte(e.object)), Detail: e.detail}) {
				return
			}
		}
	}
}
