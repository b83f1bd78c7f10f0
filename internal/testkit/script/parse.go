package script

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// kind identifies the type of a step.
type kind uint8

const (
	command kind = iota + 1
	receive
	clientCloses
	serverCloses
	pass
)

// Paths returns the paths of the scripts in dirs. It fails the test if a directory has none.
func Paths(tb testing.TB, dirs ...string) []string {
	tb.Helper()
	var all []string
	for _, dir := range dirs {
		found, err := filepath.Glob(filepath.Join(dir, "*.txt"))
		if err != nil || len(found) == 0 {
			tb.Fatalf("no scripts in %s: %v", dir, err)
		}
		all = append(all, found...)
	}
	return all
}

// Script is a parsed script. It is immutable and may be run many times.
type Script struct {
	Name   string // file name without directory and extension
	Socket bool   // requires real connections
	Proto  int    // required protocol version, or 0 for any
	lines  []string
	steps  []step
}

// step is a command, or another action, with its expectations.
type step struct {
	kind kind
	line int    // 1-based line number
	conn string // connection name
	args []string
	wait time.Duration

	want       [2]string // expected RESP2 and RESP3 replies; empty for no reply
	wantFrom   int       // the reply occupies lines[wantFrom:wantTo]
	wantTo     int
	events     string // expected events in script notation
	eventsLine int    // index of the events line, or -1 if events are not checked

	directives
}

// directives holds the directives that precede a command.
type directives struct {
	sorted  bool
	silent  bool
	since   string // versions that introduced the command or, if changed is set, its reply
	changed bool
	differs string
	// extension is set for a command that only Holdfast has.
	extension bool
}

// Parse reads a script file.
func Parse(path string) (*Script, error) {
	text, err := os.ReadFile(path) //nolint:gosec // set by the test
	if err != nil {
		return nil, err
	}
	name := strings.TrimSuffix(filepath.Base(path), filepath.Ext(path))
	s, err := ParseText(name, string(text))
	if err != nil {
		return nil, fmt.Errorf("%s:%w", path, err)
	}
	return s, nil
}

// ParseText parses a script from a string.
func ParseText(name, text string) (*Script, error) {
	p := parser{script: &Script{Name: name, lines: strings.Split(strings.TrimSuffix(text, "\n"), "\n")}}
	for i, line := range p.script.lines {
		if err := p.line(i, strings.TrimRight(line, " \t")); err != nil {
			return nil, fmt.Errorf("%d: %w", i+1, err)
		}
	}
	if p.next != (directives{}) {
		return nil, fmt.Errorf("%d: no command follows the last @ line", len(p.script.lines))
	}
	return p.script, nil
}

// Commands returns the commands of the script with their arguments, in order.
func (s *Script) Commands() [][]string {
	var all [][]string
	for i := range s.steps {
		if s.steps[i].kind == command {
			all = append(all, s.steps[i].args)
		}
	}
	return all
}

// VerifiedBy reports whether any of the script's replies is compared with o.
func (s *Script) VerifiedBy(o testkit.Oracle) bool {
	return slices.ContainsFunc(s.steps, func(st step) bool { return st.verifiedBy(o) })
}

// Difference is a command whose reply intentionally differs from the Redis reply.
type Difference struct {
	Command []string
	Why     string
}

// Differences returns the commands marked @differs, in order.
func (s *Script) Differences() []Difference {
	var all []Difference
	for i := range s.steps {
		if st := &s.steps[i]; st.kind == command && st.differs != "" {
			all = append(all, Difference{Command: st.args, Why: st.differs})
		}
	}
	return all
}

type parser struct {
	script *Script
	next   directives // directives for the next command
	since  string     // set by @requires
	blank  bool       // the previous line was a comment, so no reply may follow
}

var stepLine = regexp.MustCompile(`^([a-z][a-z0-9]*)?(>|<$| closed$| close$)(.*)$`)

func (p *parser) line(i int, line string) error {
	if line == "" || strings.HasPrefix(line, "#") && !isBool(line) {
		p.blank = true
		return nil
	}
	if rest, ok := strings.CutPrefix(line, "@"); ok {
		return p.directive(i, rest)
	}
	if m := stepLine.FindStringSubmatch(line); m != nil {
		return p.step(i, m[1], strings.TrimSpace(m[2]), m[3])
	}
	return p.expectation(i, line)
}

