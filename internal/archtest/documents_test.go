package archtest_test

import (
	"fmt"
	"go/ast"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/holdfast/holdfast/docs"
)

// generated lists the generated documents, which other tests keep up to date.
var generated = []string{"docs/reference/commands.md", "docs/reference/configuration.md", "docs/reference/metrics.md"}

var (
	codeBlock  = regexp.MustCompile("(?s)```.*?```")
	codeSpan   = regexp.MustCompile("`[^`]+`")
	goFile     = regexp.MustCompile(`\b(?:[a-z]+/)+\w+\.go\b`)
	heading    = regexp.MustCompile(`(?m)^#+ (.+)$`)
	link       = regexp.MustCompile(`\]\(([^)#:\s]*)(?:#([^):\s]+))?\)`)
	quotation  = regexp.MustCompile(`"([^"]+)"`)
	runPattern = regexp.MustCompile("-run '?([^' `]+)")
	testedDir  = regexp.MustCompile(`\./([\w/]*\w)`)
)

// Documents must respect the line length limit, and the files, links and tests that they mention
// must exist. Messages quoted in the runbook must occur in the source, because operators search for
// them.
func TestDocumentReferencesExist(t *testing.T) { report(t, checkDocuments(t, tree())) }

func checkDocuments(t *testing.T, root fs.FS) []string {
	t.Helper()
	sources := parse(t, root)
	var violations []string
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "*/README.md", "*/*/README.md"} {
		names, err := fs.Glob(root, pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			text, err := fs.ReadFile(root, name)
			if err != nil {
				t.Fatal(err)
			}
			prose := codeBlock.ReplaceAllString(string(text), "")
			violations = append(violations, checkLinks(root, name, prose)...)
			if !slices.Contains(generated, name) {
				violations = append(violations, checkDocument(root, sources, name, prose)...)
			}
		}
	}
	return violations
}

// checkLinks returns a violation for each relative link to a file or heading that does not exist.
func checkLinks(root fs.FS, name, text string) (violations []string) {
	for _, m := range link.FindAllStringSubmatch(codeSpan.ReplaceAllString(text, "code"), -1) {
		file, anchor := name, m[2]
		if m[1] != "" {
			file = path.Join(path.Dir(name), m[1])
		}
		if _, err := fs.Stat(root, file); err != nil {
			violations = append(violations, fmt.Sprintf("%s: file %s does not exist", name, file))
		} else if anchor != "" && !hasAnchor(root, file, anchor) {
			violations = append(violations, fmt.Sprintf("%s: %s has no heading #%s", name, file, anchor))
		}
	}
	return violations
}

// hasAnchor reports whether a Markdown file has a heading to which GitHub gives that anchor.
func hasAnchor(root fs.FS, file, anchor string) bool {
	text, _ := fs.ReadFile(root, file) // a directory has no headings
	return slices.ContainsFunc(heading.FindAllSubmatch(codeBlock.ReplaceAll(text, nil), -1), func(m [][]byte) bool {
		return docs.Anchor(string(m[1])) == anchor
	})
}

