package page

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// missing stands for a figure that was not measured.
const missing = "–"

// grid is a Markdown table whose first column is text and whose other columns are figures. Rows and
// columns are in order of first appearance.
type grid struct {
	corner        string
	rows, columns []string
	cells         map[[2]string]string
}

func (g *grid) set(row, column, text string) {
	if g.cells == nil {
		g.cells = map[[2]string]string{}
	}
	g.rows, g.columns, g.cells[[2]string{row, column}] = appendNew(g.rows, row), appendNew(g.columns, column), text
}

// String returns the table, or "" if it has no rows.
func (g *grid) String() string {
	if len(g.rows) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "| %s | %s |\n|---|%s\n", g.corner, strings.Join(g.columns, " | "), strings.Repeat("--:|", len(g.columns)))
	for _, row := range g.rows {
		b.WriteString("| " + row)
		for _, column := range g.columns {
			b.WriteString(" | " + cmp.Or(g.cells[[2]string{row, column}], missing))
		}
		b.WriteString(" |\n")
	}
	return b.String()
}

// measured returns the table, followed by a description of the run.
func (g *grid) measured(run Run) string { return g.String() + "\n" + run.String() + "\n" }

// appendNew appends s to list unless list contains it.
func appendNew(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}

// find returns the first result that matches, or the zero value.
func find[T any](results []T, match func(T) bool) (found T) {
	if i := slices.IndexFunc(results, match); i >= 0 {
		found = results[i]
	}
	return found
}

// filter returns the results that match.
func filter[T any](results []T, match func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(results), func(r T) bool { return !match(r) })
}

func ratio[T int | int64](a, b T) float64 { return float64(a) / float64(b) }

func count[T int | int64](n T) string { return humanize.Comma(int64(n)) }

// rate formats commands per second, rounded to hundreds unless there are few.
func rate(n int64) string {
	if n < 10_000 {
		return count((n + 5) / 10 * 10)
	}
	return count((n + 50) / 100 * 100)
}

func mebibytes(n int64) string { return count((n + 1<<19) >> 20) }

// millis formats microseconds as milliseconds.
func millis(micros int64) string {
	if micros < 10_000 {
		return fmt.Sprintf("%.2f", ratio(micros, 1000))
	}
	return count((micros + 500) / 1000)
}

// seconds formats milliseconds as seconds.
func seconds(millis int64) string { return fmt.Sprintf("%.2f s", ratio(millis, 1000)) }
