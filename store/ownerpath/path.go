package ownerpath

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Limits on the text of a path.
const (
	maxPathBytes = 512
	maxSteps     = 16
)

// A format is an index into formatNames.
type format int

const (
	formatJSON format = iota
	formatPHP
	formatPHPSession
	formatPickle
	formatMsgpack
	formatMarshal
	formatGob
	formatJava
	formatZlib
	formatGzip
	formatRails
	formatText
)

var formatNames = []string{
	"@json", "@php", "@phpsession", "@pickle", "@msgpack", "@marshal", "@gob", "@java", "@zlib", "@gzip",
	"@rails", "@text",
}

// wrapper reports whether f yields a string instead of members.
func (f format) wrapper() bool { return f == formatZlib || f == formatGzip || f == formatRails }

// A Path locates the owner in a serialized value. It is immutable and safe for concurrent use.
type Path struct {
	text   string
	field  []byte // nil if the first step is a format
	layers []layer
	names  []string // the field and the member steps
}

// A layer is a format step and the member steps that follow it.
type layer struct {
	format format
	steps  []step
}

// A step selects a member of a container.
type step struct {
	name   string
	number token // the name as an integer, or invalid if the name is not in canonical decimal form
	// inPrincipal is set if an earlier step has selected a record that describes a user.
	inPrincipal bool
	// offered is set only by Locate. Such a step matches nothing and collects the members' names.
	offered *[]string
}

// Parse parses a path of at most 16 steps and 512 bytes. Steps are separated by "/", and a step
// that starts with "@" is a format. In other steps, "~0" stands for "~" and "~1" for "/", as in
// RFC 6901, and "~2" stands for "@".
func Parse(text string) (*Path, error) {
	if len(text) > maxPathBytes {
		return nil, fmt.Errorf("owner path is longer than %d bytes", maxPathBytes)
	}
	parts := strings.Split(text, "/")
	if len(parts) > maxSteps {
		return nil, fmt.Errorf("owner path has more than %d steps", maxSteps)
	}
	p := &Path{text: text}
	for i, part := range parts {
		if err := p.add(part); err != nil {
			return nil, fmt.Errorf("step %d of the owner path: %w", i+1, err)
		}
	}
	return p, nil
}

func (p *Path) add(part string) error {
	if p.endsInText() {
		return errors.New("@text must be the last step, because the whole string is the owner")
	}
	if strings.HasPrefix(part, "@") {
		i := slices.Index(formatNames, part)
		if i < 0 {
			return fmt.Errorf("unknown format %q; use one of %s, or ~2 for a literal @", part, strings.Join(formatNames, ", "))
		}
		p.layers = append(p.layers, layer{format: format(i)})
		return nil
	}
	name, err := parseName(part)
	switch {
	case err != nil:
		return err
	case len(p.layers) > 0:
		last := &p.layers[len(p.layers)-1]
		if last.format.wrapper() {
			return fmt.Errorf("member %q follows %s; add the format of its contents, such as @json", name, formatNames[last.format])
		}
		inPrincipal := slices.ContainsFunc(p.names, namesPrincipal)
		last.steps = append(last.steps, step{name: name, number: parseNumber(name), inPrincipal: inPrincipal})
	case p.field == nil:
		p.field = slices.Clip([]byte(name))
	default:
		return fmt.Errorf("member %q follows hash field %q without a format; add one, such as @json, at the start of the path or after the field", name, p.field)
	}
	p.names = append(p.names, name)
	return nil
}

func (p *Path) endsInText() bool {
	return len(p.layers) > 0 && p.layers[len(p.layers)-1].format == formatText
}

// Level returns the lowest apply level at which all nodes can parse p.
func (p *Path) Level() int {
	if p.endsInText() {
		return strictLevel
	}
	return 1
}

var nameEscapes = strings.NewReplacer("~0", "~", "~1", "/", "~2", "@")

func parseName(part string) (string, error) {
	if part == "" {
		return "", errors.New("empty step; a path looks like @json/passport/user")
	}
	name := nameEscapes.Replace(part)
	if len(part)-len(name) != strings.Count(part, "~") { // every valid escape saves one byte
		return "", fmt.Errorf("invalid escape in %q; write ~0 for ~, ~1 for / and ~2 for @", part)
	}
	return name, nil
}

func parseNumber(name string) token {
	magnitude, minus := strings.CutPrefix(name, "-")
	n, err := strconv.ParseUint(magnitude, 10, 64)
	switch {
	case err != nil || strconv.FormatUint(n, 10) != magnitude:
		return token{}
	case minus:
		return token{kind: negative, n: n}
	}
	return token{kind: natural, n: n}
}

// String returns the text that was passed to Parse.
func (p *Path) String() string { return p.text }

// Field returns the name of the hash field whose value must be passed to Read. If the path starts
// with a format, it applies to string keys and ok is false. The caller must not modify name.
func (p *Path) Field() (name []byte, ok bool) { return p.field, p.field != nil }
