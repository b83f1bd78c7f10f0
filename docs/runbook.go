// Package docs embeds the documentation that the holdfast command prints and that nodes serve.
package docs

import _ "embed" // for go:embed

// Runbook is the troubleshooting guide, in Markdown.
//
//go:embed runbook.md
var Runbook string
