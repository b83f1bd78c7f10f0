// Package page generates the benchmark tables and charts of the documentation from the results in
// docs/benchmarks, which has one JSON file for each section. It measures nothing.
//
// A document receives a table between the lines "<!-- bench: NAME -->" and "<!-- end of bench -->".
// Charts are written to docs/images, and a block with the name of a chart's file shows the chart.
package page

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// resultsDir is the directory of the saved results, relative to the repository root.
const resultsDir = "docs/benchmarks"

// Run describes how a section was measured.
type Run struct {
	Date     string  `json:"date"`
	Machine  string  `json:"machine"`
	Baseline string  `json:"baseline"`          // the system to which ratios refer
	Scale    float64 `json:"scale"`             // below 1 for a trial run with reduced sizes
	Seconds  float64 `json:"seconds,omitempty"` // duration of each measurement
	Rounds   int     `json:"rounds,omitempty"`
	Aborted  string  `json:"aborted,omitempty"` // the error that ended the run early
}

// String returns a one-line description of the run.
func (r Run) String() string {
	text := fmt.Sprintf("Measured on %s on %s", r.Date, r.Machine)
	switch {
	case r.Rounds > 0 && r.Seconds > 0:
		text += fmt.Sprintf(", %d × %g s", r.Rounds, r.Seconds)
	case r.Rounds > 0:
		text += fmt.Sprintf(", %d runs", r.Rounds)
	case r.Seconds > 0:
		text += fmt.Sprintf(", duration %g s", r.Seconds)
	}
	return text + "."
}

// output is the generated content.
type output struct {
	tables map[string]string // Markdown, by block name
	charts map[string]chart  // by file name, without the extension
}

// generate returns the content of the sections that r has.
func (r Results) generate() output {
	o := output{map[string]string{}, map[string]chart{}}
	for name, add := range map[string]func(output, Run){
		"views": r.views, "throughput": r.throughput, "latency": r.latency, "network": r.network, "sessions": r.sessions,
		"growth": r.growth, "memory": r.memory, "failover": r.failover, "partition": r.partition,
	} {
		if run, ok := r.Runs[name]; ok {
			add(o, run)
			o.tables[name] += r.caveats(name)
		}
	}
	return o
}

// Tables returns the Markdown tables of the sections that r has.
func (r Results) Tables() string {
	var b strings.Builder
	tables := r.generate().tables
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		if tables[name] != "" {
			fmt.Fprintf(&b, "\n## %s\n\n%s", name, tables[name])
		}
	}
	return b.String()
}

// Save adds a run of a section to the history in the repository at root. Unless the run was
// aborted, Save also makes it the section's current results, however poor they are, and regenerates
// the documentation.
func Save(root, section string, r Results) error {
	if err := appendHistory(root, r); err != nil {
		return err
	}
	if r.Runs[section].Aborted != "" {
		return nil
	}

	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	// Put each innermost object on one line, so that a row of results is a line of the file.
	text = regexp.MustCompile(`\{[^{}]*\}`).ReplaceAllFunc(text, func(row []byte) []byte { return bytes.Join(bytes.Fields(row), []byte(" ")) })
	text = append(text, '\n')
	if err := replaceFile(filepath.Join(root, resultsDir, section+".json"), text); err != nil {
		return err
	}
	return Update(root)
}

// historyFile has one line for every saved run, so that repeating a run does not hide the first.
const historyFile = resultsDir + "/history.jsonl"

func appendHistory(root string, r Results) error {
	file, err := os.OpenFile(filepath.Join(root, historyFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644) //nolint:gosec // documentation is public
	if err != nil {
		return err
	}
	err = json.NewEncoder(file).Encode(r)
	return errors.Join(err, file.Close())
}

// Update regenerates the documentation in the repository at root from the saved results.
func Update(root string) error {
	files, err := Stale(root)
	if err != nil {
		return err
	}
	for name, text := range files {
		if err := replaceFile(filepath.Join(root, name), []byte(text)); err != nil {
			return err
		}
	}
	return nil
}

// replaceFile writes a file atomically, because sections may be measured by concurrent processes.
func replaceFile(path string, text []byte) error {
	unfinished := fmt.Sprintf("%s.%d", path, os.Getpid())
	if err := os.WriteFile(unfinished, text, 0o644); err != nil { //nolint:gosec // documentation is public
		return err
	}
	return os.Rename(unfinished, path)
}

// Stale returns the documents and charts in the repository at root that disagree with the saved
// results. It maps their paths, relative to root, to the contents that they should have.
func Stale(root string) (map[string]string, error) {
	r, err := load(root)
	if err != nil {
		return nil, err
	}
	o := r.generate()
	o.tables["summary"] = r.summary()
	files := map[string]string{}
	for name, c := range o.charts {
		files["docs/images/"+name+".svg"] = c.svg()
		o.tables[name+".svg"] = fmt.Sprintf("![%s](images/%s.svg)\n", c.title, name)
	}
	for _, name := range []string{"README.md", "docs/performance.md"} {
		text, err := os.ReadFile(filepath.Join(root, name)) //nolint:gosec // a file of the repository
		if err != nil {
			return nil, err
		}
		files[name] = fillBlocks(string(text), o.tables)
	}
	files["README.md"] = strings.ReplaceAll(files["README.md"], "](images/", "](docs/images/")
	maps.DeleteFunc(files, func(name, want string) bool {
		got, err := os.ReadFile(filepath.Join(root, name)) //nolint:gosec // a file of the repository
		return err == nil && string(got) == want
	})
	return files, nil
}

// load merges the saved results of all sections.
func load(root string) (r Results, err error) {
	paths, err := filepath.Glob(filepath.Join(root, resultsDir, "*.json"))
	if err != nil {
		return r, err
	}
	for _, path := range paths {
		err = errors.Join(err, r.read(path))
	}
	return r, err
}

// read adds the results in a file to r.
func (r *Results) read(path string) error {
	text, err := os.ReadFile(path) //nolint:gosec // a file of the repository
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, r); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

var block = regexp.MustCompile(`(?s)(<!-- bench: (\S+) -->\n).*?(<!-- end of bench -->)`)

// fillBlocks replaces the contents of each generated block in a document.
func fillBlocks(document string, tables map[string]string) string {
	return block.ReplaceAllStringFunc(document, func(old string) string {
		m := block.FindStringSubmatch(old)
		if tables[m[2]] == "" && strings.HasSuffix(m[2], ".svg") {
			return m[1] + m[3]
		}
		return m[1] + "\n" + cmp.Or(tables[m[2]], "Not measured yet.\n") + "\n" + m[3]
	})
}
