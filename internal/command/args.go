package command

// is reports whether arg equals the lower-case keyword, ignoring the case of arg.
func is(arg []byte, keyword string) bool {
	if len(arg) != len(keyword) {
		return false
	}
	for i, c := range arg {
		if lower(c) != keyword[i] {
			return false
		}
	}
	return true
}

// equalFold reports whether arg and keyword are equal, ignoring ASCII case.
func equalFold(arg []byte, keyword string) bool {
	if len(arg) != len(keyword) {
		return false
	}
	for i, c := range arg {
		if lower(c) != lower(keyword[i]) {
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

// clone returns a copy of b that is never nil and has no spare capacity.
func clone(b []byte) []byte { return append(make([]byte, 0, len(b)), b...) }
