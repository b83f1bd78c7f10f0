package command

// Level is the highest apply level that this build supports. Release 0.1.0 defined level 1. A rule
// that has changed since then tests store.Reader.Level, and keeps the old code for the old level.
// See docs/adr/0018-apply-levels.md.
const Level = 2

// SupportedLevel returns Level. Only the simulator replaces it, to run nodes of two releases in one
// process.
var SupportedLevel = func() int { return Level }
