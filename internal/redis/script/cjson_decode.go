package script

import (
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/lua"
)

// jsonKind is a token type, named as in cjson's error messages.
type jsonKind string

const (
	jsonObject    jsonKind = "T_OBJ_BEGIN"
	jsonObjectEnd jsonKind = "T_OBJ_END"
	jsonArray     jsonKind = "T_ARR_BEGIN"
	jsonArrayEnd  jsonKind = "T_ARR_END"
	jsonString    jsonKind = "T_STRING"
	jsonNumber    jsonKind = "T_NUMBER"
	jsonBoolean   jsonKind = "T_BOOLEAN"
	jsonNull      jsonKind = "T_NULL"
	jsonColon     jsonKind = "T_COLON"
	jsonComma     jsonKind = "T_COMMA"
	jsonEnd       jsonKind = "T_END"
)

type jsonToken struct {
	kind  jsonKind // token type, or the error message for an invalid token
	at    int      // offset of the token or of the error
	value lua.Value
}

// jsonDecoder parses JSON. Its results are meaningless once err is set.
type jsonDecoder struct {
	settings *jsonSettings
	state    *lua.State
	data     string
	at       int // offset after the current token
	token    jsonToken
	depth    int
	slots    int // Lua stack slots that cjson would use, which limits the nesting depth
	err      error
}

// expected records a syntax error at the current token.
func (d *jsonDecoder) expected(what string) {
	if d.err == nil {
		d.err = d.state.Errorf("Expected %s but found %s at character %d", what, d.token.kind, d.token.at+1)
	}
}

func (d *jsonDecoder) value() lua.Value {
	switch d.token.kind {
	case jsonString, jsonNumber, jsonBoolean, jsonNull:
		return d.token.value
	case jsonObject:
		return d.object()
	case jsonArray:
		return d.array()
	default:
		d.expected("value")
		return lua.Value{}
	}
}

// descend enters an object or array. The argument is the number of stack slots needed to parse it.
func (d *jsonDecoder) descend(values int) *lua.Table {
	d.depth++
	if d.err == nil && (d.depth > d.settings.decodeDepth || d.slots+values > lua.MaxValues) {
		d.err = d.state.Errorf("Found too many nested data structures (%d) at character %d", d.depth, d.at)
	}
	d.slots += values - 1
	t := d.state.NewTable(0, 0)
	d.next()
	return t
}

func (d *jsonDecoder) ascend(t *lua.Table, values int) lua.Value {
	d.depth--
	d.slots -= values - 1
	return lua.TableValue(t)
}

func (d *jsonDecoder) object() lua.Value {
	t := d.descend(3)
	for more := d.token.kind != jsonObjectEnd; more && d.err == nil; more = d.more("comma or object end", jsonObjectEnd) {
		if d.token.kind != jsonString {
			d.expected("object key string")
		}
		key := d.token.value
		if d.next(); d.token.kind != jsonColon {
			d.expected("colon")
		}
		d.next()
		if value := d.value(); d.err == nil {
			d.err = t.Set(key, value)
		}
	}
	return d.ascend(t, 3)
}

func (d *jsonDecoder) array() lua.Value {
	t := d.descend(2)
	i := 1
	for more := d.token.kind != jsonArrayEnd; more && d.err == nil; more = d.more("comma or array end", jsonArrayEnd) {
		t.SetIndex(i, d.value())
		i++
	}
	return d.ascend(t, 2)
}

// more consumes the comma or closing token after an element and reports whether another element
// follows.
func (d *jsonDecoder) more(expected string, end jsonKind) bool {
	d.next()
	if d.token.kind != end && d.token.kind != jsonComma {
		d.expected(expected)
	}
	if d.token.kind == end {
		return false
	}
	d.next()
	return true
}

