package command

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// maxName is the maximum length of a command name.
const maxName = 48

// Table is the command table of a server. It is immutable and safe for concurrent use.
type Table struct {
	top    map[string]*Spec // top-level commands that clients can call
	full   map[string]*Spec // all specs, by canonical name
	sorted []*Spec          // the values of top, sorted by name

	monitor Monitor // may be nil
}

// Join builds a table from lists of specs. It takes ownership of the specs, so they cannot be
// shared between tables. The error lists every spec that is inconsistent or has a duplicate name.
func Join(lists ...[]*Spec) (*Table, error) {
	t := &Table{top: map[string]*Spec{}, full: map[string]*Spec{}}
	var errs []error
	for _, s := range slices.Concat(lists...) {
		errs = append(errs, t.add(s)...)
	}
	t.sorted = slices.SortedFunc(maps.Values(t.top), byName)
	return t, errors.Join(errs...)
}

func byName(a, b *Spec) int { return cmp.Compare(a.Name, b.Name) }

func (t *Table) add(s *Spec) []error {
	errs := t.register(s)
	if !s.Has(FlagInternal) {
		t.top[s.Name] = s
	}
	if len(s.Sub) == 0 {
		return errs
	}
	s.subs = make(map[string]*Spec, len(s.Sub))
	for _, sub := range s.Sub {
		if sub.parent != nil && sub.parent != s {
			errs = append(errs, fmt.Errorf("command %s: already has a parent and cannot also be a subcommand of %s", sub.FullName(), s.Name))
		}
		sub.parent = s
		errs = append(errs, t.register(sub)...)
		s.subs[sub.Name] = sub
	}
	return errs
}

func (t *Table) register(s *Spec) []error {
	name := s.FullName()
	var errs []error
	if t.full[name] != nil {
		errs = append(errs, fmt.Errorf("command %s: duplicate name", name))
	}
	t.full[name] = s
	s.table = t
	s.replies = sync.OnceValues(func() (info, docs resp.Value) { return s.info().AtMost(0), s.docs().AtMost(0) })
	s.acl = acl.Lookup(name)
	s.audited = s.needsAudit()
	if err := s.validate(); err != nil {
		errs = append(errs, fmt.Errorf("command %s: %w", name, err))
	}
	return errs
}

func (s *Spec) validate() error {
	switch {
	case s.Name == "" || len(s.Name) > maxName:
		return errors.New("name is empty or too long")
	case s.Name != strings.ToLower(s.Name):
		return errors.New("name must be lowercase")
	case s.Arity == 0:
		return errors.New("missing arity")
	case s.parent != nil && s.Arity > -2 && s.Arity < 2:
		return errors.New("subcommand arity must count both the command and subcommand names")
	}
	if err := s.Do.validate(len(s.Sub) > 0); err != nil {
		return err
	}
	for i := range s.Keys {
		if err := s.Keys[i].validate(); err != nil {
			return err
		}
	}
	_, err := s.Arguments()
	return err
}

// validate checks that the handler has exactly the functions that its route requires.
func (h *Handler) validate(container bool) error {
	complete := false
	switch h.Route {
	case 0:
		if container && h.Check == nil && h.Read == nil && h.Apply == nil && h.Local == nil && h.Script == nil {
			return nil
		}
		return errors.New("missing handler")
	case RouteRead:
		complete = (h.Read != nil) != (h.Script != nil) && h.Apply == nil && h.Local == nil
	case RouteWrite, RouteReplicated:
		complete = (h.Apply != nil) != (h.Script != nil) && h.Read == nil && h.Frozen == nil && h.Local == nil
	case RouteLocal:
		complete = h.Local != nil && h.Read == nil && h.Frozen == nil && h.Apply == nil && h.Script == nil
	}
	if !complete || h.Check == nil {
		return errors.New("handler does not match the route")
	}
	return nil
}

