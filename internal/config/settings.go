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

// Settings holds a running node's current configuration and implements CONFIG GET and CONFIG SET
// (redis.io/commands/config-set). It is safe for concurrent use.
type Settings struct {
	current atomic.Pointer[Config] // copy-on-write

	mu struct {
		// Serializes updates to the current field; never held during callbacks.
		sync.Mutex
		watchers []func(*Config) // append-only
		submit   Submit
		changed  []string // directives changed by Set, for Rewrite
	}
}

// NewSettings returns a new Settings, which takes ownership of c.
func NewSettings(c *Config) *Settings {
	s := new(Settings)
	s.current.Store(c)
	return s
}

// Config returns the current configuration, which must not be modified. It costs one atomic load,
// so call it on each use instead of caching the result.
func (s *Settings) Config() *Config { return s.current.Load() }

// Submit proposes a list of replicated settings to the cluster; next is the configuration with
// those settings applied. It returns nil once Adopt has applied them.
type Submit func(ctx context.Context, next *Config, list []Setting) error

// OnChange registers fn to be called after every change, with no lock held. Calls may overlap or
// repeat, so fn must depend only on its argument. Whichever call returns last has always received
// the latest configuration.
func (s *Settings) OnChange(fn func(c *Config)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.watchers = append(s.mu.watchers, fn)
}

// OnSubmit registers the function that Set calls to change replicated directives. Until a function
// is registered, they are immutable.
func (s *Settings) OnSubmit(fn Submit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.submit = fn
}

// Get returns the directives that match a case-insensitive name or a short glob pattern. It
// includes foreign directives and returns secrets as empty strings.
func (s *Settings) Get(pattern string) []Setting {
	work := glob.Work(1 << 20)
	return s.Match([]string{pattern}, &work)
}

// Match is like Get, but for several patterns. It returns each directive once. If a pattern is the
// directive's exact name, the result uses the pattern's spelling. Match subtracts the cost of
// matching from work; once work is exhausted, only exact names match.
func (s *Settings) Match(patterns []string, work *glob.Work) (found []Setting) {
	c, items := s.Config(), allItems()
	seen := make([]bool, len(items))
	for _, pattern := range patterns {
		i, named := slices.BinarySearchFunc(items, strings.ToLower(pattern), func(it item, name string) int {
			return strings.Compare(it.name, name)
		})
		if named && !seen[i] {
			found, seen[i] = append(found, Setting{pattern, items[i].get(c)}), true
		}
		if !strings.ContainsAny(pattern, `*?[\`) || *work <= 0 {
			continue
		}
		for i, item := range items {
			if !item.hidden && glob.MatchFoldWithin(work, pattern, item.name) && !seen[i] {
				found, seen[i] = append(found, Setting{item.name, item.get(c)}), true
			}
		}
	}
	return found
}

// item is one entry of a CONFIG GET reply.
type item struct {
	name   string
	get    func(c *Config) string
	hidden bool // returned only for an exact name, not for a pattern
}

// allItems returns every CONFIG GET entry, sorted by name. Callers must not modify the result.
var allItems = sync.OnceValue(func() []item {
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
		if f.Support() == redisconf.Supported {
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

// Set applies either all of the settings in list or none of them. Errors use Redis's wording,
// without the ERR prefix.
//
// For replicated directives, Set only submits the change; Adopt applies it once it is committed. If
// ctx is done before then, Set returns, but the change may still take effect.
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
	defer s.recordChanges(changes)
	if len(own) == 0 {
		return nil
	}
	if err := s.replace(own.apply); err != nil {
		return err
	}
	s.notify()
	return nil
}

// Preview returns the configuration or error that Set would produce, without changing anything.
func (s *Settings) Preview(list []Setting) (*Config, error) {
	changes, err := resolve(list)
	if err != nil {
		return nil, err
	}
	return changes.apply(s.Config())
}

// IsReplicated reports whether the named directive has one cluster-wide value.
func IsReplicated(name string) bool {
	d := find(name)
	return d != nil && d.Replicated
}

// Adopt applies values that do not come from Set, such as replicated ones. It passes fn a copy of
// the current configuration to modify.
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
		return setError(replicated[0].name, err)
	}
	return nil
}

// replace atomically replaces the current configuration with the one that fn returns.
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

// notify calls the watchers, and calls them again if the configuration changed in the meantime.
// Otherwise a slow call could deliver a stale configuration after a newer one.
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
	name    string // as spelled by the client
	value   string
	d       *Directive
	foreign *redisconf.Directive // set if d is nil
}

type changes []change

// Errors that CONFIG SET returns for individual directives.
var (
	errImmutable = errors.New("can't set immutable config")
	errProtected = errors.New("can't set protected config")
	errRestart   = errors.New("changing this value requires a restart; set it in the config file")
	errDuplicate = errors.New("duplicate parameter")
)

func setError(name string, err error) error {
	return fmt.Errorf("CONFIG SET failed (possibly related to argument '%s') - %w", name, err)
}

// resolve looks up the directives but does not parse their values, because Redis checks that every
// directive is settable before it validates any value.
func resolve(settings []Setting) (changes, error) {
	list := make(changes, 0, len(settings))
	for _, s := range settings {
		ch := change{name: s.Name, value: s.Value, d: find(s.Name)}
		if ch.d == nil {
			var ok bool
			if ch.foreign, ok = redisconf.Find(ch.name); !ok {
				return nil, fmt.Errorf("Unknown option or number of arguments for CONFIG SET - '%s'", ch.name) //nolint:staticcheck // Redis's wording
			}
		}
		if err := ch.checkSettable(); err != nil {
			return nil, setError(ch.name, err)
		}
		if slices.ContainsFunc(list, func(o change) bool { return o.d == ch.d && o.foreign == ch.foreign }) {
			return nil, setError(ch.name, errDuplicate)
		}
		list = append(list, ch)
	}
	return list, nil
}

// checkSettable returns an error if the directive cannot be set. It accepts directives that are
// mutable in Redis but not in Holdfast, because setting those to their current value is allowed.
func (ch *change) checkSettable() error {
	redis, known := redisconf.Find(ch.name)
	switch {
	case known && redis.Protected:
		return errProtected
	case ch.d != nil && ch.d.Mutable:
		return nil
	case !known || redis.Immutable:
		return errImmutable
	}
	return nil
}

// apply returns a copy of c with the changes applied.
func (list changes) apply(c *Config) (*Config, error) {
	next := *c
	for _, ch := range list {
		if ch.d == nil {
			if err := next.updateForeign(ch.foreign, ch.value); err != nil {
				return nil, setError(ch.name, err)
			}
			continue
		}
		if err := ch.d.assign(&next, ch.value); err != nil {
			return nil, setError(ch.name, err)
		}
		if !ch.d.Mutable && ch.d.kind.get(&next) != ch.d.kind.get(c) {
			return nil, setError(ch.name, errRestart)
		}
		if err := next.validateSizes(); err != nil {
			return nil, setError(ch.name, errRange(minBulk, next.MaxEntryBytes))
		}
	}

	if err := list.checkRestrictions(c, &next); err != nil {
		return nil, err
	}
	return &next, nil
}

// split separates node-local changes from replicated ones.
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
