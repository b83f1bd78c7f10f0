package docs

import (
	"embed"
	"strings"
	"unicode"
)

// Documents holds the Markdown documents that a node serves over HTTP: all except the decision
// records. Keep the patterns in sync with .dockerignore.
//
//go:embed *.md guides/*.md reference/*.md
var Documents embed.FS

// Anchor returns the link anchor that GitHub derives from the text of a heading.
func Anchor(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}
