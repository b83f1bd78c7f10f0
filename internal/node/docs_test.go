package node

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the generated documents")

// docs/reference/commands.md matches the command tables.
func TestCommandsDocumentIsGenerated(t *testing.T) {
	var b bytes.Buffer
	b.WriteString("# Commands\n\nGenerated from the command tables by `make docs`; do not edit.\n\n" +
		"Replies, error texts and options match Redis 7.2 (redis.io/commands), except that errors truncate long arguments, because applications log them. " +
		"*Route* shows where a command runs: a *read* on the node that receives it, and a *write* on every node through the log. " +
		"A *local* command affects only the connection or the node.\n")
	writeTable(&b, "Data port", tables(t)["data"])
	writeTable(&b, "Sentinel port", tables(t)["sentinel"])
	testkit.CheckDocument(t, "reference/commands.md", b.String(), *rewrite)
}

func writeTable(b *bytes.Buffer, title string, table *command.Table) {
	groups := map[string][]*command.Spec{}
	for s := range table.Each() {
		if s.Do.Route != 0 {
			groups[s.Group] = append(groups[s.Group], s)
		}
	}
	fmt.Fprintf(b, "\n## %s\n", title)
	for _, g := range slices.Sorted(maps.Keys(groups)) {
		fmt.Fprintf(b, "\n### %s\n\n| command | arguments | route | complexity | summary |\n| --- | --- | --- | --- | --- |\n", g)
		for _, s := range groups[g] {
			name := strings.ToUpper(strings.ReplaceAll(s.FullName(), "|", " "))
			fmt.Fprintf(b, "| %s | %s | %s | %s | %s |\n", name, code(s.Syntax), routeNames[s.Do.Route], cell(s.Complexity), cell(s.Summary))
		}
	}
}

// cell escapes text for a Markdown table cell.
func cell(text string) string { return strings.ReplaceAll(text, "|", "\\|") }

// code formats text as code in a table cell.
func code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + cell(text) + "`"
}

var routeNames = map[command.Route]string{
	command.RouteRead:       "read",
	command.RouteWrite:      "write",
	command.RouteReplicated: "replicated",
	command.RouteLocal:      "local",
}
