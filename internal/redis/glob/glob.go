// Package glob matches byte strings against the glob patterns of the Redis commands KEYS, SCAN and
// PSUBSCRIBE (redis.io/commands/keys).
//
// In a pattern * stands for any bytes, ? for one byte, [abc], [a-z] and [^a] for one byte of a
// class, and \x for x itself. Any other byte stands for itself. Special cases are as in Redis: a
// class without its closing bracket ends with the pattern, ranges may be written backwards, a
// backslash at the end of the pattern stands for itself, and only the empty pattern matches the
// empty string, not *. Bytes above 127 are compared as unsigned.
package glob

import "math"

// Text is the type of patterns and subjects.
type Text interface{ ~string | ~[]byte }

// Match reports whether the whole of s matches pattern. It allocates nothing, and its work is at
// most len(pattern) × len(s). Use MatchWithin for arguments of clients if others must wait.
func Match[P, S Text](pattern P, s S) bool {
	work := Work(math.MaxInt)
	return match(pattern, s, identity, &work)
}

// Work is the remaining bound on matching, about the number of bytes of patterns and subjects to be
// examined. When it reaches 0 nothing matches any more.
type Work int

// MatchWithin is Match within the bound of work, from which it subtracts what it has used.
func MatchWithin[P, S Text](work *Work, pattern P, s S) bool {
	return match(pattern, s, identity, work)
}

// MatchFoldWithin is MatchWithin with ASCII letters compared without regard to case.
func MatchFoldWithin[P, S Text](work *Work, pattern P, s S) bool {
	return match(pattern, s, lower, work)
}

// match needs to go back to the last * only: any bytes that an earlier one could match in addition,
// the last one can match as well.
func match[P, S Text](pattern P, s S, fold func(byte) byte, work *Work) bool {
	if len(s) == 0 {
		return len(pattern) == 0
	}
	at, i := 0, 0 // positions in pattern and s
	// After a *: the position behind it in the pattern, and where in s the rest was tried last.
	retryAt, retry := 0, 0
	for i < len(s) && *work > 0 {
		if at < len(pattern) && pattern[at] == '*' {
			from := at
			at = skipStars(pattern, at)
			*work -= Work(at - from)
			if at == len(pattern) {
				return true
			}
			retryAt, retry = at, i
			continue
		}
		next, ok := one(pattern, at, s[i], fold)
		*work -= Work(1 + next - at)
		if ok {
			at, i = next, i+1
			continue
		}
		if retryAt == 0 {
			return false
		}
		retry++
		at, i = retryAt, retry
	}
	if *work <= 0 {
		return false
	}
	end := skipStars(pattern, at)
	*work -= Work(end - at)
	return end == len(pattern)
}

func skipStars[P Text](pattern P, at int) int {
	for at < len(pattern) && pattern[at] == '*' {
		at++
	}
	return at
}

// one matches c with the element of pattern that begins at at, and returns where the next element
// begins.
func one[P Text](pattern P, at int, c byte, fold func(byte) byte) (next int, ok bool) {
	if at == len(pattern) {
		return at, false
	}
	switch pattern[at] {
	case '?':
		return at + 1, true
	case '[':
		return class(pattern, at+1, c, fold)
	case '\\':
		if at+1 < len(pattern) {
			at++
		}
	}
	return at + 1, fold(pattern[at]) == fold(c)
}

// class matches c with the class that begins at at, behind the bracket.
func class[P Text](pattern P, at int, c byte, fold func(byte) byte) (next int, ok bool) {
	negated := at < len(pattern) && pattern[at] == '^'
	if negated {
		at++
	}
	c = fold(c)
	found := false
	for at < len(pattern) && pattern[at] != ']' {
		left := len(pattern) - at
		switch {
		case left >= 2 && pattern[at] == '\\':
			found = found || fold(pattern[at+1]) == c
			at += 2
		case left >= 3 && pattern[at+1] == '-':
			low, high := fold(min(pattern[at], pattern[at+2])), fold(max(pattern[at], pattern[at+2]))
			found = found || (low <= c && c <= high)
			at += 3
		default:
			found = found || fold(pattern[at]) == c
			at++
		}
	}
	return min(at+1, len(pattern)), found != negated
}

func identity(c byte) byte { return c }

func lower(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}
