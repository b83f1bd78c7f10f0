package config

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Setting is a directive and its value.
type Setting struct {
	Name, Value string
}

// Sources lists the inputs from which a configuration is loaded. From lowest to highest, the
// precedence is: defaults, File, the sentinel-config file, Environ, Flags. Within a source, the
// last value wins.
type Sources struct {
	File    string    // config file path, "" for none
	Lines   []string  // extra lines, read after File; an element must not contain a newline
	Environ []string  // as from os.Environ; only HOLDFAST_* variables are used
	Flags   []Setting // in command-line order
	// Hosts are this machine's host names and addresses. If sentinel.conf monitors several masters,
	// they are used to select this node's master.
	Hosts []string
	// ReadFile is os.ReadFile, except in tests.
	ReadFile func(path string) ([]byte, error)
	// Glob expands wildcards in include lines. It is filepath.Glob or nil.
	Glob func(pattern string) ([]string, error)
}

// Load reads all sources and returns the validated configuration. The error lists every problem
// with its location, one per line, and contains no secrets.
func Load(src Sources) (*Config, error) {
	c, _, err := Explain(src)
	return c, err
}

// Reload loads the configuration again from the sources of c, which must include a config file.
func (c *Config) Reload() (*Config, error) {
	if c.sources == nil {
		return nil, errors.New("the configuration was not loaded from a file")
	}
	return Load(*c.sources)
}

// Explain is like Load but also reports how each config file line was handled.
func Explain(src Sources) (*Config, []Row, error) {
	l := loader{src: src, c: tableDefaults(), explicit: map[string]bool{}}
	if err := l.load(); err != nil {
		return nil, l.rows, err
	}
	if err := errors.Join(l.errs...); err != nil {
		return nil, l.rows, err
	}
	if err := l.c.Validate(); err != nil {
		return nil, l.rows, err
	}
	return l.c, l.rows, nil
}

// Row describes how one config file line was handled.
type Row struct {
	Location string // file:line
	Name     string // directive name, without the value
	Status   string // "" if the directive is supported under the same name
}

// loader reads the sources into a configuration.
type loader struct {
	src             Sources
	c               *Config
	explicit        map[string]bool // native directives that were set explicitly
	masters         []*monitored    // from sentinel.conf, in file order
	unused          []unused
	sentinelIgnored []Setting // the lines of sentinel.conf that have no effect
	rows            []Row
	errs            []error
}

// load reads all sources. It returns an error if a file is unreadable and collects other errors in
// l.errs.
func (l *loader) load() error {
	if l.src.File != "" {
		if err := l.readFile(l.src.File, l.mainLine); err != nil {
			return fmt.Errorf("configuration file: %w", err)
		}
		src := l.src
		l.c.File, l.c.sources = src.File, &src
	}
	l.readLines()
	later := slices.Concat(environSettings(l.src.Environ), flagSettings(l.src.Flags))
	for _, s := range later {
		if strings.EqualFold(s.Name, sentinelConfig) {
			l.read(s)
		}
	}
	if l.c.SentinelConfig != "" {
		if err := l.readSentinelFile(l.c.SentinelConfig); err != nil {
			return fmt.Errorf("%s: %w", sentinelConfig, err)
		}
	}
	for _, s := range later {
		if !strings.EqualFold(s.Name, sentinelConfig) {
			l.read(s)
		}
	}
	if len(l.errs) > 0 {
		return nil
	}
	l.chooseMaster()
	l.deriveRaftPort()
	l.adjustEphemeral()
	l.c.finalize()
	l.c.ACLPubSubDefaultSet = l.explicit["acl-pubsub-default"]
	l.c.Unused = groupByReason(l.unused)
	l.c.Warnings = append(l.c.Warnings, l.c.Unenforced(slices.Concat(l.c.Foreign, l.sentinelIgnored))...)
	return nil
}

// readFile calls put for each line of a file.
func (l *loader) readFile(path string, put func(line redisconf.Line) (status string, err error)) error {
	lines, err := l.files().Lines(path)
	if err != nil {
		return err
	}
	l.putLines(lines, "", put)
	return nil
}

