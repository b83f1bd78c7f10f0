//go:build !level2

package command

// Level is the highest apply level that this build supports. See docs/adr/0018-apply-levels.md.
const Level = 1

// SupportedLevel returns Level.
func SupportedLevel() int { return Level }

// withTestLevel returns specs unchanged. See level2.go for the variant used in upgrade tests.
func withTestLevel(specs []*Spec) []*Spec { return specs }
