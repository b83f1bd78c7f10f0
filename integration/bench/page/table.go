package page

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// missing stands for a figure that was not measured.
const missing = "–"

// table is a Markdown table whose first column is text and whose other columns are figures.
type table struct{ strings.Builder }

func newTable(first string, columns ...string) *table {
	t := &table{}
	t.row(first, columns...)
	t.WriteString("|---|" + strings.Repeat("--:|", len(columns)) + "\n")
	return t
}

func (t *table) row(first string, cells ...string) {
	t.WriteString("| " + strings.Join(append([]string{first}, cells...), " | ") + " |\n")
}

// measured returns the table, followed by a description of the run.
func (t *table) measured(run Run) string { return t.String() + "\n" + run.String() + "\n" }

// pivot returns a table with a row and a column for each distinct name that place returns, in order
// of first appearance. The third result of place is the text of the cell.
func pivot[T any](corner string, results []T, place func(T) (row, column, text string)) *table {
	var rows, columns []string
	texts := map[[2]string]string{}
	for _, r := range results {
		row, column, text := place(r)
		rows, columns = appendNew(rows, row), appendNew(columns, column)
		texts[[2]string{row, column}] = text
	}
	t := newTable(corner, columns...)
	for _, row := range rows {
		cells := slices.Repeat([]string{missing}, len(columns))
		for i, column := range columns {
			if text, ok := texts[[2]string{row, column}]; ok {
				cells[i] = text
			}
		}
		t.row(row, cells...)
	}
	return t
}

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

// rate formats commands per second, rounded to hundreds.
func rate(n int) string { return count((n + 50) / 100 * 100) }

func mebibytes(n int64) string { return count((n+1<<19)>>20) + " MiB" }

// millis formats microseconds as milliseconds.
func millis(micros int64) string {
	if micros < 10_000 {
		return fmt.Sprintf("%.2f", ratio(micros, 1000))
	}
	return count((micros + 500) / 1000)
}

// seconds formats milliseconds as seconds.
func seconds(millis int64) string { return fmt.Sprintf("%.2f s", ratio(millis, 1000)) }
