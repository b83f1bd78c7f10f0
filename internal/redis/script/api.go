package script

import (
	"crypto/sha1" //nolint:gosec // Redis identifies scripts by SHA-1
	"encoding/hex"
	"math"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// SHA1 returns the digest that identifies a script, as 40 lowercase hex digits.
func SHA1[T ~string | ~[]byte](text T) string {
	sum := sha1.Sum([]byte(text)) //nolint:gosec // Redis identifies scripts by SHA-1; not used for security
	return hex.EncodeToString(sum[:])
}

// Log levels accepted by redis.log.
const (
	logDebug = iota
	logVerbose
	logNotice
	logWarning
)

// Flags accepted by redis.set_repl.
const (
	replNone    = 0
	replAOF     = 1
	replReplica = 2
	replAll     = replAOF | replReplica
)

// versionNumber encodes a version such as "7.2.4" for REDIS_VERSION_NUM, one byte per component.
func versionNumber(version string) (n float64) {
	for part := range strings.SplitSeq(version, ".") {
		digits, _ := lua.ParseNumber(part)
		n = float64(n*256) + digits
	}
	return n
}

// newAPITable returns a "redis" table that contains the given functions, plus redis.log and the API
// constants.
func (r *runner) newAPITable(functions ...lua.Member) *lua.Table {
	t := r.state.Library(append(functions, lua.Member{Name: "log", Call: r.log})...)
	for _, c := range []struct {
		name  string
		value int
	}{
		{"LOG_DEBUG", logDebug},
		{"LOG_VERBOSE", logVerbose},
		{"LOG_NOTICE", logNotice},
		{"LOG_WARNING", logWarning},
		{"REPL_NONE", replNone},
		{"REPL_AOF", replAOF},
		{"REPL_SLAVE", replReplica},
		{"REPL_REPLICA", replReplica},
		{"REPL_ALL", replAll},
	} {
		t.SetField(c.name, lua.Number(float64(c.value)))
	}
	t.SetField("REDIS_VERSION", lua.String(r.engine.version))
	t.SetField("REDIS_VERSION_NUM", lua.Number(versionNumber(r.engine.version)))
	return t
}

// commonAPI returns the API available to both EVAL scripts and functions.
func (r *runner) commonAPI() []lua.Member {
	return []lua.Member{
		{Name: "call", Call: r.call},
		{Name: "pcall", Call: r.pcall},
		{Name: "error_reply", Call: r.errorReply},
		{Name: "status_reply", Call: r.statusReply},
		{Name: "sha1hex", Call: r.sha1hex},
		{Name: "setresp", Call: r.setResp},
		{Name: "set_repl", Call: r.setRepl},
		{Name: "acl_check_cmd", Call: r.aclCheckCmd},
	}
}

// evalAPI returns the API available only to EVAL scripts.
func (r *runner) evalAPI() []lua.Member {
	return []lua.Member{
		{Name: "replicate_commands", Call: r.stub(lua.Bool(true))},
		{Name: "breakpoint", Call: r.stub(lua.Bool(false))},
		{Name: "debug", Call: r.stub()},
	}
}

func (r *runner) call(_ *lua.State, args []lua.Value) ([]lua.Value, error) {
	reply, failed := r.command(args)
	if failed {
		return nil, &lua.Error{Value: reply}
	}
	return r.state.Return(reply), nil
}

func (r *runner) pcall(_ *lua.State, args []lua.Value) ([]lua.Value, error) {
	reply, _ := r.command(args)
	return r.state.Return(reply), nil
}

// command executes a command for the script and converts the reply to a Lua value.
func (r *runner) command(args []lua.Value) (reply lua.Value, failed bool) {
	argv, errMsg := r.commandArgs(args)
	if errMsg != "" {
		return r.errorTable(errMsg), true
	}
	v := r.execute(argv)
	if !v.IsError() {
		return r.toLua(v), false
	}
	reply = r.errorTable("-" + string(v.Bytes()))
	reply.Table().SetField(countedField, lua.Bool(true))
	return reply, true
}

// commandArgs converts Lua values to command arguments, which are valid until the next call.
func (r *runner) commandArgs(args []lua.Value) (argv [][]byte, errMsg string) {
	if len(args) == 0 {
		return nil, "Please specify at least one argument for this redis lib call"
	}
	r.argEnds, r.argBuf = r.argEnds[:0], r.argBuf[:0]
	for _, v := range args {
		switch v.Kind() {
		case lua.KindNumber:
			r.state.Spend(lua.FormatWork)
			r.argBuf = appendArgument(r.argBuf, v.Number())
		case lua.KindString:
			r.state.Allocate(int64(len(v.Str())))
			r.argBuf = append(r.argBuf, v.Str()...)
		default:
			return nil, "Lua redis lib command arguments must be strings or integers"
		}
		r.argEnds = append(r.argEnds, len(r.argBuf))
	}
	r.args = r.args[:0]
	from := 0
	for _, to := range r.argEnds {
		r.args = append(r.args, r.argBuf[from:to:to])
		from = to
	}
	return r.args, ""
}

// appendArgument appends a numeric command argument as Redis 7.2 formats it: 0.1, where Redis 7.0
// passes 0.10000000000000001.
func appendArgument(dst []byte, n float64) []byte {
	switch {
	case math.IsNaN(n):
		return lua.AppendNumber(dst, n, 1) // keeps the sign
	case n == math.Trunc(n) && math.Abs(n) <= 1<<62:
		return strconv.AppendInt(dst, int64(n), 10)
	}
	return resp.AppendDouble(dst, n)
}

// errorTable returns an error reply as a Lua table. A message that starts with "-" carries its own
// error code. Any other message is given the code ERR.
func (r *runner) errorTable(text string) lua.Value {
	r.state.Spend(3 * int64(len(text))) // text is scanned and concatenated before it is copied
	code := "ERR"
	if rest, coded := strings.CutPrefix(text, "-"); coded {
		text = rest
		if before, after, found := strings.Cut(rest, " "); found {
			code, text = before, after
		}
	}
	t := r.state.NewTable(0, 0)
	t.SetField("err", r.state.NewString(code+" "+strings.Trim(text, "\r\n")))
	return lua.TableValue(t)
}

func (r *runner) raise(text string) error { return &lua.Error{Value: r.errorTable(text)} }

func (r *runner) errorReply(_ *lua.State, args []lua.Value) ([]lua.Value, error) {
	if len(args) != 1 || !args[0].IsString() {
		return r.state.Return(r.errorTable("wrong number or type of arguments")), nil
	}
	return r.state.Return(r.errorTable("-" + strings.TrimPrefix(args[0].Str(), "-"))), nil
}

func (r *runner) statusReply(_ *lua.State, args []lua.Value) ([]lua.Value, error) {
	if len(args) != 1 || !args[0].IsString() {
		return r.state.Return(r.errorTable("wrong number or type of arguments")), nil
	}
	return r.state.Return(r.fieldTable("ok", args[0])), nil
}

func (r *runner) sha1hex(_ *lua.State, args []lua.Value) ([]lua.Value, error) {
	if len(args) != 1 {
		return nil, r.raise("wrong number of arguments")
	}
	text, _ := args[0].ToString() // other types hash as the empty string
	r.state.Spend(int64(len(text)))
	return r.state.Return(r.state.NewString(SHA1(text))), nil
}

// log implements redis.log. It validates its arguments but logs nothing, because the message may
// contain keys and values, and every node would log it again on each restart.
func (r *runner) log(_ *lua.State, args []lua.Value) ([]lua.Value, error) {
	if len(args) < 2 {
		return nil, r.raise("redis.log() requires two arguments or more.")
	}
	level, ok := r.state.ToNumber(args[0])
	if !ok {
		return nil, r.raise("First argument must be a number (log level).")
	}
	if n := lua.Integer(level); n < logDebug || n > logWarning {
		return nil, r.raise("Invalid debug level.")
	}
	return nil, nil
}

func (r *runner) setResp(_ *lua.State, args []lua.Value) ([]lua.Value, error) {
	if len(args) != 1 {
		return nil, r.raise("redis.setresp() requires one argument.")
	}
	n, _ := r.state.ToNumber(args[0])
	proto := lua.Integer(n)
	if proto != 2 && proto != 3 {
		return nil, r.raise("RESP version must be 2 or 3.")
	}
	r.proto = int(proto)
	return nil, nil
}

// setRepl implements redis.set_repl. It validates its argument but has no effect, because every
// node runs the whole script.
func (r *runner) setRepl(_ *lua.State, args []lua.Value) ([]lua.Value, error) {
	if len(args) != 1 {
		return nil, r.raise("redis.set_repl() requires two arguments.")
	}
	n, _ := r.state.ToNumber(args[0])
	if flags := lua.Integer(n); flags&^replAll != 0 {
		return nil, r.raise("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
	}
	return nil, nil
}

func (r *runner) aclCheckCmd(_ *lua.State, args []lua.Value) ([]lua.Value, error) {
	argv, errMsg := r.commandArgs(args)
	if errMsg != "" {
		return nil, r.raise(errMsg)
	}
	permitted, known := r.host.Permits(argv)
	if !known {
		return nil, r.raise("Invalid command passed to redis.acl_check_cmd()")
	}
	return r.state.Return(lua.Bool(permitted)), nil
}

func (r *runner) stub(results ...lua.Value) lua.Builtin {
	return func(*lua.State, []lua.Value) ([]lua.Value, error) { return r.state.Return(results...), nil }
}
