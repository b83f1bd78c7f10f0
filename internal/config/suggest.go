package config

import (
	"errors"
	"fmt"
	"strings"
)

// unknownDirective returns the error for an unknown directive name, with a suggestion if possible.
// If the text does not look like a directive name, the error omits it, because it could be a
// misplaced secret.
func unknownDirective(name string) error {
	if !looksLikeName(name) {
		return errors.New("unknown directive")
	}
	if why, ok := unknownReasons[strings.ToLower(name)]; ok {
		return fmt.Errorf("%s: %s", strings.ToLower(name), why)
	}
	if best := nearest(strings.ToLower(name)); best != "" {
		return fmt.Errorf("unknown directive '%s'; did you mean '%s'?", name, best)
	}
	return fmt.Errorf("unknown directive '%s'", name)
}

// unknownReasons holds explanations for Redis keywords that Holdfast does not accept as directives.
var unknownReasons = map[string]string{
	loadModule:      "Holdfast cannot load modules",
	"role":          "ACL roles are not supported yet; add the role's rules to each user",
	sentinelKeyword: "this line belongs in sentinel.conf; move it there and set sentinel-config to that file's path",
}

func looksLikeName(name string) bool {
	const maxLen = 40
	return name != "" && len(name) <= maxLen && strings.Trim(name, letters+"-_") == ""
}

// nearest returns the directive most similar to name, or "" if none is close.
func nearest(name string) string {
	best, lowest := "", max(2, len(name)/3)+1
	for i := range directives {
		if n := distance(name, directives[i].Name); n < lowest {
			best, lowest = directives[i].Name, n
		}
	}
	return best
}

// distance returns the optimal string alignment distance between a and b: the number of insertions,
// deletions, substitutions and adjacent transpositions.
func distance(a, b string) int {
	var before, above []int // the last two rows
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := 1; i <= len(a); i++ {
		before, above, row = above, row, make([]int, len(b)+1)
		row[0] = i
		for j := 1; j <= len(b); j++ {
			replaced := above[j-1]
			if a[i-1] != b[j-1] {
				replaced++
			}
			row[j] = min(above[j]+1, row[j-1]+1, replaced)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
	}
	return row[len(b)]
}
