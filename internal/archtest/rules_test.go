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

// checkGraph reports packages that belong to no layer and imports that violate the layering.
func checkGraph(sources []source) []string {
	var violations []string
	for _, s := range sources {
		if within(s.dir, []string{"integration"}) {
			continue
		}
		if layerOf(s.dir) < 0 && !isTestSupport(s.dir) {
			violations = append(violations, fmt.Sprintf("%s: package %s belongs to no layer", s.path, s.dir))
			continue
		}
		for _, imported := range s.imports {
			if problem := checkImport(s, imported); problem != "" {
				violations = append(violations, fmt.Sprintf("%s: imports %s, %s", s.path, imported, problem))
			}
		}
	}
	return violations
}

// checkImport returns why s must not import a package, or "" if the import is allowed.
func checkImport(s source, imported string) string {
	test := s.test || isTestSupport(s.dir)
	if external(imported) {
		for dependency, importers := range dependencies {
			if within(imported, []string{dependency}) && (test || within(s.dir, importers)) {
				return ""
			}
		}
		return "which is not an approved dependency of this package"
	}
	rest, inModule := strings.CutPrefix(imported, module)
	switch dir := path.Join(".", rest); {
	case inModule && within(dir, []string{"integration"}):
		return "which is in the integration module"
	case !inModule, isTestSupport(s.dir), test && isTestSupport(dir):
		return ""
	case s.test && dir == "internal/node" && strings.HasSuffix(s.tree.Name.Name, "_test"):
		return "" // external tests may start a complete node
	case isTestSupport(dir):
		return "which only tests may import"
	case layerOf(dir) < layerOf(s.dir):
		return "which is in a higher layer"
	}
	return ""
}

// checkLight reports the imports that make holdfasttest link a module that is not listed in light.
func checkLight(sources []source) []string {
	var violations []string
	linked := []string{"holdfasttest"}
	for i := 0; i < len(linked); i++ {
		for _, s := range sources {
			if s.test || s.dir != linked[i] {
				continue
			}
			for _, imported := range s.imports {
				rest, inModule := strings.CutPrefix(imported, module)
				if dir := path.Join(".", rest); inModule && !slices.Contains(linked, dir) {
					linked = append(linked, dir)
				} else if external(imported) && !within(imported, light) {
					violations = append(violations, fmt.Sprintf("%s: imports %s, which holdfasttest must not link", s.path, imported))
				}
			}
		}
	}
	return violations
}

// checkCore reports sources of nondeterminism in the core packages.
func checkCore(sources []source) []string {
	var violations []string
	for _, s := range sources {
		if s.test || !slices.Contains(core, s.dir) {
			continue
		}
		for _, imported := range s.imports {
			if slices.Contains(forbiddenInCore, imported) || strings.HasPrefix(imported, "net/") || strings.HasPrefix(imported, "os/") {
				violations = append(violations, fmt.Sprintf("%s: imports %s", s.path, imported))
			}
		}
		ast.Inspect(s.tree, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				violations = append(violations, s.at(n)+": starts a goroutine")
			case *ast.SelectStmt:
				violations = append(violations, s.at(n)+": uses select, which is nondeterministic")
			case *ast.SelectorExpr:
				if pkg, ok := n.X.(*ast.Ident); ok && pkg.Name == "time" && slices.Contains(clockFunctions, n.Sel.Name) {
					violations = append(violations, s.at(n)+": reads the clock with time."+n.Sel.Name)
				}
			}
			return true
		})
	}
	return violations
}

// checkFaults reports fault injection hooks in release builds. A name that contains "fault" may be
// declared only in a file tagged faults, or as a no-op stub in a file tagged !faults.
func checkFaults(sources []source) []string {
	var violations []string
	stubs := map[string]bool{} // keyed by "dir.name"
	for _, s := range sources {
		if s.test || !s.releaseOnly() {
			continue
		}
		for _, decl := range s.tree.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			stubs[s.dir+"."+f.Name.Name] = true
			if !isNoOp(f) {
				violations = append(violations, s.at(f)+": "+f.Name.Name+" is a release stub for a fault hook and must be a no-op")
			}
		}
	}
	for _, s := range sources {
		if s.test || s.faultsOnly() || s.releaseOnly() || isTestSupport(s.dir) {
			continue
		}
		for _, id := range declared(s.tree) {
			if containsFault(id.Name) && !stubs[s.dir+"."+id.Name] {
				violations = append(violations, s.at(id)+": "+id.Name+" is in release builds")
			}
		}
	}
	return violations
}

// declared returns the names of the functions, methods, types, fields, and package-level variables
// and constants in a file.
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

// isNoOp reports whether a function's body is empty or only returns literals and identifiers.
func isNoOp(f *ast.FuncDecl) bool {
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

// containsFault reports whether name contains "fault" other than as part of "default".
func containsFault(name string) bool {
	return strings.Contains(strings.ReplaceAll(strings.ToLower(name), "default", ""), "fault")
}
