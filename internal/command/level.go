//go:build !level2

package command

// Level is the highest apply level that this build supports. See docs/adr/0018-apply-levels.md.
const Level = 1

// withTestLevel adds the rules of a later apply level in builds with the tag level2.
func withTestLevel(specs []*Spec) []*Spec { return specs }
