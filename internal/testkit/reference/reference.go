// Package reference compares how a server describes its commands, in COMMAND INFO and COMMAND DOCS,
// with how the real server describes them. It is for tests only.
package reference

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// Differences say why parts of a description differ: by command and part.
type Differences map[string]map[string]string

// Ask sends a command to a server and returns its reply.
type Ask func(args ...string) testkit.Reply

// info are the parts of a command's description in the reply of COMMAND INFO.
var info = []string{
	"name", "arity", "flags", "first key", "last key", "step", "categories", "tips", "key specifications", "subcommands",
}

// docs are those of COMMAND DOCS that are no texts of Redis's own.
var docs = []string{"since", "group", "doc_flags", "deprecated_since", "replaced_by", "arguments"}

// Compare compares the descriptions of all commands of a table, except those that are newer than
// the real server.
func Compare(t *testing.T, table *command.Table, ours, redis Ask, differences Differences) {
	t.Helper()
	for s := range table.Each() {
		name := s.FullName()
		got, want := describe(t, ours, name), describe(t, redis, name)
		if s.Newer != (want == nil) {
			t.Errorf("%s: it is newer than redis-server %s: %t, but that knows it: %t", name, testkit.OracleVersion, s.Newer, want != nil)
		}
		if want == nil {
			continue
		}
		for _, part := range slices.Concat(info, docs) {
			switch why := differences[name][part]; {
			case why == "" && got[part] != want[part]:
				t.Errorf("%s: %s\n got %s\nwant %s", name, part, got[part], want[part])
			case why != "" && got[part] == want[part]:
				t.Errorf("%s: %s is said to differ because %s, but does not", name, part, why)
			}
		}
		if got["summary"] == want["summary"] || got["summary"] == "" {
			t.Errorf("%s: the summary is not in our own words", name)
		}
	}
}

// describe is what a server says of a command, by part; nil if it does not know it.
func describe(t *testing.T, ask Ask, name string) map[string]string {
	t.Helper()
	about := ask("COMMAND", "INFO", name).Elems[0]
	if about.Null {
		return nil
	}
	if len(about.Elems) != len(info) {
		t.Fatalf("%s: COMMAND INFO has %d parts", name, len(about.Elems))
	}
	parts := map[string]string{}
	for i, part := range info {
		parts[part] = script.Render(withoutNotes(about.Elems[i]))
	}
	documented := ask("COMMAND", "DOCS", name).Elems[1].Map()
	for _, part := range append(docs, "summary") {
		parts[part] = script.Render(documented[part])
	}
	parts["arguments"] = outline(documented["arguments"])
	return parts
}

// withoutNotes leaves the notes of key specifications out: they are texts, and what they say is in
// the flags.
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

// outline shows a list of arguments as one types them: without the versions that introduced parts
// of them, and without names of choices, of groups and of words that are typed as they are. The
// word before a group is that before its first argument.
func outline(args testkit.Reply, before ...string) string {
	parts := make([]string, len(args.Elems))
	for i, a := range args.Elems {
		m := a.Map()
		if inner := m["arguments"].Elems; len(inner) == 1 && string(m["type"].Text) == "block" { // a group of one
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
