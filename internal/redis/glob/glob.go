// Package glob matches byte strings against the glob patterns of the Redis commands KEYS, SCAN and
// PSUBSCRIBE (redis.io/commands/keys).
//
// In a pattern, * matches any sequence of bytes, ? matches one byte, [abc], [a-z] and [^a] match
// one byte of a class, and \x matches x. Any other byte matches itself. Edge cases follow Redis: an
// unterminated class extends to the end of the pattern, ranges may be reversed, a trailing
// backslash is literal, and the empty string is matched only by the empty pattern, not by *. Bytes
// are compared as unsigned.
package glob

import "math"

// Text is the type constraint for patterns and the strings that they are matched against.
type Text interface{ ~string | ~[]byte }

// Match reports whether all of s matches pattern. It does not allocate and runs in O(len(pattern) ×
// len(s)) time. Use MatchWithin for untrusted input if a slow match would block other clients.
func Match[P, S Text](pattern P, s S) bool {
	work := Work(math.MaxInt)
	return match(pattern, s, identity, &work)
}

// Work is a matching budget, roughly the number of pattern and subject bytes that may still be
// examined. Once it is exhausted, nothing matches.
type Work int

// MatchWithin is like Match but subtracts its cost from the budget. It returns false if the budget
// runs out.
func MatchWithin[P, S Text](work *Work, pattern P, s S) bool {
	return match(pattern, s, identity, work)
}

// MatchFoldWithin is like MatchWithin but ignores ASCII case.
func MatchFoldWithin[P, S Text](work *Work, pattern P, s S) bool {
	return match(pattern, s, lower, work)
}

// match implements Match. It backtracks only to the most recent *, because that * can absorb any
// bytes that an earlier one could.
func match[P, S Text](pattern P, s S, fold func(byte) byte, work *Work) bool {
	if len(s) == 0 {
		return len(pattern) == 0
	}
	at, i := 0, 0 // positions in pattern and s
	// Backtracking state: the pattern position after the last *, and the position in s where
	// matching last resumed.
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
		next, ok := matchElement(pattern, at, s[i], fold)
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

// matchElement matches c against the element that starts at pattern[at] and returns the index of
// the next element.
func matchElement[P Text](pattern P, at int, c byte, fold func(byte) byte) (next int, ok bool) {
	if at == len(pattern) {
		return at, false
	}
	switch pattern[at] {
	case '?':
		return at + 1, true
	case '[':
		return matchClass(pattern, at+1, c, fold)
	case '\\':
		if at+1 < len(pattern) {
			at++
		}
	}
	return at + 1, fold(pattern[at]) == fold(c)
}

// matchClass matches c against a character class. pattern[at] is the first byte after the opening
// bracket.
func matchClass[P Text](pattern P, at int, c byte, fold func(byte) byte) (next int, ok bool) {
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
