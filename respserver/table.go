package respserver

import (
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/activity"
	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// entry is a command's spec, with precomputed properties.
type entry struct {
	spec        *command.Spec
	name        string // full name, such as "get" or "client|list"
	stats       *activity.Command
	isSelect    bool // SELECT switches the transaction's database as soon as the command is queued
	isExec      bool // rejecting EXEC discards the transaction
	isCaching   bool // CLIENT CACHING need not wait for earlier commands
	isTouch     bool // TOUCH updates access statistics even with NO-TOUCH
	clusterOnly bool // available only to Redis Cluster clients
	managesPeer bool // a subcommand of IMPORT, STANDBY or SHARD

	prechecks []precheck
}

type table struct {
	*command.Table
	entries map[*command.Spec]*entry
	renames renameMap // nil if no command is renamed
	// scriptableAudited lists the audited commands that scripts can call.
	scriptableAudited []*command.Spec
}

func newTable(specs *command.Table, stats *activity.Registry, renamed []config.Rename) *table {
	t := &table{Table: specs, entries: make(map[*command.Spec]*entry), renames: newRenameMap(renamed)}
	for s := range specs.Each() {
		name := s.FullName()
		t.entries[s] = &entry{
			spec: s, name: name, stats: stats.Command(s), isSelect: name == selectName, isExec: name == execName, isCaching: name == cachingName,
			isTouch: name == touchName, clusterOnly: s.Group == clusterapi.Group, prechecks: prechecksFor(s),
			managesPeer: managesPeer(s),
		}
		if s.Audited() && s.Scriptable() {
			t.scriptableAudited = append(t.scriptableAudited, s)
		}
	}
	return t
}

// scriptsMayBeAudited reports whether the scripts of u, which may be nil, can execute an audited
// command.
func (t *table) scriptsMayBeAudited(u *acl.User) bool {
	return slices.ContainsFunc(t.scriptableAudited, func(s *command.Spec) bool {
		denial, _ := s.Denies(u, [][]byte{[]byte(s.Name)})
		return denial == acl.Permitted
	})
}

type handler = func(*client, [][]byte) resp.Value

func connectionSpec(name string, arity int, flags command.Flags, since string, do handler) *command.Spec {
	s := command.LocalSpec(name, arity, flags, since, do)
	s.Group = "connection"
	return s
}

// renameMap maps lower-case aliases to real command names, and disabled names to "".
type renameMap map[string]string

func newRenameMap(renamed []config.Rename) renameMap {
	if len(renamed) == 0 {
		return nil
	}
	n := renameMap{}
	for _, r := range renamed {
		n[r.From] = ""
	}
	for _, r := range renamed { // a new name may be another command's old name
		if r.To != "" {
			n[r.To] = r.From
		}
	}
	return n
}

// lookup finds the command for args. It replaces an alias in args[0] with the real name, because
// other nodes recognize only real names.
func (t *table) lookup(args [][]byte) (*command.Spec, error) {
	if t.renames != nil {
		switch name, renamed := t.renames[strings.ToLower(string(args[0]))]; {
		case renamed && name == "":
			return nil, resp.UnknownCommand(args)
		case renamed:
			args[0] = []byte(name)
		}
	}
	return t.Lookup(args)
}
