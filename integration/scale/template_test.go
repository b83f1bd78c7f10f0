package scale_test

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// template is a command with placeholders, as described in the cases file.
type template struct {
	text   string
	groups []group
}

// group is a run of arguments.
type group struct {
	args     [][]string // each argument is a sequence of literal texts and placeholders
	repeated bool
}

var (
	tokenPattern = regexp.MustCompile(`'[^']*'|[{}]|[^\s{}]+`)
	partPattern  = regexp.MustCompile(`\$[a-z]*|[^$]+`)
)

func parseTemplate(text string) template {
	p := template{text: text, groups: []group{{}}}
	for _, token := range tokenPattern.FindAllString(text, -1) {
		if token == "{" || token == "}" {
			p.groups = append(p.groups, group{repeated: token == "{"})
			continue
		}
		last := &p.groups[len(p.groups)-1]
		token = strings.ReplaceAll(strings.Trim(token, "'"), `\n`, "\n")
		last.args = append(last.args, partPattern.FindAllString(token, -1))
	}
	return p
}

// has reports whether the template has one of the placeholders, or a repeated group.
func (p template) has(placeholders ...string) bool {
	return slices.ContainsFunc(p.groups, func(g group) bool {
		return g.repeated || slices.ContainsFunc(slices.Concat(g.args...), func(part string) bool {
			return slices.Contains(placeholders, part)
		})
	})
}

// grows reports whether the arguments depend on the size of the trial.
func (p template) grows() bool { return p.has("$n", "$bytes", "$dump") }

// values holds the values of the placeholders.
type values struct {
	first, count int // the range of $i
	n            int
	dataSize     int
	dump         string
}

func (v *values) appendArgument(b []byte, parts []string, i int) []byte {
	const prime = 15_485_863 // makes $any a permutation
	for _, part := range parts {
		switch part {
		case "$i":
			b = strconv.AppendInt(b, int64(i), 10)
		case "$even":
			b = strconv.AppendInt(b, int64(2*i), 10)
		case "$any":
			b = strconv.AppendInt(b, int64(1+i*prime%v.dataSize), 10)
		case "$n":
			b = strconv.AppendInt(b, int64(v.n), 10)
		case "$count":
			b = strconv.AppendInt(b, int64(v.count), 10)
		case "$bytes":
			b = append(b, strings.Repeat("x", v.n)...)
		case "$dump":
			b = append(b, v.dump...)
		default:
			b = append(b, part...)
		}
	}
	return b
}

// each calls yield with each argument, which is valid only during the call.
func (p template) each(v *values, yield func(arg []byte)) {
	arg := make([]byte, 0, 64)
	for _, g := range p.groups {
		for i := v.first; i == v.first || g.repeated && i < v.first+v.count; i++ {
			for _, parts := range g.args {
				arg = v.appendArgument(arg[:0], parts, i)
				yield(arg)
			}
		}
	}
}

// example returns the arguments of a small call.
func (p template) example() (args [][]byte) {
	p.each(&values{first: 1, count: 1, n: 1, dataSize: 1}, func(arg []byte) { args = append(args, slices.Clone(arg)) })
	return args
}

// request is a pipeline of encoded commands.
type request struct {
	encoded               []byte
	commands, args, bytes int // totals; bytes excludes the encoding
}

func (r *request) add(p template, v *values) {
	args := 0
	for _, g := range p.groups {
		if args += len(g.args); g.repeated {
			args += len(g.args) * (v.count - 1)
		}
	}
	header := func(kind byte, n int) {
		r.encoded = append(strconv.AppendInt(append(r.encoded, kind), int64(n), 10), "\r\n"...)
	}
	header('*', args)
	p.each(v, func(arg []byte) {
		header('$', len(arg))
		r.encoded = append(append(r.encoded, arg...), "\r\n"...)
		r.bytes += len(arg)
	})
	r.commands, r.args = r.commands+1, r.args+args
}

// The documented size limits of a request, with default settings.
const (
	maxArgs         = 1 << 20
	maxBytes        = 32 << 20
	commandOverhead = 64 // in MULTI
	argOverhead     = 24 // in MULTI
)

// request returns the trial's commands at size n, without MULTI and EXEC, and the fraction of the
// size limit that they use. The fraction includes a margin, because larger numbers are longer.
func (tr *trial) request(n int, dump string) (r request, fill float64) {
	const margin, multiN = 1.03, 10
	v := values{first: 1, count: n, n: n, dataSize: tr.dataSize(n), dump: dump}
	if !tr.multi {
		r.add(tr.template, &v)
		return r, margin * max(float64(r.args)/maxArgs, float64(r.bytes+r.args)/maxBytes)
	}
	for v.count, v.n = 1, multiN; v.first <= n; v.first++ {
		r.add(tr.template, &v)
	}
	return r, margin * float64(r.bytes+commandOverhead*r.commands+argOverhead*r.args) / maxBytes
}
