package config

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Foreign directives are those that Redis has and Holdfast lacks. They are accepted so that
// existing config files work. Config.Foreign stores their values for CONFIG GET.

// Unused is a group of Redis directives that were set but have no effect, all for the same reason.
type Unused struct {
	Reason        string
	Unimplemented bool // support is planned
	Names         []string
}

type unused struct {
	name string
	why  *redisconf.Reason
}

// groupByReason groups directives by reason, in order of first appearance.
func groupByReason(all []unused) (list []Unused) {
	for _, u := range all {
		i := slices.IndexFunc(list, func(l Unused) bool { return l.Reason == u.why.Text })
		if i < 0 {
			i = len(list)
			list = append(list, Unused{Reason: u.why.Text, Unimplemented: u.why.Support == redisconf.NotImplemented})
		}
		if !slices.Contains(list[i].Names, u.name) {
			list[i].Names = append(list[i].Names, u.name)
		}
	}
	return list
}

// foreign handles a foreign directive and returns the status that check-config shows for it.
func (l *loader) foreign(f *redisconf.Directive, args []string) (status string, err error) {
	value, err := parseForeign(f, args)
	if err != nil {
		return "", fmt.Errorf("%s: %w", f.Name, err)
	}
	if f.Pinned && value == f.Default {
		l.c.setForeign(f.Name, value)
		return "", nil
	}
	if f.Name == saveName && value != "" { // multiple "save" lines accumulate
		value = strings.TrimSpace(l.c.storedValue(f) + " " + value)
	}
	l.c.setForeign(f.Name, value)
	l.unused = append(l.unused, unused{f.Name, f.Reason})
	return label(f.Reason), nil
}

// Keywords in redis.conf that do not set a value.
const (
	includeKeyword = "include"
	loadModule     = "loadmodule"
)

// bundledModules are the modules that the default redis.conf of Redis 8 loads.
var bundledModules = []string{"redisbloom.so", "redisearch.so", "redistimeseries.so", "rejson.so"}

// module handles a loadmodule line. Modules bundled with Redis are ignored, because Redis loads
// them by default and they may well be unused. Any other module must have been added deliberately,
// so it causes an error.
func (l *loader) module(args []string) (status string, err error) {
	if len(args) == 0 {
		return "", fmt.Errorf("%s: %w", loadModule, errCount)
	}
	name := filepath.Base(args[0])
	if !slices.Contains(bundledModules, name) {
		return "", errors.New("loadmodule: Holdfast cannot load modules; " +
			"remove the line if no application uses the module's commands")
	}
	const why = "Holdfast cannot load modules, so this module's commands are unavailable"
	l.c.Warnings = append(l.c.Warnings, "loadmodule "+name+" is ignored: "+why)
	return "no effect: " + why, nil
}

func label(why *redisconf.Reason) string {
	switch why.Support {
	case redisconf.Superseded:
		return "exceeded: " + why.Text
	case redisconf.NotImplemented:
		return "not yet: " + why.Text
	default:
		return "no effect: " + why.Text
	}
}

const saveName = "save"

func (c *Config) setForeign(name, value string) {
	c.Foreign = slices.Clone(c.Foreign)
	i, found := c.foreignIndex(name)
	if found {
		c.Foreign[i].Value = value
		return
	}
	c.Foreign = slices.Insert(c.Foreign, i, Setting{name, value})
}

// foreignIndex returns the index of a directive in Foreign, or its insertion point.
func (c *Config) foreignIndex(name string) (i int, found bool) {
	return slices.BinarySearchFunc(c.Foreign, name, func(s Setting, name string) int { return strings.Compare(s.Name, name) })
}

// storedValue returns the configured value of a foreign directive, or its default.
func (c *Config) storedValue(f *redisconf.Directive) string {
	if i, found := c.foreignIndex(f.Name); found {
		return c.Foreign[i].Value
	}
	return f.Default
}

// foreignValue returns the value for CONFIG GET. For an unimplemented feature, that is the value in
// effect rather than the configured one.
func (c *Config) foreignValue(f *redisconf.Directive) string {
	if f.Pinned && f.Support() == redisconf.NotImplemented {
		return f.Default
	}
	return c.storedValue(f)
}

// updateForeign applies CONFIG SET to a foreign directive.
func (c *Config) updateForeign(f *redisconf.Directive, value string) error {
	args, err := splitValue(f, value)
	if err != nil {
		return err
	}
	parsed, err := parseForeign(f, args)
	if err != nil {
		return err
	}
	c.setForeign(f.Name, parsed)
	return nil
}

// Unimplemented returns the names of the settings in list that request an unimplemented feature.
func Unimplemented(list []Setting) (names []string) {
	for _, s := range list {
		if f, ok := redisconf.Find(s.Name); ok && f.Support() == redisconf.NotImplemented && (!f.Pinned || s.Value != f.Default) {
			names = append(names, f.Name)
		}
	}
	return names
}

// splitValue splits a value given as a single string into arguments.
func splitValue(f *redisconf.Directive, value string) ([]string, error) {
	if f.Syntax != redisconf.List || value == "" {
		return []string{value}, nil
	}
	return redisconf.Split(value)
}

// parseForeign validates a value as Redis does and returns it in CONFIG GET form.
func parseForeign(f *redisconf.Directive, args []string) (string, error) {
	if f.Syntax == redisconf.List {
		if f.Name == saveName {
			return strings.Join(args, " "), checkSave(args)
		}
		return strings.Join(args, " "), nil
	}
	if len(args) != 1 {
		return "", errCount
	}
	arg := args[0]
	switch f.Syntax {
	case redisconf.Text:
		return arg, nil
	case redisconf.Number:
		return arg, checkInteger(arg, 0)
	case redisconf.Signed:
		return arg, checkInteger(arg, math.MinInt64)
	case redisconf.Size:
		// The maxmemory-clients directive also accepts a percentage.
		n, err := parseMemory(strings.TrimSuffix(arg, "%"))
		if err == nil && !strings.HasSuffix(arg, "%") {
			arg = fmt.Sprint(n)
		}
		return arg, err
	case redisconf.YesNo, redisconf.List:
	}
	options := strings.Split(string(f.Syntax), "|")
	for _, option := range options {
		if strings.EqualFold(option, arg) {
			return option, nil
		}
	}
	if f.Syntax == redisconf.YesNo {
		return "", errYesNo
	}
	return "", errors.New("argument(s) must be one of the following: " + strings.Join(options, ", "))
}

func checkInteger(arg string, lowest int64) error {
	_, err := parseInteger(arg, lowest, math.MaxInt64)
	return err
}

// checkSave accepts "" or pairs of numbers, each an interval in seconds and a change count.
func checkSave(args []string) error {
	if len(args) == 1 && args[0] == "" {
		return nil
	}
	err := errors.New("Invalid save parameters") //nolint:staticcheck // Redis's wording
	if len(args) == 0 || len(args)%2 != 0 {
		return err
	}
	for _, arg := range args {
		if checkInteger(arg, 0) != nil {
			return err
		}
	}
	return nil
}
