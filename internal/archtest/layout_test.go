package archtest_test

import (
	"fmt"
	"go/ast"
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"
)

// The public packages are the only supported API, so their exported declarations must not mention
// types from other packages of this module.
func TestPublicPackagesExposeNoInternalTypes(t *testing.T) {
	for _, s := range parse(t, tree()) {
		if !slices.Contains(public, s.dir) || s.test {
			continue
		}
		ast.FileExports(s.tree) // also removes unexported fields
		var check func(n ast.Node) bool
		check = func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				ast.Inspect(n.Type, check)
				return false
			case *ast.SelectorExpr:
				if slices.ContainsFunc(s.imports, func(p string) bool {
					return within(p, []string{module}) && path.Base(p) == fmt.Sprint(n.X)
				}) {
					t.Errorf("%s: exported declaration mentions %s.%s", s.at(n), n.X, n.Sel)
				}
			}
			return true
		}
		ast.Inspect(s.tree, check)
	}
}

func TestFewTopLevelDirectories(t *testing.T) {
	const maxDirs = 12
	entries, err := fs.ReadDir(tree(), ".")
	if err != nil {
		t.Fatal(err)
	}
	ignored, _ := fs.ReadFile(tree(), ".gitignore") // lists build output such as /bin/
	patterns := strings.Fields(strings.ReplaceAll(string(ignored), "/", ""))
	var dirs []string
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") && !slices.Contains(patterns, e.Name()) {
			dirs = append(dirs, e.Name())
		}
	}
	if len(dirs) > maxDirs {
		t.Errorf("%d top-level directories, want at most %d: %v", len(dirs), maxDirs, dirs)
	}
}

// Every layer has a one-page README, and the architecture overview stays short.
func TestLayersAreDocumented(t *testing.T) {
	const maxReadmeWords, maxOverviewWords = 500, 2500
	limits := map[string]int{"docs/architecture.md": maxOverviewWords}
	for _, layer := range layers {
		if layer[0] != "." { // the public packages are documented by their guides
			limits[layer[0]+"/README.md"] = maxReadmeWords
		}
	}
	for name, limit := range limits {
		text, err := fs.ReadFile(tree(), name)
		if words := len(strings.Fields(string(text))); err != nil || words > limit {
			t.Errorf("%s: %d words, want at most %d (error: %v)", name, words, limit, err)
		}
	}
}
