package discover

import (
	"regexp"
	"slices"
	"strings"
)

var (
	alphanumeric = regexp.MustCompile(`[A-Za-z0-9]+`)
	// word matches a word, a name in camel case or a small number, but almost no random text.
	word = regexp.MustCompile(`^(([a-z]{1,14}|[A-Z]{1,14}|[a-z]{0,14}([A-Z][a-z]{1,13}){1,4}(ID)?|[a-z]{1,14}(UU)?ID)\d?|\d{1,2})$`)
	// inert matches text that means nothing special to a terminal or a shell.
	inert = regexp.MustCompile(`^[\w .:/-]*$`)
	// prefixEnd matches the text before the ID in the key names of most libraries. A dash or an
	// underscore alone does not end a prefix, because many IDs contain them.
	prefixEnd = regexp.MustCompile(`(?i:sess|cache)[A-Za-z_.-]*:|sessions\.cache|(?i:session)|cache_|sf_s|oauth2_proxy-`)
	// separatedID matches a separator and an ID whose alphabet evidently lacks that character.
	separatedID = regexp.MustCompile(`^[_-]([A-Z0-9]{24,}|[a-z0-9]{24,})$`)
	// laravelMember contains a digest of the guard's class name, which is not a secret.
	laravelMember = regexp.MustCompile(`/login_([a-z_]+)_[0-9a-f]{40}$`)
	number        = regexp.MustCompile(`^\d+$`)
)

// isWords reports whether text looks like a name that a programmer chose, as opposed to an ID,
// and is safe to print.
func isWords(text string) bool {
	const maxWords = 12
	words := alphanumeric.FindAllString(text, -1)
	for _, w := range words {
		if !word.MatchString(w) {
			return false
		}
	}
	return len(words) <= maxWords && inert.MatchString(text)
}

// namesSessions reports whether a key name or prefix suggests that the keys are sessions.
func namesSessions(name string) bool {
	name = strings.ToLower(name)
	return strings.Contains(name, "sess") || strings.Contains(name, "sf_s") || strings.Contains(name, "oauth2_proxy")
}

// prefixOf returns the part of a key name that precedes the session ID. If in doubt, it returns
// less, because a prefix that is too long would both reveal part of the ID and miss sessions. For
// the same reason, it does not use what several keys have in common: IDs may start with the time.
func prefixOf(key, owner string) string {
	for _, match := range slices.Backward(prefixEnd.FindAllStringIndex(key, -1)) {
		if prefix := key[:match[1]]; prefix != key && isWords(hashTag.Replace(prefix)) && !namesOwner(prefix, owner) {
			if separatedID.MatchString(key[len(prefix):]) && strings.HasSuffix(prefix, "session") {
				return key[:len(prefix)+1]
			}
			return prefix
		}
	}
	id := ""
	for _, run := range alphanumeric.FindAllString(key, -1) {
		if len(run) >= len(id) {
			id = run
		}
	}
	end := 0
	for segment := range strings.SplitAfterSeq(key, ":") {
		name := strings.TrimSuffix(segment, ":")
		if end+len(segment) == len(key) || !isWords(hashTag.Replace(name)) || name == owner || number.MatchString(name) ||
			end > 0 && strings.Contains(name, id) || name == id && len(id) >= minIDBytes {
			break
		}
		end += len(segment)
	}
	return key[:end]
}

// namesOwner reports whether a prefix is specific to the owner's keys.
func namesOwner(prefix, owner string) bool {
	return strings.Contains(prefix, ":"+owner+":") && !strings.HasPrefix(prefix, ":") // as in Django's ":1:"
}

// minIDBytes is the length of the shortest text that is treated as a possible session ID.
const minIDBytes = 8

var hashTag = strings.NewReplacer("{", "", "}", "")

// printable reports whether the lead's path can be shown. A member name may be a token or other
// data, even if it occurs in many keys, so it must look like words and be unrelated to the ID.
func (l *lead) printable() bool {
	id := strings.TrimPrefix(l.witness, l.prefix)
	for step := range strings.SplitSeq(laravelMember.ReplaceAllString(l.path, "/$1"), "/") {
		name := nameMarks.Replace(strings.TrimPrefix(strings.TrimPrefix(step, "@"), "~2"))
		if !isWords(name) || len(name) >= minIDBytes && strings.Contains(id, name) || len(id) >= minIDBytes && strings.Contains(name, id) {
			return false
		}
	}
	return true
}

// nameMarks removes the escapes for "~" and "/". The one for "@" indicates an email address.
var nameMarks = strings.NewReplacer("~0", " ", "~1", " ")
