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

// Directives that Redis has and Holdfast lacks are accepted: files that were written for Redis
// start a node. Config.Foreign keeps their values for CONFIG GET.

// Unused are directives of Redis that are set and change nothing, all for one reason.
type Unused struct {
	Reason string
	NotYet bool // they will mean something in a later version
	Names  []string
}

// unused is one of them.
type unused struct {
	name string
	why  *redisconf.Reason
}

// grouped puts directives with the same reason together, in the order in which the reasons came.
func grouped(all []unused) (list []Unused) {
	for _, u := range all {
		i := slices.IndexFunc(list, func(l Unused) bool { return l.Reason == u.why.Text })
		if i < 0 {
			i = len(list)
			list = append(list, Unused{Reason: u.why.Text, NotYet: u.why.Fate == redisconf.NotYet})
		}
		if !slices.Contains(list[i].Names, u.name) {
			list[i].Names = append(list[i].Names, u.name)
		}
	}
	return list
}

// foreign accepts a directive that has no effect here.
func (l *loader) foreign(f *redisconf.Directive, words []string) (becomes string, err error) {
	value, err := parseForeign(f, words)
	if err != nil {
		return "", fmt.Errorf("%s: %w", f.Name, err)
	}
	if f.Holds && value == f.Default {
		l.c.setForeign(f.Name, value)
		return "", nil
	}
	if f.Name == saveName && value != "" { // each line adds to those before
		value = strings.TrimSpace(l.c.kept(f) + " " + value)
	}
	l.c.setForeign(f.Name, value)
	l.unused = append(l.unused, unused{f.Name, f.Why})
	return label(f.Why), nil
}

// Lines of redis.conf that set no value.
const (
	includeWord = "include"
	loadModule  = "loadmodule"
)

// bundledModules are the modules that the default redis.conf of Redis 8 loads.
var bundledModules = []string{"redisbloom.so", "redisearch.so", "redistimeseries.so", "rejson.so"}

// module accepts a loadmodule line for a bundled module, which says nothing about what applications
// use. Any other module was loaded on purpose, so it is refused.
func (l *loader) module(words []string) (becomes string, err error) {
	if len(words) == 0 {
		return "", fmt.Errorf("%s: %w", loadModule, errCount)
	}
	name := filepath.Base(words[0])
	if !slices.Contains(bundledModules, name) {
		return "", errors.New("loadmodule: Holdfast cannot load modules; " +
			"remove the line if no application uses the module's commands")
	}
	const why = "Holdfast cannot load modules, so the commands of this module are unknown"
	l.c.Warnings = append(l.c.Warnings, "loadmodule "+name+" is ignored: "+why)
	return "no effect: " + why, nil
}

// label is a reason in a table.
func label(why *redisconf.Reason) string {
	switch why.Fate {
	case redisconf.Exceeded:
		return "exceeded: " + why.Text
	case redisconf.NotYet:
		return "not yet: " + why.Text
	default:
		return "no effect: " + why.Text
	}
}

// saveName is the directive whose lines add up.
const saveName = "save"

// setForeign keeps the value of a directive of Redis.
func (c *Config) setForeign(name, value string) {
	c.Foreign = slices.Clone(c.Foreign)
	i, found := c.placeOf(name)
	if found {
		c.Foreign[i].Value = value
		return
	}
	c.Foreign = slices.Insert(c.Foreign, i, Setting{name, value})
}

// placeOf is the place of a directive in Foreign, or where it belongs.
func (c *Config) placeOf(name string) (i int, found bool) {
	return slices.BinarySearchFunc(c.Foreign, name, func(s Setting, name string) int { return strings.Compare(s.Name, name) })
}

// kept is the value that a file or CONFIG SET has given to a directive of Redis, or its default.
func (c *Config) kept(f *redisconf.Directive) string {
	if i, found := c.placeOf(f.Name); found {
		return c.Foreign[i].Value
	}
	return f.Default
}

// foreignValue is what CONFIG GET shows. Nothing can switch on what is not built yet, so the value
// that the node acts by is shown.
func (c *Config) foreignValue(f *redisconf.Directive) string {
	if f.Holds && f.Fate() == redisconf.NotYet {
		return f.Default
	}
	return c.kept(f)
}

// setLater is the change of such a directive by CONFIG SET.
func (c *Config) setLater(f *redisconf.Directive, value string) error {
	words, err := valueWords(f, value)
	if err != nil {
		return err
	}
	parsed, err := parseForeign(f, words)
	if err != nil {
		return err
	}
	c.setForeign(f.Name, parsed)
	return nil
}

// NotYet returns those of the settings that a node accepts although what they ask for is not built
// yet.
func NotYet(list []Setting) (names []string) {
	for _, s := range list {
		if f, ok := redisconf.Find(s.Name); ok && f.Fate() == redisconf.NotYet && (!f.Holds || s.Value != f.Default) {
			names = append(names, f.Name)
		}
	}
	return names
}

// valueWords splits a value that was given as one string.
func valueWords(f *redisconf.Directive, value string) ([]string, error) {
	if f.Takes != redisconf.Words || value == "" {
		return []string{value}, nil
	}
	return redisconf.Split(value)
}

// parseForeign checks a value as Redis does, and returns it as CONFIG GET shows it.
func parseForeign(f *redisconf.Directive, words []string) (string, error) {
	if f.Takes == redisconf.Words {
		if check := checks[f.Name]; check != nil {
			return strings.Join(words, " "), check(words)
		}
		return strings.Join(words, " "), nil
	}
	if len(words) != 1 {
		return "", errCount
	}
	word := words[0]
	switch f.Takes {
	case redisconf.Text:
		return word, nil
	case redisconf.Number:
		return word, numeral(word, 0)
	case redisconf.Signed:
		return word, numeral(word, math.MinInt64)
	case redisconf.Size:
		n, err := parseMemory(strings.TrimSuffix(word, "%")) // maxmemory-clients takes a share, too
		if err == nil && !strings.HasSuffix(word, "%") {
			word = fmt.Sprint(n)
		}
		return word, err
	case redisconf.YesNo, redisconf.Words:
	}
	options := strings.Split(string(f.Takes), "|")
	for _, option := range options {
		if strings.EqualFold(option, word) {
			return option, nil
		}
	}
	if f.Takes == redisconf.YesNo {
		return "", errYesNo
	}
	return "", errors.New("argument(s) must be one of the following: " + strings.Join(options, ", "))
}

func numeral(word string, least int64) error {
	_, err := parseInteger(word, least, math.MaxInt64)
	return err
}

// checks are those of directives with several words.
var checks = map[string]func(words []string) error{saveName: checkSave}

// checkSave accepts pairs of seconds and changes, and nothing at all.
func checkSave(words []string) error {
	if len(words) == 1 && words[0] == "" {
		return nil
	}
	err := errors.New("Invalid save parameters") //nolint:staticcheck // Redis's wording
	if len(words) == 0 || len(words)%2 != 0 {
		return err
	}
	for _, word := range words {
		if numeral(word, 0) != nil {
			return err
		}
	}
	return nil
}
