package archtest_test

import (
	"fmt"
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/holdfast/holdfast"

// source is a parsed Go file.
type source struct {
	path    string // relative to the module root
	dir     string // package directory, relative to the module root
	test    bool
	imports []string
	tree    *ast.File
	tags    constraint.Expr // build constraint; nil if the file has none
	fset    *token.FileSet
}

// at returns the position of n as file:line.
func (s source) at(n ast.Node) string {
	return fmt.Sprintf("%s:%d", s.path, s.fset.Position(n.Pos()).Line)
}

// faultsOnly reports whether the file is compiled only with the faults tag.
func (s source) faultsOnly() bool { return s.tags != nil && !s.builds(false) && s.builds(true) }

// releaseOnly reports whether the file is compiled only without the faults tag.
func (s source) releaseOnly() bool { return s.tags != nil && s.builds(false) && !s.builds(true) }

// builds reports whether the file is compiled when the faults tag has the given value and all other
// tags are set.
func (s source) builds(faults bool) bool {
	return s.tags.Eval(func(tag string) bool { return tag != "faults" || faults })
}

// parse parses all Go files under root, regardless of build constraints. It skips testdata,
// node_modules and the modules that are not in the workspace.
func parse(t *testing.T, root fs.FS) []source {
	t.Helper()
	var list []source
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return skip(root, name, entry)
		}
		if path.Ext(name) != ".go" {
			return nil
		}
		s, err := parseFile(root, name)
		list = append(list, s)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// skip returns fs.SkipDir for directories that cannot contain packages of the workspace.
func skip(root fs.FS, name string, entry fs.DirEntry) error {
	if name == "." {
		return nil
	}
	base := entry.Name()
	if strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") || base == "testdata" || base == "node_modules" {
		return fs.SkipDir
	}
	if _, err := fs.Stat(root, path.Join(name, "go.mod")); err == nil && name != "integration" {
		return fs.SkipDir
	}
	return nil
}

func parseFile(root fs.FS, name string) (source, error) {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return source{}, err
	}
	s := source{path: name, dir: path.Dir(name), test: strings.HasSuffix(name, "_test.go"), fset: token.NewFileSet()}
	s.tree, err = parser.ParseFile(s.fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return source{}, err
	}
	for _, spec := range s.tree.Imports {
		value, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return source{}, err
		}
		s.imports = append(s.imports, value)
	}
	for _, group := range s.tree.Comments {
		for _, c := range group.List {
			if c.Pos() < s.tree.Package && constraint.IsGoBuild(c.Text) {
				if s.tags, err = constraint.Parse(c.Text); err != nil {
					return source{}, err
				}
			}
		}
	}
	return s, nil
}

// within reports whether a path equals one of the prefixes or is nested under one.
func within(imported string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(m string) bool { return imported == m || strings.HasPrefix(imported, m+"/") })
}

// external reports whether an import path belongs to a third-party module.
func external(imported string) bool {
	first, _, _ := strings.Cut(imported, "/")
	return strings.Contains(first, ".") && !within(imported, []string{module})
}
