package command

// is reports whether arg is word, which is in lower case. The case of arg does not matter.
func is(arg []byte, word string) bool {
	if len(arg) != len(word) {
		return false
	}
	for i, c := range arg {
		if lower(c) != word[i] {
			return false
		}
	}
	return true
}

// equalFold reports whether arg and word are equal, apart from the case of ASCII letters.
func equalFold(arg []byte, word string) bool {
	if len(arg) != len(word) {
		return false
	}
	for i, c := range arg {
		if lower(c) != lower(word[i]) {
			return false
		}
	}
	return true
}

func lower(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		c += 'a' - 'A'
	}
	return c
}

// own is a copy of b that a value can keep: never nil, no larger than needed.
func own(b []byte) []byte { return append(make([]byte, 0, len(b)), b...) }
