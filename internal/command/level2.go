//go:build level2

package command

import (
	"bytes"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Level is the highest apply level that this build supports. Level 2 exists only to test rolling
// upgrades: a build with the "level2" tag stands in for the next release.
const Level = 2

// SupportedLevel returns the highest apply level that the calling node supports. The simulator
// replaces it to run both releases in one process.
var SupportedLevel = func() int { return Level }

// withTestLevel makes both kinds of change that require a new level. It adds a command, NEWAPPEND,
// and it changes an existing one by making APPEND convert its argument to upper case.
func withTestLevel(specs []*Spec) []*Spec {
	changed := specs[slices.IndexFunc(specs, func(s *Spec) bool { return s.Name == "append" })]
	added := *changed
	added.Name, added.Level = "newappend", Level
	apply := changed.Do.Apply
	changed.Do.Apply = func(tx *store.Tx, args [][]byte) resp.Value {
		if tx.Level() >= Level {
			args = [][]byte{args[0], args[1], bytes.ToUpper(args[2])}
		}
		return apply(tx, args)
	}
	return append(specs, &added)
}
