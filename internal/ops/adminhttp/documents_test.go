package adminhttp

import (
	"strings"
	"testing"
	"testing/fstest"
)

// Headings get GitHub's anchors, links lead to rendered pages, and anything that the node cannot
// serve becomes plain text.
func TestRenderDocument(t *testing.T) {
	page, err := renderDocument(fstest.MapFS{
		"runbook.md": {},
		"guides/a.md": {Data: []byte("# A & B\n## Can't set `max_age`: point-in-time\n## Steps\n## Steps\n" +
			"[one](../runbook.md#disk-full) [two](#steps) [three](https://redis.io/x.md)\n\n" +
			"See [the *unit* file](../../deploy/unit), [records](../adr/), [guides](.) and ![a chart](chart.png).\n\n" +
			"<script>alert(1)</script>\n\n| n |\n|--:|\n| 1 |\n")},
	}, "guides/a.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"<title>A &amp; B · Holdfast</title>",
		`href="../../assets/theme.css"`,
		`<h2 id="cant-set-max_age-point-in-time">`, `<h2 id="steps">`, `<h2 id="steps-1">`, `<a href="#steps-1">Steps</a>`,
		`<a href="../runbook#disk-full">one</a> <a href="#steps">two</a> <a href="https://redis.io/x.md">three</a>`,
		"<p>See the <em>unit</em> file, records, guides and a chart.</p>",
		`<td align="right">1</td>`,
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %s", want)
		}
	}
	if strings.Contains(string(page), "alert") || t.Failed() {
		t.Errorf("unexpected page:\n%s", page)
	}
}
