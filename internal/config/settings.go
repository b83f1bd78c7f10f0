package config

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Settings are the directives in force on a running node, for CONFIG GET and CONFIG SET
// (redis.io/commands/config-set). It is safe for concurrent use.
type Settings struct {
	current atomic.Pointer[Config] // replaced, never changed in place

	mu struct {
		sync.Mutex                 // held to replace current; never while calling out
		watchers   []func(*Config) // appended to only
		submit     Submit
		changed    []string // names that Set was given, for Rewrite
	}
}

// NewSettings starts with c, and owns it.
func NewSettings(c *Config) *Settings {
	s := new(Settings)
	s.current.Store(c)
	return s
}

// Config is the present configuration, which must not be changed. It costs one atomic load:
// call it again for each use instead of keeping the result.
func (s *Settings) Config() *Config { return s.current.Load() }

// Submit submits replicated directives to the cluster: those that Set was given, with their values
// in next. It returns nil once Adopt has put them in force.
type Submit func(ctx context.Context, next *Config, list []Setting) error

// OnChange has fn called after every change. No lock is held, and calls may overlap, but the last
// one to end has got the newest configuration. fn must depend on nothing else.
func (s *Settings) OnChange(fn func(c *Config)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.watchers = append(s.mu.watchers, fn)
}

// OnSubmit has fn called when Set is given replicated directives. Without it they cannot be
// changed.
func (s *Settings) OnSubmit(fn Submit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.submit = fn
}

// Get returns the directives whose names match a glob pattern, in any case, ordered by name. Those
// of Redis without an effect here are included. Passwords are shown as empty texts.
func (s *Settings) Get(pattern string) []Setting {
	c := s.Config()
	var found []Setting
	work := glob.Work(matchWork)
	for _, item := range shown() {
		if item.hidden && !strings.EqualFold(pattern, item.name) {
			continue
		}
		if glob.MatchFoldWithin(&work, pattern, item.name) {
			found = append(found, Setting{item.name, item.get(c)})
		}
	}
	return found
}

// matchWork bounds the steps of matching patterns in one Get. What is left after them does not
// match.
const matchWork = 1 << 22

// item is one line CONFIG GET can show.
type item struct {
	name   string
	get    func(c *Config) string
	hidden bool // it is shown only if a client asks for exactly this name
}

// shown are all lines that CONFIG GET can show, ordered by name. They must not be changed.
var shown = sync.OnceValue(func() []item {
	var list []item
	for i := range directives {
		d := &directives[i]
		f, known := redisconf.Find(d.Name)
		if d.Hidden && !known {
			continue
		}
		get := d.kind.get
		if d.Secret {
			get = func(*Config) string { return "" }
		}
		for _, name := range append([]string{d.Name}, d.Aliases...) {
			list = append(list, item{name: name, get: get, hidden: known && f.Hidden})
		}
	}
	for f := range redisconf.All() {
		if f.Fate() == redisconf.Served {
			continue
		}
		get := func(c *Config) string { return c.foreignValue(f) }
		list = append(list, item{f.Name, get, f.Hidden})
		if f.Alias != "" {
			list = append(list, item{f.Alias, get, f.Hidden})
		}
	}
	slices.SortFunc(list, func(a, b item) int { return strings.Compare(a.name, b.name) })
	return list
})

// Set changes all of the directives, or none and returns an error in the words of Redis. The
// error's text has no code in front; it is ERR.
//
// Values of replicated directives are only submitted: Adopt puts them in force when they come
// out of the log. If ctx ends before that, Set returns, and the change may still happen.
func (s *Settings) Set(ctx context.Context, list []Setting) error {
	changes, err := resolve(list)
	if err != nil {
		return err
	}
	next, err := changes.apply(s.Config())
	if err != nil {
		return err
	}
	own, replicated := changes.split()
	if len(replicated) > 0 {
		if err := s.submit(ctx, replicated, next); err != nil {
			return err
		}
	}
	defer s.remember(changes)
	if len(own) == 0 {
		return nil
	}
	if err := s.replace(own.apply); err != nil {
		return err
	}
	s.notify()
	return nil
}

// Preview is the configuration that Set would make. It changes nothing. The error is that of
// Set.
func (s *Settings) Preview(list []Setting) (*Config, error) {
	changes, err := resolve(list)
	if err != nil {
		return nil, err
	}
	return changes.apply(s.Config())
}

// IsReplicated reports whether all nodes use one value of the directive with this name.
func IsReplicated(name string) bool {
	d := find(name)
	return d != nil && d.Replicated
}

