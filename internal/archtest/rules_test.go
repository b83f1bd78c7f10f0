package archtest_test

import (
	"fmt"
	"go/ast"
	"path"
	"slices"
	"strings"
)

// layerOf returns the index in layers of the package in dir, or -1 if it belongs to no layer.
func layerOf(dir string) int {
	return slices.IndexFunc(layers, func(layer []string) bool { return within(dir, layer) })
}

func isTestSupport(dir string) bool { return within(dir, testSupport) }

// checkGraph reports packages outside the layers and imports that violate them.
func checkGraph(sources []source) []string {
	var wrong []string
	for _, s := range sources {
		if isTestSupport(s.dir) {
			continue
		}
		if layerOf(s.dir) < 0 {
			wrong = append(wrong, fmt.Sprintf("%s: package %s belongs to no layer", s.path, s.dir))
			continue
		}
		for _, imported := range s.imports {
			if problem := checkImport(s, imported); problem != "" {
				wrong = append(wrong, fmt.Sprintf("%s: imports %s, %s", s.path, imported, problem))
			}
		}
	}
	return wrong
}

// checkImport returns the reason why s may not import a package, or "" if it may.
func checkImport(s source, imported string) string {
	if external(imported) && !s.test {
		for dependency, importers := range dependencies {
			if within(imported, []string{dependency}) && within(s.dir, importers) {
				return ""
			}
		}
		return "which is not an approved dependency of this package"
	}
	rest, ours := strings.CutPrefix(imported, module)
	switch dir := path.Join(".", rest); {
	case !ours, s.test && isTestSupport(dir):
		return ""
	case s.test && dir == "internal/node" && strings.HasSuffix(s.tree.Name.Name, "_test"):
		return "" // an external test may run its package inside a complete node
	case isTestSupport(dir):
		return "which only tests may import"
	case layerOf(dir) < layerOf(s.dir):
		return "which is in a higher layer"
	}
	return ""
}

// checkCore reports code that would make the core depend on more than its arguments.
func checkCore(sources []source) []string {
	var wrong []string
	for _, s := range sources {
		if s.test || !slices.Contains(core, s.dir) {
			continue
		}
		for _, imported := range s.imports {
			if slices.Contains(forbiddenInCore, imported) || strings.HasPrefix(imported, "net/") || strings.HasPrefix(imported, "os/") {
				wrong = append(wrong, fmt.Sprintf("%s: imports %s", s.path, imported))
			}
		}
		ast.Inspect(s.tree, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				wrong = append(wrong, s.at(n)+": starts a goroutine")
			case *ast.SelectStmt:
				wrong = append(wrong, s.at(n)+": selects at random")
			case *ast.SelectorExpr:
				if pkg, ok := n.X.(*ast.Ident); ok && pkg.Name == "time" && slices.Contains(clockFunctions, n.Sel.Name) {
					wrong = append(wrong, s.at(n)+": reads the clock with time."+n.Sel.Name)
				}
			}
			return true
		})
	}
	return wrong
}

// checkFaults reports fault hooks in release builds. Names that contain "fault" may only be
// declared in files with the tag "faults", or as empty functions in files for release builds.
func checkFaults(sources []source) []string {
	var wrong []string
	empty := map[string]bool{} // directory and name of the replacements
	for _, s := range sources {
		if s.test || !s.releaseOnly() {
			continue
		}
		for _, decl := range s.tree.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			empty[s.dir+"."+f.Name.Name] = true
			if !doesNothing(f) {
				wrong = append(wrong, s.at(f)+": "+f.Name.Name+" replaces a fault hook in release builds and does something")
			}
		}
	}
	for _, s := range sources {
		if s.test || s.faultsOnly() || s.releaseOnly() || isTestSupport(s.dir) {
			continue
		}
		for _, id := range declared(s.tree) {
			if namesFault(id.Name) && !empty[s.dir+"."+id.Name] {
				wrong = append(wrong, s.at(id)+": "+id.Name+" is in release builds")
			}
		}
	}
	return wrong
}

// declared returns the names of functions, methods, types and fields that a file declares, and of
// the package's variables and constants.
func declared(tree *ast.File) []*ast.Ident {
	var names []*ast.Ident
	for _, decl := range tree.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok {
			names = append(names, f.Name)
			continue
		}
		ast.Inspect(decl, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeSpec:
				names = append(names, n.Name)
			case *ast.ValueSpec:
				names = append(names, n.Names...)
			case *ast.Field:
				names = append(names, n.Names...)
			case *ast.FuncLit:
				return false
			}
			return true
		})
	}
	return names
}

// doesNothing reports whether a function's body is empty or one plain return.
func doesNothing(f *ast.FuncDecl) bool {
	if f.Body == nil || len(f.Body.List) == 0 {
		return true
	}
	ret, ok := f.Body.List[0].(*ast.ReturnStmt)
	if !ok || len(f.Body.List) > 1 {
		return false
	}
	for _, result := range ret.Results {
		switch result.(type) {
		case *ast.BasicLit, *ast.Ident, *ast.CompositeLit:
		default:
			return false
		}
	}
	return true
}

// namesFault reports whether a name contains "fault", other than in "default".
func namesFault(name string) bool {
	return strings.Contains(strings.ReplaceAll(strings.ToLower(name), "default", ""), "fault")
}