func (d *jsonDecoder) next() {
	if d.err != nil {
		return
	}
	d.state.Spend(convertWork)
	for d.at < len(d.data) && strings.IndexByte(" \t\n\r", d.data[d.at]) >= 0 {
		d.state.Spend(4)
		d.at++
	}
	d.token = jsonToken{kind: jsonEnd, at: d.at}
	if d.at == len(d.data) {
		return
	}
	rest := d.data[d.at:]
	if i := strings.IndexByte("{}[]:,", rest[0]); i >= 0 {
		d.token.kind = [...]jsonKind{jsonObject, jsonObjectEnd, jsonArray, jsonArrayEnd, jsonColon, jsonComma}[i]
		d.at++
		return
	}
	switch {
	case rest[0] == '"':
		d.string()
	case rest[0] == '-' || '0' <= rest[0] && rest[0] <= '9':
		if d.settings.decodeInvalid == 0 && isNonJSONNumber(rest) {
			d.token.kind = "invalid number"
			return
		}
		d.number(rest)
	case strings.HasPrefix(rest, "true"):
		d.setToken(jsonBoolean, "true", lua.Bool(true))
	case strings.HasPrefix(rest, "false"):
		d.setToken(jsonBoolean, "false", lua.Bool(false))
	case strings.HasPrefix(rest, "null"):
		d.setToken(jsonNull, "null", lua.Null)
	case d.settings.decodeInvalid == 1 && isNonJSONNumber(rest):
		d.number(rest)
	default:
		d.token.kind = "invalid token"
	}
}

func (d *jsonDecoder) setToken(kind jsonKind, text string, v lua.Value) {
	d.token.kind, d.token.value = kind, v
	d.at += len(text)
}

func (d *jsonDecoder) number(rest string) {
	n, length := lua.ScanNumber(rest)
	d.state.Spend(lua.NumberWork(n, rest[:length]))
	if length == 0 {
		d.token.kind = "invalid number"
		return
	}
	d.setToken(jsonNumber, rest[:length], lua.Number(n))
}

// isNonJSONNumber reports whether text starts like a number that strtod accepts but JSON does not.
func isNonJSONNumber(text string) bool {
	if text[0] == '+' {
		return true
	}
	text = strings.TrimPrefix(text, "-")
	if rest, zero := strings.CutPrefix(text, "0"); zero {
		return rest != "" && (rest[0]|0x20 == 'x' || '0' <= rest[0] && rest[0] <= '9')
	}
	return len(text) >= 3 && (strings.EqualFold(text[:3], "inf") || strings.EqualFold(text[:3], "nan"))
}

func (d *jsonDecoder) string() {
	b := d.state.Buffer()
	d.at++
	for {
		start := d.at
		for d.at < len(d.data) && d.data[d.at] != '"' && d.data[d.at] != '\\' {
			d.at++
		}
		b.Add(d.data[start:d.at])
		if d.at == len(d.data) {
			d.setErrorToken(d.at, "unexpected end of string")
			return
		}
		if d.data[d.at] == '"' {
			d.at++
			d.token.kind, d.token.value = jsonString, b.Value()
			return
		}
		d.state.Spend(convertWork)
		text, length := jsonUnescape(d.data[d.at+1:])
		switch {
		case length > 0:
			b.Add(text)
			d.at += 1 + length
		case strings.HasPrefix(d.data[d.at+1:], "u"):
			d.setErrorToken(d.at, "invalid unicode escape code")
			return
		default:
			d.setErrorToken(d.at, "invalid escape code")
			return
		}
	}
}

func (d *jsonDecoder) setErrorToken(at int, what jsonKind) { d.token = jsonToken{kind: what, at: at} }

// jsonUnescape decodes the escape sequence after a backslash. It returns a length of 0 if the
// sequence is invalid.
func jsonUnescape(text string) (unescaped string, length int) {
	const letters, codes = `"\/btnfr`, "\"\\/\b\t\n\f\r"
	if text == "" {
		return "", 0
	}
	if i := strings.IndexByte(letters, text[0]); i >= 0 {
		return codes[i : i+1], 1
	}
	high, ok := parseCodeUnit(text)
	if !ok {
		return "", 0
	}
	if high&0xf800 != 0xd800 {
		return string(rune(high)), 5
	}
	if high >= 0xdc00 || len(text) < 6 || text[5] != '\\' {
		return "", 0
	}
	low, ok := parseCodeUnit(text[6:])
	if !ok || low&0xfc00 != 0xdc00 {
		return "", 0
	}
	return string(rune(high&0x3ff<<10|low&0x3ff) + 0x10000), 11
}

// parseCodeUnit parses "u" and the four hexadecimal digits of a UTF-16 code unit.
func parseCodeUnit(text string) (unit int, ok bool) {
	if len(text) < 5 || text[0] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(text[1:5], 16, 16)
	return int(n), err == nil
}