// isBool reports whether line is a boolean reply rather than a comment.
func isBool(line string) bool { return line == "#t" || line == "#f" }

func (p *parser) directive(i int, text string) error {
	name, arg, _ := strings.Cut(text, " ")
	switch {
	case name == "pass":
		d, err := time.ParseDuration(arg)
		p.add(step{kind: pass, wait: d}, i)
		return err
	case name == "sorted" && arg == "":
		p.next.sorted = true
	case name == "silent" && arg == "":
		p.next.silent = true
	case (name == "since" || name == "changed") && arg != "":
		p.next.since, p.next.changed = arg, name == "changed"
		return testkit.CheckSince(arg)
	case name == "extension" && arg == "":
		p.next.extension = true
	case name == "differs" && arg != "":
		p.next.differs = arg
	case len(p.script.steps) == 0:
		return p.scriptDirective(name, arg)
	default:
		return fmt.Errorf("directive @%s is unknown, incomplete or misplaced", text)
	}
	return nil
}

// scriptDirective parses a directive that applies to the whole script.
func (p *parser) scriptDirective(name, arg string) error {
	switch {
	case name == "socket":
		p.script.Socket = true
	case name == "requires" && arg != "":
		p.since = arg
		return testkit.CheckSince(arg)
	case name == "proto" && (arg == "2" || arg == "3"):
		p.script.Proto = int(arg[0] - '0')
	default:
		return fmt.Errorf("directive @%s is unknown or incomplete", name)
	}
	return nil
}

func (p *parser) step(i int, conn, mark, rest string) error {
	if conn == "" {
		conn = "c1"
	}
	s := step{conn: conn, directives: p.next}
	switch mark {
	case ">":
		args, err := SplitArgs(rest)
		if err != nil || len(args) == 0 {
			return fmt.Errorf("invalid command: %w", err)
		}
		s.kind, s.args = command, args
	case "<":
		s.kind = receive
	case "close":
		s.kind = clientCloses
	case "closed":
		s.kind = serverCloses
	}
	p.next = directives{}
	p.add(s, i)
	return nil
}

func (p *parser) add(s step, i int) {
	s.line, s.eventsLine, s.wantFrom, s.wantTo = i+1, -1, i+1, i+1
	s.since = cmp.Or(s.since, p.since)
	p.script.steps = append(p.script.steps, s)
	p.blank = false
}

// expectation parses the expected reply or events of the most recent step.
func (p *parser) expectation(i int, line string) error {
	if len(p.script.steps) == 0 || p.blank || p.next != (directives{}) {
		return fmt.Errorf("no command precedes %q", line)
	}
	s := &p.script.steps[len(p.script.steps)-1]
	if rest, ok := strings.CutPrefix(line, "!"); ok {
		s.events, s.eventsLine = strings.TrimSpace(rest), i
		return nil
	}
	if s.kind != command && s.kind != receive || s.eventsLine >= 0 {
		return fmt.Errorf("unexpected reply %q", line)
	}
	first, last := 0, 1
	switch {
	case strings.HasPrefix(line, "2 "):
		line, last = line[2:], 0
	case strings.HasPrefix(line, "3 "):
		line, first = line[2:], 1
	}
	for v := first; v <= last; v++ {
		if s.want[v] != "" {
			return fmt.Errorf("duplicate reply %q", line)
		}
		s.want[v] = line
	}
	s.wantTo = i + 1
	return nil
}

// SplitArgs splits a script's command line into arguments.
func SplitArgs(text string) ([]string, error) {
	var args []string
	for text = strings.TrimSpace(text); text != ""; text = strings.TrimSpace(text) {
		if text[0] != '"' {
			word, rest, _ := strings.Cut(text, " ")
			args, text = append(args, word), rest
			continue
		}
		quoted, err := strconv.QuotedPrefix(text)
		if err != nil {
			return nil, err
		}
		word, err := strconv.Unquote(quoted)
		if err != nil {
			return nil, err
		}
		text = text[len(quoted):]
		if strings.HasPrefix(text, "*") {
			count, rest, _ := strings.Cut(text[1:], " ")
			n, err := strconv.Atoi(count)
			if err != nil {
				return nil, err
			}
			word, text = strings.Repeat(word, n), rest
		}
		args = append(args, word)
	}
	return args, nil
}
