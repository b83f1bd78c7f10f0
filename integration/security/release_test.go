package security_test

import (
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// faultNames returns the qualified names of the functions and methods that exist only with the
// "faults" build tag.
func faultNames(t testing.TB) map[string]bool {
	t.Helper()
	only, other := map[string]bool{}, map[string]bool{}
	root := testkit.Root()
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() && (entry.Name() == "node_modules" || entry.Name() == ".git") {
			return fs.SkipDir
		}
		if filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			return err
		}
		dir, err := filepath.Rel(root, filepath.Dir(path))
		if err != nil {
			return err
		}
		into := other
		if needsFaults(file) {
			into = only
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				into["github.com/holdfast/holdfast/"+filepath.ToSlash(dir)+"."+receiver(f)+f.Name.Name] = true
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for name := range other {
		delete(only, name)
	}
	return only
}

// receiver formats a method's receiver as in a symbol table, with a trailing dot.
func receiver(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return ""
	}
	switch typ := f.Recv.List[0].Type.(type) {
	case *ast.StarExpr:
		if name, ok := typ.X.(*ast.Ident); ok {
			return "(*" + name.Name + ")."
		}
	case *ast.Ident:
		return typ.Name + "."
	}
	return ""
}

// needsFaults reports whether a file is built only with the "faults" tag.
func needsFaults(file *ast.File) bool {
	for _, group := range file.Comments {
		for _, c := range group.List {
			if !constraint.IsGoBuild(c.Text) || c.Pos() > file.Package {
				continue
			}
			expr, err := constraint.Parse(c.Text)
			with := func(tag string) bool { return tag == "faults" || tag == "linux" || tag == "amd64" }
			without := func(tag string) bool { return tag == "linux" || tag == "amd64" }
			return err == nil && expr.Eval(with) && !expr.Eval(without)
		}
	}
	return false
}

// symbols returns the symbol table of a binary.
func symbols(t testing.TB, binary string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "tool", "nm", binary).Output()
	if err != nil {
		t.Fatalf("go tool nm %s: %v", binary, err)
	}
	return string(out)
}

// The release binary contains no fault injection code.
func TestFaultsAreAbsentFromRelease(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	names := faultNames(t)
	if len(names) < 3 {
		t.Fatalf("found only %d fault injection functions: %v", len(names), names)
	}
	release, faulty := symbols(t, testkit.Binary(t)), symbols(t, testkit.Binary(t, "faults"))
	linked := 0
	for name := range names {
		if strings.Contains(release, " "+name+"\n") {
			t.Errorf("%s is in the release binary", name)
		}
		if strings.Contains(faulty, " "+name+"\n") {
			linked++
		}
	}
	t.Logf("%d fault injection functions, %d of them linked into the faults binary", len(names), linked)
	if linked < 3 {
		t.Errorf("test is inconclusive: only %d of %d functions are in the faults binary", linked, len(names))
	}
}