func (k *Keys) validate() error {
	if k.Search == nil && (k.Step < 1 || k.First == 0 || (k.First < 0 && k.Keyword == "")) {
		return errors.New("key specification has an invalid start or step")
	}
	if (k.Vary != nil) != (k.Flags&KeyVariableFlags != 0) {
		return errors.New("key specification must set Vary and KeyVariableFlags together")
	}
	return nil
}

// Lookup returns the command or subcommand named by args and checks its arity. args must start with
// the command name. The returned error is the reply to send to the client. On an arity error the
// spec is still returned; on any other error it is nil. Lookup allocates only on error.
func (t *Table) Lookup(args [][]byte) (*Spec, error) {
	s := t.find(args)
	if s == nil {
		return nil, resp.UnknownCommand(args)
	}
	if s.subs != nil && len(args) > 1 {
		container := s
		if s = container.sub(args[1]); s == nil {
			return nil, container.unknownSub(args[1])
		}
	} else if s.Do.Route == 0 {
		return s, resp.Arity(s.Name)
	}
	if !s.Accepts(len(args)) {
		return s, resp.Arity(s.FullName())
	}
	return s, nil
}

// find returns the command or container named by args[0], or nil.
func (t *Table) find(args [][]byte) *Spec {
	var buf [maxName]byte
	return t.top[string(fold(&buf, args[0]))]
}

func (s *Spec) sub(name []byte) *Spec {
	var buf [maxName]byte
	return s.subs[string(fold(&buf, name))]
}

func (s *Spec) unknownSub(name []byte) (err error) {
	if s.Refuse != nil {
		err = s.Refuse(name)
	}
	return cmp.Or[error](err, resp.UnknownSubcommand(s.Name, name))
}

// fold writes name to buf in lower case. It returns nil if name is too long.
func fold(buf *[maxName]byte, name []byte) []byte {
	if len(name) > maxName {
		return nil
	}
	for i, c := range name {
		buf[i] = lower(c)
	}
	return buf[:len(name)]
}

// Accepts reports whether a call may have n arguments, including the name.
func (s *Spec) Accepts(n int) bool {
	if s.Arity < 0 {
		return n >= -s.Arity
	}
	return n == s.Arity
}

// Matches reports whether Lookup would return this command for args without error. It is always
// false for containers and subcommands.
func (s *Spec) Matches(args [][]byte) bool {
	return is(args[0], s.Name) && s.parent == nil && s.subs == nil && s.Do.Route != 0 && s.Accepts(len(args))
}

// ByName returns the command with a canonical name such as "get" or "client|list", or nil if there
// is none. It also finds internal operations.
func (t *Table) ByName(canonical string) *Spec { return t.full[canonical] }

// RejectDurable makes the commands that have FlagDurable fail with resp.ErrEphemeral. It must be
// called before the table is used.
func (t *Table) RejectDurable() {
	for s := range t.Each() {
		if s.Has(FlagDurable) {
			s.Do = Locally(func(Conn, [][]byte) resp.Value { return resp.Err(resp.ErrEphemeral) })
		}
	}
}

// All iterates over the top-level commands that clients can call, in order of name.
func (t *Table) All() iter.Seq[*Spec] { return slices.Values(t.sorted) }

// Each is like All, but also yields each container's subcommands, in order of name, right after the
// container.
func (t *Table) Each() iter.Seq[*Spec] {
	return func(yield func(*Spec) bool) {
		for _, s := range t.sorted {
			if !yield(s) {
				return
			}
			for _, sub := range slices.SortedFunc(slices.Values(s.Sub), byName) {
				if !yield(sub) {
					return
				}
			}
		}
	}
}

// Len returns the number of top-level commands that clients can call.
func (t *Table) Len() int { return len(t.sorted) }

// named is like ByName, but ignores case and excludes internal operations.
func (t *Table) named(name []byte) *Spec {
	var buf [maxName]byte
	s := t.full[string(fold(&buf, name))]
	if s == nil || s.Has(FlagInternal) {
		return nil
	}
	return s
}
