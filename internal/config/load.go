package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Setting is a directive and its value.
type Setting struct {
	Name, Value string
}

// Sources are where a configuration comes from. Later ones win: defaults, File, the file that
// sentinel-config names, Environ, Flags; within one, what stands later.
type Sources struct {
	File    string    // path of a configuration file, "" for none
	Lines   []string  // additional lines in the syntax of File, read after it
	Environ []string  // NAME=value, as os.Environ gives it; HOLDFAST_… concern us
	Flags   []Setting // of the command line, in its order
	// Hosts are the names and addresses of this machine. They tell which one of several masters in a
	// sentinel.conf is this node's.
	Hosts []string
	// ReadFile reads the files; os.ReadFile, or something else in tests.
	ReadFile func(path string) ([]byte, error)
	// Glob finds the files that an include with wildcards means; filepath.Glob, or nil.
	Glob func(pattern string) ([]string, error)
}

// Load reads all sources and returns the validated configuration. The error lists all problems,
// one a line, each with its place. It contains no secret.
func Load(src Sources) (*Config, error) {
	c, _, err := Explain(src)
	return c, err
}

// Explain is Load, and also says what becomes of each line of the files.
func Explain(src Sources) (*Config, []Row, error) {
	l := loader{src: src, c: unsettled(), given: map[string]bool{}}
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

// Row is what becomes of one line of a file.
type Row struct {
	Place   string // file:line
	Name    string // of the directive, without its value
	Becomes string // "" if the node has a directive of this name that means the same
}

// loader reads the sources into a configuration.
type loader struct {
	src     Sources
	c       *Config
	given   map[string]bool // own directives that a source has set
	masters []*monitored    // of the sentinel.conf, in its order
	unused  []unused
	rows    []Row
	errs    []error
}

// load reads everything. It returns an error if a file cannot be read, and keeps all others.
func (l *loader) load() error {
	if l.src.File != "" {
		if err := l.readFile(l.src.File, l.mainLine); err != nil {
			return fmt.Errorf("configuration file: %w", err)
		}
		l.c.File = l.src.File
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
	l.followDataPort()
	l.c.settle()
	l.c.ACLPubSubDefaultSet = l.given["acl-pubsub-default"]
	l.c.Unused = grouped(l.unused)
	return nil
}

// readFile gives each line of a file to put.
func (l *loader) readFile(path string, put func(line redisconf.Line) (becomes string, err error)) error {
	lines, err := l.files().Lines(path)
	if err != nil {
		return err
	}
	l.putLines(lines, "", put)
	return nil
}

// files returns the reader of configuration files.
func (l *loader) files() redisconf.Files {
	files := redisconf.Files{Read: l.src.ReadFile, Glob: l.src.Glob}
	if files.Read == nil {
		files.Read = func(string) ([]byte, error) {
			return nil, errors.New("the program that starts the node reads no files")
		}
	}
	return files
}

// include reads the files that --include names. As in Redis, their lines take the place of the
// flag, and relative paths start at dir if it was set before.
func (l *loader) include(pattern string) error {
	dir, sentinel := "", l.c.SentinelConfig
	if l.given["dir"] {
		dir = l.c.Dir
	}
	lines, err := l.files().Include(pattern, dir)
	if err != nil {
		return err
	}
	l.putLines(lines, dir, l.mainLine)
	if l.c.SentinelConfig != sentinel { // that file is read before the flags
		return errors.New("set sentinel-config in the main file or with its own flag")
	}
	return nil
}

// putLines passes each line to put. Relative paths start at dir, unless a line sets another.
func (l *loader) putLines(
	lines []redisconf.Line, dir string, put func(line redisconf.Line) (becomes string, err error),
) {
	before := l.given
	l.given = map[string]bool{}
	for _, line := range lines {
		becomes, err := "", line.Err
		if err == nil {
			becomes, err = put(line)
		}
		if err != nil {
			l.errs = append(l.errs, fmt.Errorf("%s: %w", line.Place(), err))
			becomes = "refused: " + err.Error()
		} else if line.Words[0] == "dir" {
			dir = line.Words[1]
		}
		l.rows = append(l.rows, Row{Place: line.Place(), Name: nameOf(line), Becomes: becomes})
	}
	if dir != "" {
		l.rebase(dir)
	}
	for name := range before {
		l.given[name] = true
	}
}

// nameOf is the name of the directive in a line, "?" if it may be part of a misplaced secret.
func nameOf(line redisconf.Line) string {
	if len(line.Words) == 0 || !looksLikeName(line.Words[0]) {
		return "?"
	}
	if line.Words[0] == sentinelWord && len(line.Words) > 1 && looksLikeName(line.Words[1]) {
		return sentinelWord + " " + strings.ToLower(line.Words[1])
	}
	return line.Words[0]
}

// rebase makes relative paths of the last file relative to the dir that it sets, as Redis does.
func (l *loader) rebase(dir string) {
	for i := range directives {
		d := &directives[i]
		if !l.given[d.Name] || d.kind.name() != pathKind || d.Name == "dir" {
			continue
		}
		if path := d.kind.get(l.c); path != "" && !filepath.IsAbs(path) {
			_ = d.kind.set(l.c, []string{filepath.Join(dir, path)}) // a wrong one is found by Validate
		}
	}
}

// mainLine reads a line of the configuration file.
func (l *loader) mainLine(line redisconf.Line) (becomes string, err error) {
	name, words := line.Words[0], line.Words[1:]
	if d := find(name); d != nil {
		return "", l.put(d, words)
	}
	if name == loadModule {
		return l.module(words)
	}
	f, ok := redisconf.Find(name)
	if !ok {
		return "", Unknown(name)
	}
	return l.foreign(f, words)
}

// put sets an own directive.
func (l *loader) put(d *Directive, words []string) error {
	l.given[d.Name] = true
	if err := d.kind.set(l.c, words); err != nil {
		return fmt.Errorf("%s: %w", d.Name, err)
	}
	return nil
}

// given is a value from the environment or the command line.
type given struct {
	Setting
	place string
}

// read reads one value from the environment or the command line.
func (l *loader) read(s given) {
	if err := l.assign(s.Setting); err != nil {
		l.errs = append(l.errs, fmt.Errorf("%s: %w", s.place, err))
	}
}

// assign applies a setting whose value is a single string.
func (l *loader) assign(s Setting) error {
	if d := find(s.Name); d != nil {
		l.given[d.Name] = true
		return d.assign(l.c, s.Value)
	}
	switch strings.ToLower(s.Name) {
	case includeWord:
		return l.include(s.Value)
	case loadModule:
		words, err := redisconf.Split(s.Value)
		if err == nil {
			_, err = l.module(words)
		}
		return err
	}
	f, ok := redisconf.Find(s.Name)
	if !ok {
		return Unknown(s.Name)
	}
	words, err := valueWords(f, s.Value)
	if err == nil {
		_, err = l.foreign(f, words)
	}
	return err
}

// followDataPort derives raft-port from the data port, unless it is given.
func (l *loader) followDataPort() {
	const distance, highest = 10000, 65535
	port := l.c.Port
	if port == 0 {
		port = l.c.TLS.Port
	}
	switch {
	case l.given["raft-port"] || port == 0:
	case port+distance <= highest:
		l.c.RaftPort = port + distance
	default:
		l.c.RaftPort = port - distance
	}
}

// envPrefix begins the names of our variables.
const envPrefix = "HOLDFAST_"

// envTests are variables that only the tests read. The processes that they start inherit them.
var envTests = []string{"HOLDFAST_BIN", "HOLDFAST_FULL"}

// EnvName is the environment variable of a directive.
func EnvName(directive string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(directive, "-", "_"))
}

// environSettings are the variables HOLDFAST_… without empty ones.
func environSettings(environ []string) (list []given) {
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, envPrefix) || slices.Contains(envTests, name) || value == "" || serviceLink(name, value) {
			continue
		}
		directive := strings.ToLower(strings.ReplaceAll(name[len(envPrefix):], "_", "-"))
		list = append(list, given{Setting{Name: directive, Value: value}, "environment variable " + name})
	}
	return list
}

// serviceLink reports whether a variable is one that Kubernetes sets in every pod for a service
// whose name begins with "holdfast": HOLDFAST_SERVICE_HOST, HOLDFAST_PORT=tcp://10.0.0.1:6379,
// HOLDFAST_PORT_6379_TCP_ADDR and so on (kubernetes.io/docs/concepts/services-networking/service,
// environment variables).
func serviceLink(name, value string) bool {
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

func flagSettings(flags []Setting) []given {
	list := make([]given, len(flags))
	for i, f := range flags {
		list[i] = given{f, "flag --" + f.Name}
	}
	return list
}

// readLines reads Sources.Lines as if they were a file named "directives".
func (l *loader) readLines() {
	const name = "directives"
	files := l.files()
	read := files.Read
	files.Read = func(path string) ([]byte, error) {
		if path == name {
			return []byte(strings.Join(l.src.Lines, "\n")), nil
		}
		return read(path)
	}
	lines, err := files.Lines(name)
	if err != nil {
		l.errs = append(l.errs, err)
	}
	l.putLines(lines, "", l.mainLine)
}
