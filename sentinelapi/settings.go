package sentinelapi

import (
	"math"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Param is a parameter of SENTINEL CONFIG and its value.
type Param = config.Setting

// Settings stores the changes made by SENTINEL SET and SENTINEL CONFIG SET until the node stops. It
// must be safe for concurrent use.
type Settings interface {
	// SetOptions updates the named master's options and publishes the events. The change function
	// is called once and does not block.
	SetOptions(name string, change func(o *Options), events []Message)
	// Params returns the supported SENTINEL CONFIG parameters.
	Params() []Param
	// SetParams atomically sets some of the parameters that Params lists. Any error it returns is
	// sent to the client.
	SetParams(params []Param) error
}

// configParam is a parameter of SENTINEL CONFIG.
type configParam struct {
	name  string
	valid func(value string) bool
	// unused marks a credential parameter that is always empty, because peers authenticate with the
	// cluster secret instead.
	unused bool
}

// configParams returns all parameters in the order in which CONFIG GET lists them.
func configParams() []configParam {
	yesNo := func(v string) bool { return strings.EqualFold(v, "yes") || strings.EqualFold(v, "no") }
	return []configParam{
		{name: "resolve-hostnames", valid: yesNo},
		{name: "announce-hostnames", valid: yesNo},
		{name: "announce-ip", valid: func(string) bool { return true }}, // validated by SetParams
		{name: "announce-port", valid: func(v string) bool {
			n, err := resp.ParseInt([]byte(v))
			return err == nil && n >= 0 && n <= maxPort
		}},
		{name: "sentinel-user", unused: true},
		{name: "sentinel-pass", unused: true},
		{name: "loglevel", valid: func(v string) bool {
			return slices.Contains([]string{"debug", "verbose", "notice", "warning"}, strings.ToLower(v))
		}},
	}
}

func (a api) config(c command.Conn, args [][]byte) resp.Value {
	switch word := strings.ToLower(string(args[2])); {
	case word == "get" && len(args) >= 4:
		return a.configGet(args[3:])
	case word == "set" && len(args) >= 5:
		return a.configSet(c, args[3:])
	}
	return resp.Err(resp.ErrSentinelConfig)
}

// describeConfig shows the parameters of SENTINEL CONFIG SET, which never accepts credentials.
func describeConfig(r *command.Result) command.Description {
	d := command.Description{Detail: r.Keywords()}
	if r.Accepted() {
		var names, values []string
		for pair := range slices.Chunk(r.Args[3:], 2) {
			name := strings.ToLower(string(pair[0]))
			names, values = append(names, name), append(values, name+"="+command.Shown(pair[1]))
		}
		d.Object, d.Detail = strings.Join(names, " "), "SET "+strings.Join(values, " ")
	}
	return d
}

func (a api) configGet(patterns [][]byte) resp.Value {
	values := map[string]string{}
	for _, p := range a.settings.Params() {
		values[p.Name] = p.Value
	}
	var f fields
	work := glob.Work(patternWork)
	for _, p := range configParams() {
		if slices.ContainsFunc(patterns, func(pattern []byte) bool { return glob.MatchFoldWithin(&work, pattern, p.name) }) {
			f.text(p.name, values[p.name])
		}
	}
	return resp.Map(f...)
}

func (a api) configSet(c command.Conn, args [][]byte) resp.Value {
	params, err := parseParams(args)
	if err != nil {
		return resp.Err(err)
	}
	if !trusted(c) {
		return resp.Err(resp.ErrUntrusted)
	}
	return resp.ErrOr(a.settings.SetParams(params), resp.OK)
}

func parseParams(args [][]byte) (list []Param, err error) {
	for i := 0; i < len(args); i += 2 {
		name := strings.ToLower(string(args[i]))
		at := slices.IndexFunc(configParams(), func(p configParam) bool { return p.name == name })
		switch {
		case at < 0:
			return nil, resp.SentinelConfigUnknown.With(args[i])
		case slices.ContainsFunc(list, func(p Param) bool { return p.Name == name }):
			return nil, resp.SentinelConfigTwice.With(args[i])
		case i+1 == len(args):
			return nil, resp.SentinelConfigMissing.With(args[i])
		}
		switch p := configParams()[at]; {
		case p.unused && len(args[i+1]) > 0:
			return nil, resp.ErrNodeCredentials
		case p.unused: // empty, so there is nothing to set
		case !p.valid(string(args[i+1])):
			return nil, resp.SentinelConfigValue.With(args[i+1], args[i])
		default:
			list = append(list, Param{Name: name, Value: string(args[i+1])})
		}
	}
	return list, nil
}

// option is an option of SENTINEL SET.
type option struct {
	name string
	args int // number of arguments after the name
	// apply makes the change, or returns false if the arguments are invalid. Options that have no
	// effect, such as auth-pass, are only validated.
	apply  func(o *Options, args [][]byte) bool
	secret bool
	denied bool // the argument is a script path, which is never accepted
}

// intOption returns an option that takes an integer in [low, high].
func intOption(name string, low, high int64, put func(o *Options, n int64)) option {
	return option{name: name, args: 1, apply: func(o *Options, args [][]byte) bool {
		n, err := resp.ParseInt(args[0])
		if err != nil || n < low || n > high {
			return false
		}
		put(o, n)
		return true
	}}
}

func options() []option {
	accepted := func(*Options, [][]byte) bool { return true }
	return []option{
		intOption("down-after-milliseconds", 1, math.MaxInt64, func(o *Options, n int64) { o.DownAfter = n }),
		intOption("failover-timeout", 1, math.MaxInt64, func(o *Options, n int64) { o.FailoverTimeout = n }),
		intOption("parallel-syncs", 1, math.MaxInt32, func(o *Options, n int64) { o.ParallelSyncs = int(n) }),
		{name: "notification-script", args: 1, denied: true},
		{name: "client-reconfig-script", args: 1, denied: true},
		{name: "auth-pass", args: 1, secret: true, apply: accepted},
		{name: "auth-user", args: 1, apply: accepted},
		intOption("quorum", 1, math.MaxInt32, func(o *Options, n int64) { o.Quorum = int(n) }),
		{name: "rename-command", args: 2, apply: func(_ *Options, args [][]byte) bool { return len(args[0]) > 0 && len(args[1]) > 0 }},
		intOption("master-reboot-down-after-period", 0, math.MaxInt64, func(*Options, int64) {}),
	}
}

// setting is an option with its arguments.
type setting struct {
	option
	args [][]byte
}

// set implements SENTINEL SET atomically.
func (a api) set(c command.Conn, args [][]byte) resp.Value {
	v := a.view(c)
	name := string(args[2])
	if !slices.Contains(v.Names, name) {
		return resp.Err(resp.ErrNoSuchMaster)
	}
	list, err := parseSettings(args[3:])
	if err != nil {
		return resp.Err(err)
	}
	if !trusted(c) {
		return resp.Err(resp.ErrUntrusted)
	}
	m := v.address()
	var events []Message
	for _, s := range list {
		value := string(s.args[0])
		if s.secret {
			value = "******"
		} else if len(s.args) > 1 {
			value += " " + string(s.args[1])
		}
		events = append(events, Message{"+set", strings.Join([]string{"master", name, m.Host, m.port(), s.name, value}, " ")})
	}
	a.settings.SetOptions(name, func(o *Options) {
		for _, s := range list {
			s.apply(o, s.args)
		}
	}, events)
	return resp.OK
}

// describeSet shows the master name and the options of SENTINEL SET. Only numeric values are shown,
// because the others are credentials and command aliases.
func describeSet(r *command.Result) command.Description {
	if !r.Accepted() {
		return command.Description{}
	}

	list, _ := parseSettings(r.Args[3:]) // has succeeded before
	var values []string
	for _, s := range list {
		value := command.Redacted
		if _, err := resp.ParseInt(s.args[0]); err == nil && !s.secret {
			value = string(s.args[0])
		}
		values = append(values, s.name+"="+value)
	}
	return command.Description{Object: command.Shown(r.Args[2]), Detail: strings.Join(values, " ")}
}

func parseSettings(args [][]byte) (list []setting, err error) {
	for i := 0; i < len(args); {
		word := args[i]
		at := slices.IndexFunc(options(), func(o option) bool { return strings.EqualFold(o.name, string(word)) })
		if at < 0 || i+options()[at].args >= len(args) {
			return nil, resp.SentinelSetOption.With(word)
		}
		s := setting{option: options()[at]}
		s.args = args[i+1 : i+1+s.option.args]
		if s.denied {
			return nil, resp.ErrScriptsDenied
		}
		if !s.apply(new(Options), s.args) {
			return nil, resp.SentinelSetValue.With(s.invalidArg(), word)
		}
		list = append(list, s)
		i += 1 + s.option.args
	}
	return list, nil
}

// invalidArg returns the argument to quote in an error: the first empty argument or, if none is
// empty, the first argument.
func (s *setting) invalidArg() []byte {
	for _, arg := range s.args {
		if len(arg) == 0 {
			return arg
		}
	}
	return s.args[0]
}
