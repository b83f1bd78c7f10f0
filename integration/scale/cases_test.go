package scale_test

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/node"
	"github.com/holdfast/holdfast/internal/testkit"
)

const casesPath = "testdata/cases.txt"

// dataset is a section of the cases file.
type dataset struct {
	name        string
	maxSize     int
	multiSize   int // size of the data for the trials in MULTI
	setup, fill []template
	single      bool // the cases change only the keys "k" and "dst"
	cases       []*scaleCase
}

// scaleCase is a request that can grow.
type scaleCase struct {
	template
	data       *dataset
	spec       *command.Spec
	cells      []string // the columns of its line
	comparison comparison
	since      string // see testkit.Oracle
	consumes   bool
	maxSize    int    // 0 if the case has no limit of its own
	exception  string // key of exceptions
}

// trial is a case, either alone or in MULTI.
type trial struct {
	*scaleCase
	multi   bool
	size    int // the size at which Redis needs its budget; 0 if not measured yet
	reached int // the size at which Holdfast gives the same reply
}

// The columns of a case's line.
const (
	aloneColumn = iota
	multiColumn
	requestColumn
	optionsColumn
)

func (d *dataset) trials() (list []*trial) {
	for _, c := range d.cases {
		for column, cell := range c.cells[:requestColumn] {
			if cell == "-" {
				continue
			}
			tr := &trial{scaleCase: c, multi: column == multiColumn}
			if n, _ := fmt.Sscanf(cell, "%d (%d)", &tr.size, &tr.reached); n < 2 {
				tr.reached = tr.size
			}
			list = append(list, tr)
		}
	}
	return list
}

func (tr *trial) name() string {
	name := strings.ReplaceAll(tr.spec.FullName(), "|", "-")
	if tr.multi {
		return "multi-" + name
	}
	return "alone-" + name
}

// dataSize returns the size of the dataset for a trial of size n.
func (tr *trial) dataSize(n int) int {
	if tr.multi {
		return tr.data.multiSize
	}
	return n
}

// sizeLimit returns the size beyond which the trial does not grow.
func (tr *trial) sizeLimit() int {
	switch {
	case tr.multi:
		return cmp.Or(tr.maxSize, math.MaxInt)
	case len(tr.data.fill) == 0 && !tr.grows():
		return 1
	}
	return cmp.Or(tr.maxSize, tr.data.maxSize)
}

// spoils reports whether the trial changes the data too much for the next trial to use it.
func (tr *trial) spoils() bool {
	return tr.spec.Do.Logged() && (tr.multi || tr.consumes || tr.grows())
}

var commandTable = sync.OnceValues(node.LogTable)

func readCases(t *testing.T) (datasets []*dataset) {
	t.Helper()
	text, err := os.ReadFile(casesPath)
	if err != nil {
		t.Fatal(err)
	}
	var d *dataset
	for line := range strings.Lines(string(text)) {
		switch directive, rest, _ := strings.Cut(strings.TrimSpace(line), " "); directive {
		case "", "#":
		case "@data":
			d = &dataset{single: strings.HasSuffix(rest, " single")}
			_, err = fmt.Sscanf(rest, "%s max=%d multi=%d", &d.name, &d.maxSize, &d.multiSize)
			datasets = append(datasets, d)
		case "@setup":
			d.setup = append(d.setup, parseTemplate(rest))
		case "@fill":
			d.fill = append(d.fill, parseTemplate(rest))
		default:
			err = d.addCase(line)
		}
		if err != nil {
			t.Fatalf("%s: %q: %v", casesPath, line, err)
		}
	}
	return datasets
}

func splitCells(line string) []string {
	cells := append(strings.Split(line, "|"), "", "", "")[:optionsColumn+1]
	for i := range cells {
		cells[i] = strings.TrimSpace(cells[i])
	}
	return cells
}

func (d *dataset) addCase(line string) error {
	c := &scaleCase{data: d, cells: splitCells(line)}
	c.template = parseTemplate(c.cells[requestColumn])
	table, err := commandTable()
	if err != nil {
		return err
	}
	if c.spec, err = table.Lookup(c.example()); err != nil {
		return err
	}
	for option := range strings.FieldsSeq(c.cells[optionsColumn]) {
		name, value, _ := strings.Cut(option, "=")
		switch how, isComparison := comparisons[name]; {
		case isComparison:
			c.comparison = how
		case name == "consumes":
			c.consumes = true
		case name == "max":
			if c.maxSize, err = strconv.Atoi(value); err != nil {
				return err
			}
		case name == "since" && testkit.CheckSince(value) == nil:
			c.since = value
		case name == "except" && exceptions[value] != "":
			c.exception = value
		default:
			return fmt.Errorf("invalid option %s", option)
		}
	}
	d.cases = append(d.cases, c)
	return nil
}

// recording serializes changes to the cases file.
var recording sync.Mutex

// record writes the sizes of a trial to its line in the cases file.
func record(t *testing.T, tr *trial) {
	t.Helper()
	recording.Lock()
	defer recording.Unlock()
	text, err := os.ReadFile(casesPath)
	if err != nil {
		t.Fatal(err)
	}
	sizes, column := strconv.Itoa(tr.size), aloneColumn
	if tr.reached < tr.size {
		sizes += fmt.Sprintf(" (%d)", tr.reached)
	}
	if tr.multi {
		column = multiColumn
	}
	lines, inSection := strings.Split(string(text), "\n"), false
	for i, line := range lines {
		if strings.HasPrefix(line, "@data ") {
			inSection = strings.HasPrefix(line, "@data "+tr.data.name+" ")
		}
		if cells := splitCells(line); inSection && cells[requestColumn] == tr.text {
			cells[column] = sizes
			lines[i] = strings.TrimSuffix(fmt.Sprintf("%8s | %6s | %s | %s", cells[0], cells[1], cells[2], cells[3]), " | ")
		}
	}
	if err := os.WriteFile(casesPath, []byte(strings.Join(lines, "\n")), 0o644); err != nil {
		t.Fatal(err)
	}
}