func (l *loader) files() redisconf.Files {
	files := redisconf.Files{Read: l.src.ReadFile, Glob: l.src.Glob}
	if files.Read == nil {
		files.Read = func(string) ([]byte, error) {
			return nil, errors.New("reading config files is not supported by this application")
		}
	}
	return files
}

// include reads the files named by --include. As in Redis, their lines take effect at the point
// where the flag appears, and relative paths are resolved against the "dir" directive if it is
// already set.
func (l *loader) include(pattern string) error {
	dir, sentinel := "", l.c.SentinelConfig
	if l.explicit["dir"] {
		dir = l.c.Dir
	}
	lines, err := l.files().Include(pattern, dir)
	if err != nil {
		return err
	}
	l.putLines(lines, dir, l.mainLine)
	if l.c.SentinelConfig != sentinel { // too late: the sentinel-config file has already been read
		return errors.New("set sentinel-config in the main file or as a flag, not in an included file")
	}
	return nil
}

// putLines calls put for each line. Relative paths are resolved against the last "dir" directive
// among the lines or, if there is none, against the dir argument.
func (l *loader) putLines(
	lines []redisconf.Line, dir string, put func(line redisconf.Line) (status string, err error),
) {
	before := l.explicit
	l.explicit = map[string]bool{}
	for _, line := range lines {
		status, err := "", line.Err
		if err == nil {
			status, err = put(line)
		}
		if err != nil {
			l.errs = append(l.errs, fmt.Errorf("%s: %w", line.Location(), err))
			status = "rejected: " + err.Error()
		} else if line.Args[0] == "dir" {
			dir = line.Args[1]
		}
		l.rows = append(l.rows, Row{Location: line.Location(), Name: nameOf(line), Status: status})
	}
	if dir != "" {
		l.rebase(dir)
	}
	maps.Copy(l.explicit, before)
}

// nameOf returns the line's directive name, or "?" if the first word might be a misplaced secret.
func nameOf(line redisconf.Line) string {
	if len(line.Args) == 0 || !looksLikeName(line.Args[0]) {
		return "?"
	}
	if line.Args[0] == sentinelKeyword && len(line.Args) > 1 && looksLikeName(line.Args[1]) {
		return sentinelKeyword + " " + strings.ToLower(line.Args[1])
	}
	return line.Args[0]
}

// rebase resolves the relative paths in the most recently read file against dir, as Redis does.
func (l *loader) rebase(dir string) {
	for i := range directives {
		d := &directives[i]
		if !l.explicit[d.Name] || d.kind.name() != pathLabel || d.Name == "dir" {
			continue
		}
		if path := d.kind.get(l.c); path != "" && !filepath.IsAbs(path) {
			// The error is ignored because Validate reports invalid paths later.
			_ = d.kind.set(l.c, []string{filepath.Join(dir, path)})
		}
	}
}

// mainLine applies a line of the main config file.
func (l *loader) mainLine(line redisconf.Line) (status string, err error) {
	name, args := line.Args[0], line.Args[1:]
	if d := find(name); d != nil {
		return "", l.put(d, args)
	}
	if name == loadModule {
		return l.module(args)
	}
	f, ok := redisconf.Find(name)
	if !ok {
		return "", unknownDirective(name)
	}
	return l.foreign(f, args)
}

// put sets a native directive.
func (l *loader) put(d *Directive, args []string) error {
	l.explicit[d.Name] = true
	if err := d.kind.set(l.c, args); err != nil {
		return fmt.Errorf("%s: %w", d.Name, err)
	}
	return nil
}

// override is a setting from the environment or the command line.
type override struct {
	Setting
	location string
}

func (l *loader) read(s override) {
	if err := l.assign(s.Setting); err != nil {
		l.errs = append(l.errs, fmt.Errorf("%s: %w", s.location, err))
	}
}