// Adopt puts values in force that are not set by Set, such as those of the cluster. fn
// changes a copy of the present configuration.
func (s *Settings) Adopt(fn func(c *Config)) {
	_ = s.replace(func(c *Config) (*Config, error) {
		next := *c
		fn(&next)
		return &next, nil
	})
	s.notify()
}

func (s *Settings) submit(ctx context.Context, replicated changes, next *Config) error {
	s.mu.Lock()
	fn := s.mu.submit
	s.mu.Unlock()
	err := errImmutable
	if fn != nil {
		list := make([]Setting, len(replicated))
		for i, ch := range replicated {
			list[i] = Setting{ch.d.Name, ch.d.kind.get(next)}
		}
		err = fn(ctx, next, list)
	}
	if err != nil {
		return failed(replicated[0].name, err)
	}
	return nil
}

// replace replaces the present configuration by what fn makes of it.
func (s *Settings) replace(fn func(c *Config) (*Config, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next, err := fn(s.current.Load())
	if err != nil {
		return err
	}
	s.current.Store(next)
	if next.Verbosity != nil {
		next.Verbosity.Set(SlogLevel(next.LogLevel))
	}
	return nil
}

// notify calls the watchers. If the configuration changes meanwhile it calls them again: those who
// changed it may have called them before, and an older one must not be the last.
func (s *Settings) notify() {
	s.mu.Lock()
	watchers := slices.Clone(s.mu.watchers)
	s.mu.Unlock()
	for last := (*Config)(nil); last != s.Config(); {
		last = s.Config()
		for _, fn := range watchers {
			fn(last)
		}
	}
}

// change is a directive and its new value.
type change struct {
	name    string // as the client wrote it
	value   string
	d       *Directive
	foreign *redisconf.Directive // if d is nil: one of Redis that has no effect here
}

type changes []change

// Errors of CONFIG SET about a directive.
var (
	errImmutable = errors.New("can't set immutable config")
	errProtected = errors.New("can't set protected config")
	errRestart   = errors.New("a new value takes a restart: write it into the configuration file")
	errDuplicate = errors.New("duplicate parameter")
)

func failed(name string, err error) error {
	return fmt.Errorf("CONFIG SET failed (possibly related to argument '%s') - %w", name, err)
}

// resolve finds the directives. It looks at no value: Redis reports a name that cannot be set
// before a value that is wrong.
func resolve(settings []Setting) (changes, error) {
	list := make(changes, 0, len(settings))
	for _, s := range settings {
		ch := change{name: s.Name, value: s.Value, d: find(s.Name)}
		if ch.d == nil {
			var ok bool
			if ch.foreign, ok = redisconf.Find(ch.name); !ok {
				return nil, fmt.Errorf("Unknown option or number of arguments for CONFIG SET - '%s'", ch.name)
			}
		}
		if err := ch.possible(); err != nil {
			return nil, failed(ch.name, err)
		}
		if slices.ContainsFunc(list, func(o change) bool { return o.d == ch.d && o.foreign == ch.foreign }) {
			return nil, failed(ch.name, errDuplicate)
		}
		list = append(list, ch)
	}
	return list, nil
}

// possible returns an error if the directive cannot be set. Some cannot change here while the node
// runs, and can in Redis: setting them to the value that they have is possible.
func (ch *change) possible() error {
	theirs, known := redisconf.Find(ch.name)
	switch {
	case known && theirs.Protected:
		return errProtected
	case ch.d != nil && ch.d.Mutable:
		return nil
	case !known || theirs.Fixed:
		return errImmutable
	}
	return nil
}

// apply is c with all changes made.
func (list changes) apply(c *Config) (*Config, error) {
	next := *c
	for _, ch := range list {
		if ch.d == nil {
			if err := next.setLater(ch.foreign, ch.value); err != nil {
				return nil, failed(ch.name, err)
			}
			continue
		}
		if err := ch.d.assign(&next, ch.value); err != nil {
			return nil, failed(ch.name, err)
		}
		if !ch.d.Mutable && ch.d.kind.get(&next) != ch.d.kind.get(c) {
			return nil, failed(ch.name, errRestart)
		}
		if err := next.validateSizes(); err != nil {
			return nil, failed(ch.name, errRange(minBulk, next.MaxEntryBytes))
		}
	}
	return &next, nil
}

// split separates the changes of this node's own directives from those of replicated ones.
func (list changes) split() (own, replicated changes) {
	for _, ch := range list {
		if ch.d != nil && ch.d.Replicated {
			replicated = append(replicated, ch)
		} else {
			own = append(own, ch)
		}
	}
	return own, replicated
}
