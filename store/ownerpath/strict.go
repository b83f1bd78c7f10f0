package ownerpath

import (
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"
)

// strictLevel is the apply level that introduced @text and the rules in this file. Each rule makes
// a value Unreadable that release 0.1.0 treats as anonymous or as another owner's session.
const strictLevel = 2

// NewestLevel is the apply level for tools that read values outside of a cluster.
const NewestLevel = strictLevel

// Unowned classifies a value in which none of several alternative paths has found an owner, given
// the result of each path that applies to the type of the value.
//
// A path that is written for another layout is expected to fail, as when it meets a compressed
// string instead of a map. Its failure is disregarded if another path has opened the member at
// which it failed, and found the session anonymous. Any other failure may conceal an owner.
func Unowned(results []Result, level int) Kind {
	kind := Unreadable
	for _, r := range results {
		if r.Kind == Anonymous {
			kind = Anonymous
		} else if level >= strictLevel && !slices.ContainsFunc(results, r.explainedBy) {
			return Unreadable
		}
	}
	return kind
}

// explainedBy reports whether other is Anonymous and has passed the member at which r stopped.
func (r Result) explainedBy(other Result) bool {
	n := r.selected
	return other.Kind == Anonymous && other.selected >= n && slices.Equal(other.names[:n], r.names[:n])
}

// principalNames are the endings of the names under which applications keep a record that
// describes the logged-in user, as in "user", "currentUser" and "principal".
var principalNames = []string{"user", "principal", "identity", "account", "userinfo", "claims"}

// namesPrincipal reports whether a member's name says that its value describes a user. Only the
// name can tell such a record, which exists because somebody is logged in, from a map of session
// variables, which anonymous visitors have too.
func namesPrincipal(name string) bool {
	// strings.ToLower would depend on the Unicode tables of the Go version.
	lower := []byte(name)
	for i, b := range lower {
		if 'A' <= b && b <= 'Z' {
			lower[i] = b - 'A' + 'a'
		}
	}
	return slices.ContainsFunc(principalNames, func(ending string) bool {
		return strings.HasSuffix(string(lower), ending)
	})
}

// isTypeMarker reports whether a JSON member with this name holds the class of its object.
func isTypeMarker(name []byte) bool {
	switch string(name) {
	case "@class", "@c", "@type", // Jackson, Fastjson
		"_class",          // Spring Data
		"$type", "__type", // .NET
		"py/object", "__class__", // Python
		"json_class", "^o": // Ruby
		return true
	}
	return false
}

// isCollectionClass reports whether class is one of the standard maps or lists of Java or .NET.
func isCollectionClass(class []byte) bool {
	return bytes.HasPrefix(class, []byte("java.util.")) || bytes.HasPrefix(class, []byte("System.Collections."))
}

// isJavaClass reports whether name looks like the qualified name of a class.
func isJavaClass(name []byte) bool {
	dot := bytes.LastIndexByte(name, '.')
	return dot > 0 && dot+1 < len(name) && 'A' <= name[dot+1] && name[dot+1] <= 'Z'
}

// nameByteWork is the cost of a byte in isName.
const nameByteWork = 6

// isName reports whether owner, which is not empty, could be what an operator or an application
// passes to a revocation. Anything else is an encoding of the real owner, and would be indexed
// under bytes that nobody asks for.
func isName(owner []byte) bool { return isText(owner) && !isJSON(owner) && !isPHP(owner) }

// isText reports whether b is UTF-8 without control characters. Binary serializers fail this test,
// because they start with a tag or a length.
func isText(b []byte) bool {
	for _, x := range b {
		if x < ' ' || x == 0x7f {
			return false
		}
	}

	// MessagePack's integers from 128 to 191 are valid UTF-8, but no text starts with an accent.
	const combiningAccent = 0xcc
	return b[0] != combiningAccent && utf8.Valid(b)
}

// isJSON reports whether b looks like a JSON string, object or array. Names such as "[admin]" and a
// GUID in braces do not.
func isJSON(b []byte) bool {
	b = bytes.Trim(b, " ")
	if len(b) < 2 {
		return false
	}

	last := b[len(b)-1]
	second := bytes.TrimLeft(b[1:], " ")[0] // the last byte is not a space
	switch b[0] {
	case '"':
		return last == '"'
	case '{':
		return last == '}' && (second == '"' || second == '}')
	case '[':
		return last == ']' && strings.IndexByte(`"{[]-0123456789`, second) >= 0
	}
	return false
}

// isPHP reports whether b looks like the output of PHP's serialize or of its session encoder. Names
// such as "auth0|42" do not.
func isPHP(b []byte) bool {
	if last := b[len(b)-1]; last != ';' && last != '}' {
		return false
	}
	_, variable, _ := bytes.Cut(b, []byte("|"))
	return startsPHP(b) || startsPHP(variable)
}

func startsPHP(b []byte) bool {
	if len(b) < 2 {
		return false
	}
	return b[1] == ':' && strings.IndexByte("abdisCEO", b[0]) >= 0 || b[0] == 'N' && b[1] == ';'
}