// Every document is reachable from the index.
func TestIndexListsAllDocuments(t *testing.T) {
	index, err := fs.ReadFile(tree(), "docs/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, pattern := range []string{"docs/*.md", "docs/guides/*.md", "docs/reference/*.md"} {
		names, _ := fs.Glob(tree(), pattern)
		for _, name := range names {
			if name != "docs/README.md" && !strings.Contains(string(index), "]("+strings.TrimPrefix(name, "docs/")) {
				t.Errorf("docs/README.md does not link to %s", name)
			}
		}
	}
}

// checkDocument returns the violations in a document whose code blocks have been removed.
func checkDocument(root fs.FS, sources []source, name, text string) (violations []string) {
	addf := func(format string, args ...any) {
		violations = append(violations, name+": "+fmt.Sprintf(format, args...))
	}
	for line := range strings.Lines(text) {
		const maxLen = 100 // characters
		trimmed := strings.TrimSpace(line)
		if n := len([]rune(trimmed)); n > maxLen && !strings.HasPrefix(trimmed, "|") {
			addf("line is too long (%d characters): %s", n, line)
		}
	}
	for _, file := range goFile.FindAllString(text, -1) {
		if _, err := fs.Stat(root, file); err != nil {
			addf("file %s does not exist", file)
		}
	}
	for _, span := range codeSpan.FindAllString(text, -1) {
		if strings.Contains(span, "go test ") {
			for _, missing := range missingTests(sources, span) {
				addf("no test matches %s in %s", missing, span)
			}
		}
	}
	if path.Base(name) == "runbook.md" {
		for _, m := range quotation.FindAllStringSubmatch(codeSpan.ReplaceAllString(text, ""), -1) {
			if message := strings.Join(strings.Fields(m[1]), " "); !hasMessage(sources, message) {
				addf("message %q not found in the source", message)
			}
		}
	}
	return violations
}

// missingTests splits the -run pattern of a "go test" command into its alternatives and returns
// those that match no test or benchmark in the tested packages.
func missingTests(sources []source, command string) (missing []string) {
	m := runPattern.FindStringSubmatch(command)
	if m == nil {
		return nil
	}
	var dirs []string
	for _, d := range testedDir.FindAllStringSubmatch(command, -1) {
		dirs = append(dirs, d[1])
	}
	for alternative := range strings.SplitSeq(strings.ReplaceAll(m[1], `\|`, "|"), "|") {
		name, _, _ := strings.Cut(alternative, "/") // ignore subtest names
		if !slices.ContainsFunc(sources, func(s source) bool { return s.test && slices.Contains(dirs, s.dir) && declares(s, name) }) {
			missing = append(missing, alternative)
		}
	}
	return missing
}

// declares reports whether s declares a function whose name matches pattern.
func declares(s source, pattern string) bool {
	return slices.ContainsFunc(s.tree.Decls, func(d ast.Decl) bool {
		f, ok := d.(*ast.FuncDecl)
		if !ok {
			return false
		}
		matches, err := regexp.MatchString(pattern, f.Name.Name)
		return matches && err == nil
	})
}

// hasMessage reports whether a string literal in non-test code contains message.
func hasMessage(sources []source, message string) (found bool) {
	for _, s := range sources {
		if s.test {
			continue
		}
		ast.Inspect(s.tree, func(n ast.Node) bool {
			if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
				text, err := strconv.Unquote(l.Value)
				found = found || err == nil && strings.Contains(text, message)
			}
			return !found
		})
	}
	return found
}

// checkDocuments reports each kind of violation and accepts valid documents.
func TestDocumentCheckFindsViolations(t *testing.T) {
	root := fstest.MapFS{
		"node/a.go":      {Data: []byte(`package node; const s = "the disk is slow"`)},
		"node/a_test.go": {Data: []byte("package node; func TestDisk() {}")},
	}
	for text, want := range map[string]string{
		"See `node/a.go`, [this](../node/a.go) and [that](https://example.com/x).": "",
		"## Disk full (P7)\nSee [this](#disk-full-p7).":                            "",
		"See [this](runbook.md#disk-full).":                                        "has no heading #disk-full",
		"See `node/b.go`.":                                                         "file node/b.go does not exist",
		"See [this](b.md).":                                                        "file docs/b.md does not exist",
		strings.Repeat("long ", 21):                                                "line is too long (104 characters)",
		"  | " + strings.Repeat("long ", 21) + " |":                                "",
		"Run `go test ./node -run 'Disk'`.":                                        "",
		"| `go test -run 'Disk\\|Clock/slow' ./node/` |":                           "no test matches Clock/slow",
		"**\"disk is\nslow\"** is logged, by `say \"x\"`":                          "",
		"**\"disk is fast\"** is logged":                                           `message "disk is fast" not found`,
	} {
		root["docs/runbook.md"] = &fstest.MapFile{Data: []byte(text)}
		violations := strings.Join(checkDocuments(t, root), "\n")
		if want == "" && violations != "" || !strings.Contains(violations, want) {
			t.Errorf("%s: got %q, want %q", text, violations, want)
		}
	}
}
