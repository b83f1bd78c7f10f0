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
)

// generated are the documents that other tests compare with their source.
var generated = []string{"docs/commands.md", "docs/configuration.md", "docs/metrics.md"}

var (
	codeBlock  = regexp.MustCompile("(?s)```.*?```")
	codeSpan   = regexp.MustCompile("`[^`]+`")
	goFile     = regexp.MustCompile(`\b(?:[a-z]+/)+\w+\.go\b`)
	link       = regexp.MustCompile(`\]\(([^)#:\s]+)[^):\s]*\)`)
	quotation  = regexp.MustCompile(`"([^"]+)"`)
	runPattern = regexp.MustCompile("-run '?([^' `]+)")
	testedDir  = regexp.MustCompile(`\./([\w/]*\w)`)
)

// Documents have short lines, and what they name is there: files, links, tests, and the
// messages by which an operator searches the runbook.
func TestDocumentsNameWhatIsThere(t *testing.T) { report(t, checkDocuments(t, tree())) }

func checkDocuments(t *testing.T, root fs.FS) []string {
	t.Helper()
	sources := parse(t, root)
	var wrong []string
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/adr/*.md", "*/README.md", "*/*/README.md"} {
		names, err := fs.Glob(root, pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			text, err := fs.ReadFile(root, name)
			if err != nil {
				t.Fatal(err)
			}
			if !slices.Contains(generated, name) {
				wrong = append(wrong, checkDocument(root, sources, name, codeBlock.ReplaceAllString(string(text), ""))...)
			}
		}
	}
	return wrong
}

// checkDocument reports what is wrong with the text of a document, its code blocks left out.
func checkDocument(root fs.FS, sources []source, name, text string) (wrong []string) {
	say := func(format string, args ...any) { wrong = append(wrong, name+": "+fmt.Sprintf(format, args...)) }
	for line := range strings.Lines(text) {
		const most = 100 // characters
		if n := len([]rune(strings.TrimSpace(line))); n > most && !strings.HasPrefix(line, "|") {
			say("a line has %d characters: %s", n, line)
		}
	}
	files := goFile.FindAllString(text, -1)
	for _, m := range link.FindAllStringSubmatch(text, -1) {
		files = append(files, path.Join(path.Dir(name), m[1]))
	}
	for _, file := range files {
		if _, err := fs.Stat(root, file); err != nil {
			say("there is no %s", file)
		}
	}
	for _, span := range codeSpan.FindAllString(text, -1) {
		if strings.Contains(span, "go test ") {
			for _, missing := range missingTests(sources, span) {
				say("no test matches %s in %s", missing, span)
			}
		}
	}
	if path.Base(name) == "runbook.md" {
		for _, m := range quotation.FindAllStringSubmatch(codeSpan.ReplaceAllString(text, ""), -1) {
			if message := strings.Join(strings.Fields(m[1]), " "); !said(sources, message) {
				say("the program does not say %q", message)
			}
		}
	}
	return wrong
}

// missingTests are the alternatives of a command's -run that match no test or benchmark in
// the directories that the command names.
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
		name, _, _ := strings.Cut(alternative, "/") // the rest is a part of the test
		if !slices.ContainsFunc(sources, func(s source) bool { return s.test && slices.Contains(dirs, s.dir) && declares(s, name) }) {
			missing = append(missing, alternative)
		}
	}
	return missing
}

// declares reports whether a file has a function whose name matches the pattern.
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

// said reports whether a string of the program contains the message.
func said(sources []source, message string) (found bool) {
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

// The check of documents finds what it is there to find.
func TestDocumentsMayBeWrong(t *testing.T) {
	root := fstest.MapFS{
		"node/a.go":      {Data: []byte(`package node; const s = "the disk is slow"`)},
		"node/a_test.go": {Data: []byte("package node; func TestDisk() {}")},
	}
	for text, want := range map[string]string{
		"See `node/a.go`, [this](../node/a.go#there) and [that](https://example.com/x).": "",
		"See `node/b.go`.":                                "there is no node/b.go",
		"See [this](b.md).":                               "there is no docs/b.md",
		strings.Repeat("long ", 21):                       "a line has 104 characters",
		"| " + strings.Repeat("long ", 21) + " |":         "",
		"Run `go test ./node -run 'Disk'`.":               "",
		"| `go test -run 'Disk\\|Clock/slow' ./node/` |":  "no test matches Clock/slow",
		"**\"disk is\nslow\"** is logged, by `say \"x\"`": "",
		"**\"disk is fast\"** is logged":                  `the program does not say "disk is fast"`,
	} {
		root["docs/runbook.md"] = &fstest.MapFile{Data: []byte(text)}
		wrong := strings.Join(checkDocuments(t, root), "\n")
		if want == "" && wrong != "" || !strings.Contains(wrong, want) {
			t.Errorf("%s: got %q, want %q", text, wrong, want)
		}
	}
}