// assign applies a setting whose value is a single string.
func (l *loader) assign(s Setting) error {
	if d := find(s.Name); d != nil {
		l.explicit[d.Name] = true
		return d.assign(l.c, s.Value)
	}
	switch strings.ToLower(s.Name) {
	case includeKeyword:
		return l.include(s.Value)
	case loadModule:
		args, err := redisconf.Split(s.Value)
		if err == nil {
			_, err = l.module(args)
		}
		return err
	}
	f, ok := redisconf.Find(s.Name)
	if !ok {
		return unknownDirective(s.Name)
	}
	args, err := splitValue(f, s.Value)
	if err == nil {
		_, err = l.foreign(f, args)
	}
	return err
}

// deriveRaftPort derives raft-port from the data port, unless it was set explicitly.
func (l *loader) deriveRaftPort() {
	const distance, highest = 10000, 65535
	port := l.c.Port
	if port == 0 {
		port = l.c.TLS.Port
	}
	switch {
	case l.explicit["raft-port"] || port == 0:
	case port+distance <= highest:
		l.c.RaftPort = port + distance
	default:
		l.c.RaftPort = port - distance
	}
}

const envPrefix = "HOLDFAST_"

// envTests lists the environment variables used by the test suite. Nodes started by tests inherit
// them, but they are not directives.
var envTests = []string{"HOLDFAST_BIN", "HOLDFAST_FULL", "HOLDFAST_KIND"}

// EnvName returns the name of the environment variable for a directive.
func EnvName(directive string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(directive, "-", "_"))
}

// environSettings returns the non-empty HOLDFAST_* variables as overrides. It ignores a numeric
// suffix, as in HOLDFAST_USER_2, which allows a directive to be repeated.
func environSettings(environ []string) (list []override) {
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, envPrefix) || slices.Contains(envTests, name) || value == "" || isServiceLink(name, value) {
			continue
		}
		directive := strings.ToLower(strings.ReplaceAll(name[len(envPrefix):], "_", "-"))
		if base, ok := strings.CutSuffix(strings.TrimRight(directive, "0123456789"), "-"); ok && base+"-" != directive {
			directive = base
		}
		list = append(list, override{Setting{Name: directive, Value: value}, "environment variable " + name})
	}
	return list
}

// isServiceLink reports whether the variable is one that Kubernetes injects for a service whose
// name starts with "holdfast", such as HOLDFAST_SERVICE_HOST, HOLDFAST_PORT=tcp://10.0.0.1:6379 or
// HOLDFAST_PORT_6379_TCP_ADDR. See "Environment variables" in
// kubernetes.io/docs/concepts/services-networking/service.
func isServiceLink(name, value string) bool {
	for _, scheme := range []string{"tcp://", "udp://", "sctp://"} {
		if strings.HasPrefix(value, scheme) {
			return true
		}
	}
	if strings.HasSuffix(name, "_SERVICE_HOST") || strings.HasSuffix(name, "_SERVICE_PORT") || strings.Contains(name, "_SERVICE_PORT_") {
		return true
	}
	_, after, ok := strings.Cut(name, "_PORT_")
	number, _, _ := strings.Cut(after, "_")
	return ok && number != "" && strings.Trim(number, "0123456789") == ""
}

func flagSettings(flags []Setting) []override {
	list := make([]override, len(flags))
	for i, f := range flags {
		list[i] = override{f, "flag --" + f.Name}
	}
	return list
}

var errNewline = errors.New("a directive must not contain a newline; pass each one separately")

// readLines reads Sources.Lines as if they were a file named "directives".
func (l *loader) readLines() {
	const name = "directives"
	var text strings.Builder
	for i, line := range l.src.Lines {
		if strings.Contains(line, "\n") {
			// The text after the newline would become a second directive. It may also be a secret.
			l.errs = append(l.errs, fmt.Errorf("%s:%d: %w", name, i+1, errNewline))
			line = "" // preserves the numbers of the following lines
		}
		text.WriteString(line + "\n")
	}
	files := l.files()
	read := files.Read
	files.Read = func(path string) ([]byte, error) {
		if path == name {
			return []byte(text.String()), nil
		}
		return read(path)
	}
	lines, err := files.Lines(name)
	if err != nil {
		l.errs = append(l.errs, err)
	}
	l.putLines(lines, "", l.mainLine)
}
