package docs

import "embed"

// Documents holds the Markdown documents that a node serves over HTTP: all except the decision
// records. Keep the patterns in sync with .dockerignore.
//
//go:embed *.md guides/*.md reference/*.md
var Documents embed.FS
