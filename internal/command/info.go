package command

import (
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// This file builds the replies of COMMAND and its subcommands, in the format documented at
// redis.io/commands/command. Where Redis's order is unspecified, commands are sorted by name.

// info returns the reply to COMMAND INFO. An unknown name yields null. If names is empty, the reply
// covers all commands.
func (t *Table) info(names [][]byte) resp.Value {
	list := make([]resp.Value, 0, max(len(names), t.Len()))
	for _, name := range names {
		reply := resp.Null
		if s := t.named(name); s != nil {
			reply, _ = s.replies()
		}
		list = append(list, reply)
	}
	if len(names) == 0 {
		for s := range t.All() {
			info, _ := s.replies()
			list = append(list, info)
		}
	}
	return resp.Array(list...)
}

func (s *Spec) info() resp.Value {
	keys := make([]resp.Value, len(s.Keys))
	for i := range s.Keys {
		keys[i] = s.Keys[i].info()
	}
	categories := s.acl.Categories()
	for i := range categories {
		categories[i] = "@" + categories[i]
	}
	r := s.KeyRange()
	return resp.Array(
		resp.BulkString(s.FullName()),
		resp.Int(int64(s.Arity)),
		simpleSet(s.FlagNames()),
		resp.Int(int64(r.First)),
		resp.Int(int64(r.Last)),
		resp.Int(int64(r.Step)),
		simpleSet(categories),
		stringSet(s.Tips, resp.BulkString),
		resp.Set(keys...),
		s.subInfo(),
	)
}

// subInfo returns the COMMAND INFO entries of the subcommands. As in Redis, the result is an array,
// or an empty set if there are none.
func (s *Spec) subInfo() resp.Value {
	if len(s.Sub) == 0 {
		return resp.Set()
	}
	return resp.ArrayOf(s.Sub, (*Spec).info)
}

func (k *Keys) info() resp.Value {
	begin := typed("index", field{"index", int64(k.First)})
	if k.Keyword != "" {
		begin = typed("keyword", field{"keyword", k.Keyword}, field{"startfrom", int64(k.First)})
	}
	find := typed("range", field{"lastkey", int64(k.Last)}, field{"keystep", int64(k.Step)}, field{"limit", int64(k.Limit)})
	if k.KeyNum > 0 {
		find = typed("keynum", field{"keynumidx", int64(0)}, field{"firstkey", int64(k.KeyNum)}, field{"keystep", int64(k.Step)})
	}
	if k.Search != nil {
		begin, find = typed("unknown"), typed("unknown")
	}
	return fields(
		field{"flags", simpleSet(k.Flags.Names())},
		field{"begin_search", begin},
		field{"find_keys", find},
	)
}

// docs returns the reply to COMMAND DOCS. Unknown names are omitted. If names is empty, the reply
// covers all commands.
func (t *Table) docs(names [][]byte) resp.Value {
	var pairs []resp.Value
	add := func(s *Spec) {
		_, docs := s.replies()
		pairs = append(pairs, resp.BulkString(s.FullName()), docs)
	}
	for _, name := range names {
		if s := t.named(name); s != nil {
			add(s)
		}
	}
	if len(names) == 0 {
		for s := range t.All() {
			add(s)
		}
	}
	return resp.Map(pairs...)
}

func (s *Spec) docs() resp.Value {
	list := []field{{"summary", s.Summary}, {"since", s.Since}, {"group", s.Group}}
	if s.Complexity != "" {
		list = append(list, field{"complexity", s.Complexity})
	}
	if s.Has(FlagSystem) {
		list = append(list, field{"doc_flags", simpleSet([]string{"syscmd"})})
	}
	if s.Deprecated != "" {
		list = append(list, field{"doc_flags", simpleSet([]string{"deprecated"})}, field{"deprecated_since", s.Deprecated})
		if s.ReplacedBy != "" {
			list = append(list, field{"replaced_by", s.ReplacedBy})
		}
	}
	if args, err := s.Arguments(); err == nil && len(args) > 0 {
		list = append(list, field{"arguments", argumentList(args)})
	}
	if len(s.Sub) > 0 {
		var subs []resp.Value
		for _, sub := range s.Sub {
			subs = append(subs, resp.BulkString(sub.FullName()), sub.docs())
		}
		list = append(list, field{"subcommands", resp.Map(subs...)})
	}
	return fields(list...)
}

func argumentList(args []Argument) resp.Value {
	return resp.ArrayOf(args, func(a Argument) resp.Value { return a.docs() })
}

func (a *Argument) docs() resp.Value {
	list := []field{{"name", a.Name}, {"type", a.Type}}
	if a.Key >= 0 {
		list = append(list, field{"key_spec_index", int64(a.Key)})
	}
	if a.Token != "" {
		list = append(list, field{"token", a.Token})
	}
	var flags []string
	if a.Optional {
		flags = append(flags, "optional")
	}
	if a.Multiple {
		flags = append(flags, "multiple")
	}
	if a.Tokens {
		flags = append(flags, "multiple_token")
	}
	if len(flags) > 0 {
		list = append(list, field{"flags", simpleSet(flags)})
	}
	if len(a.Args) > 0 {
		list = append(list, field{"arguments", argumentList(a.Args)})
	}
	return fields(list...)
}

// list returns the COMMAND LIST reply: the canonical names of the commands and subcommands that
// satisfy the predicate.
func (t *Table) list(keep func(s *Spec) bool) resp.Value {
	var names []resp.Value
	for s := range t.Each() {
		if keep(s) {
			names = append(names, resp.BulkString(s.FullName()))
		}
	}
	return resp.Array(names...)
}

// keys returns the reply to COMMAND GETKEYS, or to COMMAND GETKEYSANDFLAGS if flags is set.
func (t *Table) keys(call [][]byte, flags bool) resp.Value {
	s := t.find(call)
	if s != nil && s.subs != nil && len(call) > 1 {
		s = s.sub(call[1])
	}
	switch {
	case s == nil:
		return resp.Err(resp.ErrGetKeysName)
	case !s.HasKeys():
		return resp.Err(resp.ErrNoKeys)
	case !s.Accepts(len(call)):
		return resp.Err(resp.ErrGetKeysArity)
	case !s.Has(FlagNoMandatoryKeys) && !s.hasValidNumKeys(call):
		return resp.Err(resp.ErrGetKeysArgs)
	}
	var found []resp.Value
	for _, k := range s.KeysOf(nil, call) {
		key := resp.Bulk(clone(call[k.Pos]))
		if flags {
			key = resp.Array(key, simpleSet(k.Flags.Names()))
		}
		found = append(found, key)
	}
	return resp.Array(found...)
}

// field is a map entry whose value is a string, an int64 or a resp.Value.
type field struct {
	name  string
	value any
}

func fields(list ...field) resp.Value {
	pairs := make([]resp.Value, 0, 2*len(list))
	for _, f := range list {
		pairs = append(pairs, resp.BulkString(f.name))
		switch v := f.value.(type) {
		case string:
			pairs = append(pairs, resp.BulkString(v))
		case int64:
			pairs = append(pairs, resp.Int(v))
		case resp.Value:
			pairs = append(pairs, v)
		}
	}
	return resp.Map(pairs...)
}

// typed returns the begin_search or find_keys part of a key specification.
func typed(kind string, spec ...field) resp.Value {
	return fields(field{"type", kind}, field{"spec", fields(spec...)})
}

func stringSet(names []string, encode func(name string) resp.Value) resp.Value {
	list := make([]resp.Value, len(names))
	for i, name := range names {
		list[i] = encode(name)
	}
	return resp.Set(list...)
}

func simpleSet(names []string) resp.Value { return stringSet(names, resp.Simple) }
