package adminhttp

import (
	"bytes"
	"cmp"
	_ "embed" // for the layout
	"fmt"
	"html"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/text"

	"github.com/holdfast/holdfast/docs"
)

// documentLayout is the HTML around a rendered document, with placeholders such as {{title}}.
//
//go:embed document.html
var documentLayout string

// documents maps each document's path, without ".md", to a function that renders it on first use.
var documents = sync.OnceValue(func() map[string]func() ([]byte, error) {
	all := map[string]func() ([]byte, error){}
	_ = fs.WalkDir(docs.Documents, ".", func(file string, _ fs.DirEntry, _ error) error { // embedded files are always readable
		if name, ok := strings.CutSuffix(file, ".md"); ok {
			all[name] = sync.OnceValues(func() ([]byte, error) { return renderDocument(docs.Documents, file) })
		}
		return nil
	})
	return all
})

func serveDocument(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	name = cmp.Or(name, "README")
	render := documents()[name]
	if render == nil {
		http.NotFound(w, r)
		return
	}
	content, err := render()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	writePage(w, ".html", content)
}

// renderDocument converts a Markdown file to a complete page. Raw HTML in the file is omitted.
func renderDocument(files fs.FS, file string) ([]byte, error) {
	source, err := fs.ReadFile(files, file)
	if err != nil {
		return nil, err
	}
	// The default for cell alignment is a style attribute, which pagePolicy forbids.
	markdown := goldmark.New(goldmark.WithExtensions(
		extension.NewTable(extension.WithTableCellAlignMethod(extension.TableCellAlignAttribute))))
	tree := markdown.Parser().Parse(text.NewReader(source))
	rewriteLinks(tree, files, path.Dir(file))
	title, contents := anchorHeadings(tree, source)
	var body bytes.Buffer
	if err := markdown.Renderer().Render(&body, source, tree); err != nil {
		return nil, fmt.Errorf("render %s: %w", file, err)
	}
	return []byte(strings.NewReplacer(
		"{{root}}", strings.Repeat("../", 1+strings.Count(file, "/")),
		"{{title}}", title, "{{contents}}", contents, "{{body}}", body.String(),
	).Replace(documentLayout)), nil
}

// descendants returns the nodes of type T under root, in document order.
func descendants[T ast.Node](root ast.Node) (found []T) {
	for child := root.FirstChild(); child != nil; child = child.NextSibling() {
		if match, ok := child.(T); ok {
			found = append(found, match)
		}
		found = append(found, descendants[T](child)...)
	}
	return found
}

// rewriteLinks points the links of a document in dir at the rendered pages. Images, and links to
// repository files that are not embedded, are replaced by their text.
func rewriteLinks(tree ast.Node, files fs.FS, dir string) {
	for _, image := range descendants[*ast.Image](tree) {
		unwrap(image)
	}
	for _, link := range descendants[*ast.Link](tree) {
		target, err := url.Parse(string(link.Destination))
		if err != nil || target.IsAbs() || target.Path == "" {
			continue
		}
		if info, err := fs.Stat(files, path.Join(dir, target.Path)); err != nil || info.IsDir() {
			unwrap(link)
			continue
		}
		target.Path = strings.TrimSuffix(target.Path, ".md")
		link.Destination = []byte(target.String())
	}
}

// unwrap replaces n with its children.
func unwrap(n ast.Node) {
	parent := n.Parent()
	for n.HasChildren() {
		parent.InsertBefore(parent, n, n.FirstChild())
	}
	parent.RemoveChild(parent, n)
}

// anchorHeadings gives each heading the ID that it has on GitHub. It returns the document's title
// and the items of its table of contents, both as HTML.
func anchorHeadings(tree ast.Node, source []byte) (title, contents string) {
	var items strings.Builder
	uses := map[string]int{}
	for _, heading := range descendants[*ast.Heading](tree) {
		var words strings.Builder
		for _, t := range descendants[*ast.Text](heading) {
			words.Write(t.Value(source))
		}
		id, label := docs.Anchor(words.String()), html.EscapeString(words.String())
		if uses[id]++; uses[id] > 1 {
			id = fmt.Sprint(id, "-", uses[id]-1)
		}
		heading.SetAttributeString("id", []byte(id))
		if heading.Level == 1 {
			title = label
		} else {
			fmt.Fprintf(&items, "<li class=\"level%d\"><a href=\"#%s\">%s</a></li>\n", heading.Level, id, label)
		}
	}
	return title, items.String()
}
