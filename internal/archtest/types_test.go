package archtest_test

import (
	"fmt"
	"go/ast"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Size limits for a type. Fields and methods promoted from embedded types count too.
const (
	maxFields  = 15
	maxMethods = 60

	maxOversized = 8 // maximum number of entries in oversized
)

// configRecord matches the names of configuration structs, which are exempt from the field limit.
var configRecord = regexp.MustCompile(`(Config|Options|Spec)$`)

// oversized lists the types and packages that are exempt from the limits, with the reason for each.
var oversized = map[string]string{
	"internal/consensus/raftnode.Node": "wires up the components of a Raft node and is their single API",
	"internal/node":                    "the stages of the composition root have one field per component",
	"internal/redis/lua.State":         "all VM operations share one stack and one budget, on the hot path",
	"internal/redis/lua.builder":       "a single-pass compiler: parsing and code generation update the same function state",
	"respserver.client":                "pipelines, transactions and the CLIENT commands share the state of one connection",
	"store.System":                     "a record with one field for each kind of replicated state",
	"store.Tx":                         "a write transaction exposes all methods of the embedded Reader, on the hot path",
}

func TestTypesStayWithinLimits(t *testing.T) {
	if len(oversized) > maxOversized {
		t.Errorf("%d exceptions to the type size limits, want at most %d", len(oversized), maxOversized)
	}
	report(t, checkTypes(parse(t, tree()), oversized))
}

// typeInfo holds the members that a named type declares directly.
type typeInfo struct {
	fields, methods []string
	embedded        []string // qualified names of embedded types
}

// typeIndex maps qualified names, such as "internal/node.Node", to the types in non-test code.
type typeIndex map[string]*typeInfo

// checkTypes reports types that exceed the limits, and exceptions that are no longer needed.
func checkTypes(sources []source, exceptions map[string]string) (violations []string) {
	index := indexTypes(sources)
	unused := maps.Clone(exceptions)
	for _, name := range slices.Sorted(maps.Keys(index)) {
		fields, methods := map[string]bool{}, map[string]bool{}
		index.collect(name, fields, methods)
		if (len(fields) <= maxFields || configRecord.MatchString(name)) && len(methods) <= maxMethods {
			continue
		}
		pkg := strings.TrimSuffix(name, path.Ext(name))
		delete(unused, name)
		delete(unused, pkg)
		if exceptions[name] == "" && exceptions[pkg] == "" {
			violations = append(violations, fmt.Sprintf("%s has %d fields and %d methods", name, len(fields), len(methods)))
		}
	}
	for name := range unused {
		violations = append(violations, name+" no longer needs an exception")
	}
	return violations
}

// collect adds a type's declared and promoted members to fields and methods. A type embedded from
// another module counts as one field.
func (index typeIndex) collect(name string, fields, methods map[string]bool) {
	info := index[name]
	if info == nil {
		fields[name] = true
		return
	}
	for _, f := range info.fields {
		fields[name+"."+f] = true
	}
	for _, m := range info.methods {
		methods[m] = true
	}
	for _, e := range info.embedded {
		index.collect(e, fields, methods)
	}
}

func (index typeIndex) get(name string) *typeInfo {
	if index[name] == nil {
		index[name] = &typeInfo{}
	}
	return index[name]
}

func indexTypes(sources []source) typeIndex {
	index := typeIndex{}
	for _, s := range sources {
		if s.test || isTestSupport(s.dir) {
			continue
		}
		ast.Inspect(s.tree, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv != nil {
					info := index.get(s.qualify(n.Recv.List[0].Type))
					info.methods = append(info.methods, n.Name.Name)
				}
				return false
			case *ast.TypeSpec:
				info := index.get(s.qualify(n.Name))
				switch t := n.Type.(type) {
				case *ast.StructType:
					info.add(s, t.Fields, &info.fields)
				case *ast.InterfaceType:
					info.add(s, t.Methods, &info.methods)
				}
			}
			return true
		})
	}
	return index
}

// add appends the named members of list to names, and records the embedded ones.
func (info *typeInfo) add(s source, list *ast.FieldList, names *[]string) {
	for _, f := range list.List {
		if len(f.Names) == 0 {
			info.embedded = append(info.embedded, s.qualify(f.Type))
		}
		for _, id := range f.Names {
			if id.Name != "_" {
				*names = append(*names, id.Name)
			}
		}
	}
}

// qualify returns the qualified name of the type that an expression in s refers to.
func (s source) qualify(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return s.dir + "." + e.Name
	case *ast.StarExpr:
		return s.qualify(e.X)
	case *ast.IndexExpr:
		return s.qualify(e.X)
	case *ast.IndexListExpr:
		return s.qualify(e.X)
	case *ast.SelectorExpr:
		for _, imported := range s.imports {
			if path.Base(imported) == fmt.Sprint(e.X) {
				return strings.TrimPrefix(imported, module+"/") + "." + e.Sel.Name
			}
		}
	}
	return s.at(e)
}
