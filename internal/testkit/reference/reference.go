// Package reference compares Holdfast's COMMAND INFO and COMMAND DOCS replies with those of a real
// Redis server. It is for tests only.
package reference

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// Differences maps a command name and a metadata field to the reason why that field differs from
// Redis.
type Differences map[string]map[string]string

// DoFunc sends a command to a server and returns its reply.
type DoFunc func(args ...string) testkit.Reply

// infoFields names the elements of a COMMAND INFO entry, in order.
var infoFields = []string{
	"name", "arity", "flags", "first key", "last key", "step", "categories", "tips", "key specifications", "subcommands",
}

// docsFields lists the COMMAND DOCS fields to compare. Free-text fields are excluded.
var docsFields = []string{"since", "group", "doc_flags", "deprecated_since", "replaced_by", "arguments"}

// Compare compares the metadata of every command in table, except commands that are newer than the
// reference server.
func Compare(t *testing.T, table *command.Table, ours, redis DoFunc, differences Differences) {
	t.Helper()
	for s := range table.Each() {
		name := s.FullName()
		got, want := describe(t, ours, name), describe(t, redis, name)
		if s.Newer != (want == nil) {
			t.Errorf("%s: newer than redis-server %s = %t, but known to that server = %t", name, testkit.OracleVersion, s.Newer, want != nil)
		}
		if want == nil {
			continue
		}
		for _, part := range slices.Concat(infoFields, docsFields) {
			switch why := differences[name][part]; {
			case why == "" && got[part] != want[part]:
				t.Errorf("%s: %s\n got %s\nwant %s", name, part, got[part], want[part])
			case why != "" && got[part] == want[part]:
				t.Errorf("%s: %s matches Redis but is listed as a difference (%s)", name, part, why)
			}
		}
		if got["summary"] == want["summary"] || got["summary"] == "" {
			t.Errorf("%s: summary is empty or copied from Redis", name)
		}
	}
}

// describe returns a server's metadata for a command, keyed by field name, or nil if the command is
// unknown.
func describe(t *testing.T, do DoFunc, name string) map[string]string {
	t.Helper()
	info := do("COMMAND", "INFO", name).Elems[0]
	if info.Null {
		return nil
	}
	if len(info.Elems) != len(infoFields) {
		t.Fatalf("%s: COMMAND INFO has %d elements", name, len(info.Elems))
	}
	parts := map[string]string{}
	for i, part := range infoFields {
		parts[part] = script.Render(withoutNotes(info.Elems[i]))
	}
	parts["subcommands"] = sortedNames(info.Elems[slices.Index(infoFields, "subcommands")])
	documented := do("COMMAND", "DOCS", name).Elems[1].Map()
	for _, part := range append(docsFields, "summary") {
		parts[part] = script.Render(documented[part])
	}
	parts["arguments"] = outline(documented["arguments"])
	return parts
}

// sortedNames returns the names of a command's subcommands. Redis lists them in hash table order,
// which changes each time it starts. Their other fields are compared under their full names.
func sortedNames(subcommands testkit.Reply) string {
	names := make([]string, len(subcommands.Elems))
	for i, sub := range subcommands.Elems {
		names[i] = string(sub.Elems[0].Text)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// withoutNotes removes the free-text notes from key specifications. The flags carry the same
// information.
func withoutNotes(r testkit.Reply) testkit.Reply {
	elems := slices.Clone(r.Elems)
	if i := slices.IndexFunc(elems, func(e testkit.Reply) bool { return string(e.Text) == "notes" }); i >= 0 {
		elems = slices.Delete(elems, i, i+2)
	}
	for i := range elems {
		elems[i] = withoutNotes(elems[i])
	}
	r.Elems = elems
	return r
}

// outline renders an argument list as command syntax. It omits "since" versions and the names of
// oneof, block and pure-token arguments, and attaches a block's token to the block's first
// argument.
func outline(args testkit.Reply, before ...string) string {
	parts := make([]string, len(args.Elems))
	for i, a := range args.Elems {
		m := a.Map()
		// Flatten single-argument blocks.
		if inner := m["arguments"].Elems; len(inner) == 1 && string(m["type"].Text) == "block" {
			group := m
			m = inner[0].Map()
			m["flags"] = testkit.Reply{Type: '*', Elems: slices.Concat(group["flags"].Elems, m["flags"].Elems)}
			if len(group["token"].Text) > 0 {
				m["token"] = group["token"]
			}
		}
		name, kind := string(m["name"].Text), string(m["type"].Text)
		if kind == "oneof" || kind == "block" || kind == "pure-token" {
			name = "-"
		}
		typed := before
		before = nil
		if token := string(m["token"].Text); token != "" {
			typed = append(typed, token)
		}
		inner := ""
		if kind == "block" {
			inner, typed = outline(m["arguments"], typed...), nil
		} else if m["arguments"].Elems != nil {
			inner = outline(m["arguments"])
		}
		parts[i] = strings.Join([]string{
			name, kind, strings.Join(typed, " "), script.Render(m["key_spec_index"]), strings.Join(m["flags"].Strings(), ","), inner,
		}, " ")
	}
	return "(" + strings.Join(parts, "; ") + ")"
}
